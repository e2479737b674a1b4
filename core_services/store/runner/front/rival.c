/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A process that is restarted may be quicker than the news of its death, or have died together with its member. So the member
 * asks the kernel about who has the name. Only the owner has said which process that is; who wants the name has no say.
 */
#include "client/host.h"
#include "registry/record.h"
#include "registry/roster.h"
#include "runner/front/front_private.h"

#include <poll.h>

static const struct version *only_record(const struct store *store, const char *text)
{
	const struct version *stored;
	struct roster roster;
	struct name name;

	if (weft__name_parse(&name, text) < 0 || !(stored = weft__store_get(store, name_roster_key(&name), STORE_NOW)))
		return NULL;
	roster = roster_of(version_value(stored), stored->value_bytes);
	if (roster.count != 1)
		return NULL;
	return weft__store_get(store, weft__name_record_key(&name, roster.seats[0].token), STORE_NOW);
}

static void on_closed(int status, const void *data, size_t len_bytes, void *ticket)
{
	(void)status, (void)data, (void)len_bytes;
	weft__ticket_end(ticket);
}

static bool is_held(const struct front *front, uint64_t session)
{
	WEFT_LIST_FOR_EACH(at, &front->guests) {
		const struct guest *guest = WEFT_CONTAINER_OF(at, struct guest, link);

		if (guest->session == session && guest->is_held)
			return poll(&(struct pollfd){.fd = guest->door.fd, .events = POLLIN}, 1, 0) == 0;
	}
	return false;
}

void weft__guest_close_dead_rival(struct guest *guest, const char *name)
{
	const struct version *record = only_record(front_store(guest->front), name);
	const struct session *owner = record ? weft__session_find(front_state(guest->front), record->owner) : NULL;
	struct weft_instance rival;
	struct front_ticket *ticket;

	if (!owner || owner->id == guest->session ||
	    !weft__record_decode(version_value(record), record->value_bytes, &rival) ||
	    !weft__host_knows_dead(&rival) || is_held(guest->front, owner->id))
		return;
	ticket = weft__ticket_take(guest, &(struct frame){0});
	if (ticket && weft__front_close_session(guest->front, owner->id, owner->attachment, on_closed, ticket) < 0)
		weft__ticket_end(ticket);
}
