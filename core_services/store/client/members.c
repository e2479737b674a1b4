/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The member feed is pulled: each request names the last change that was seen, and weftd answers with the later ones or with a
 * snapshot. So weftd keeps nothing for a reader but its one waiting request.
 */
#include "client/client.h"
#include "client/members_request.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPLY_TIMEOUT_NS UINT64_C(10000000000) /* weftd answers within 2 s, even if nothing changes */
#define RECONNECT_NS UINT64_C(100000000)
#define RECONNECT_NO_OVERLAY_NS UINT64_C(1000000000)

struct weft_members_watch {
	struct weft_control *control;
	struct client_observer observer;
	struct members_requester *requester; /* NULL: closed inside its callback */
	weft_members_fn *on_event;
	void *user;
	int64_t epoch, sequence; /* epoch 0 asks for a snapshot */
	bool is_delivering, is_unavailable;
	char request[96];
};

static int64_t integer_of(const struct weft_value *map, const char *key)
{
	struct weft_value value = weft_value_find(map, key);

	return value.type == WEFT_VALUE_INTEGER ? value.integer : 0;
}

static const char *string_of(const struct weft_value *map, const char *key)
{
	struct weft_value value = weft_value_find(map, key);

	return value.type == WEFT_VALUE_STRING ? value.string : "";
}

/* What a later version has added gets the first number without a name. */
static bool is_named(const char *name, const char *wanted)
{
	return strcmp(name, wanted) == 0 || strcmp(name, "?") == 0;
}

static void deliver(struct weft_members_watch *watch, enum weft_members_event event,
		    const struct weft_overlay_member *member)
{
	if (watch->requester)
		watch->on_event(event, member, watch->user);
}

static void deliver_list(struct weft_members_watch *watch, enum weft_members_event event, const struct weft_value *list)
{
	for (size_t i = 0; i < weft_value_count(list); i++) {
		struct weft_value entry = weft_value_at(list, i), neighbour = weft_value_find(&entry, "neighbour");
		struct weft_overlay_member member = {
			.id = weft_overlay_id(string_of(&entry, "name")),
			.name = string_of(&entry, "name"),
			.addresses = string_of(&entry, "addresses"),
			.zone = string_of(&entry, "zone"),
			.boot_id = strtoull(string_of(&entry, "boot_id"), NULL, 16),
			.incarnation = (uint32_t)integer_of(&entry, "incarnation"),
			.is_neighbour = neighbour.type == WEFT_VALUE_BOOLEAN && neighbour.boolean,
			.rtt_ns = (uint64_t)integer_of(&entry, "rtt_ns"),
		};

		while (!is_named(weft_overlay_state_name(member.state), string_of(&entry, "state")))
			member.state++;
		while (!is_named(weft_overlay_reason_name(member.reason), string_of(&entry, "reason")))
			member.reason++;
		deliver(watch, event, &member);
	}
}

static int deliver_reply(struct weft_members_watch *watch, const char *text)
{
	struct weft_value *reply, members, changes;
	int rc = weft_value_from_yaml(text, strlen(text), "the member feed", NULL, &reply);

	if (rc < 0)
		return rc;
	members = weft_value_find(reply, "members");
	changes = weft_value_find(reply, "changes");
	if (members.type == WEFT_VALUE_LIST) {
		watch->is_unavailable = false;
		deliver(watch, WEFT_MEMBERS_SNAPSHOT_BEGIN, NULL);
		deliver_list(watch, WEFT_MEMBERS_SNAPSHOT_ENTRY, &members);
		deliver(watch, WEFT_MEMBERS_SNAPSHOT_END, NULL);
	}
	deliver_list(watch, WEFT_MEMBERS_CHANGE, &changes);
	if (integer_of(reply, "epoch")) {
		watch->epoch = integer_of(reply, "epoch");
		watch->sequence = integer_of(reply, "sequence");
	}
	weft_value_free(&reply);
	return 0;
}

static void request_next(struct weft_members_watch *watch, uint64_t delay_ns)
{
	uint64_t start_ns = weft_worker_renew_now(weft_control_worker(watch->control)) + delay_ns;

	snprintf(watch->request, sizeof watch->request,
		 "{\"op\":\"watch\",\"epoch\":%" PRId64 ",\"after\":%" PRId64 "}", watch->epoch, watch->sequence);
	weft__members_request(watch->requester, watch->request, start_ns, start_ns + REPLY_TIMEOUT_NS);
}

static void on_feed(int status, char *reply, void *user)
{
	struct weft_members_watch *watch = user;

	watch->is_delivering = true;
	if (status == 0)
		status = deliver_reply(watch, reply);
	if (status < 0 && !watch->is_unavailable) {
		watch->is_unavailable = true;
		watch->epoch = 0;
		deliver(watch, WEFT_MEMBERS_UNAVAILABLE, NULL);
	}
	watch->is_delivering = false;
	free(reply);
	if (!watch->requester)
		free(watch);
	else
		request_next(watch, !status                        ? 0
				    : status == -WEFT_ECONNREFUSED ? RECONNECT_NO_OVERLAY_NS
								   : RECONNECT_NS);
}

static void on_control_close(struct client_observer *observer)
{
	struct weft_members_watch *watch = WEFT_CONTAINER_OF(observer, struct weft_members_watch, observer);

	weft_members_watch_close(&watch);
}

int weft_members_watch(struct weft_control *control, weft_members_fn *on_event, void *user,
		       struct weft_members_watch **out)
{
	struct weft_members_watch *watch;
	int rc = weft__control_check(control);

	if (rc < 0)
		return rc;
	watch = malloc(sizeof *watch);
	if (!watch)
		return weft_set_error(WEFT_ENOMEM, "no memory for a watch");
	*watch = (struct weft_members_watch){.control = control,
					     .observer.on_close = on_control_close,
					     .on_event = on_event,
					     .user = user};
	rc = weft__members_requester_open(control, on_feed, watch, &watch->requester);
	if (rc < 0) {
		free(watch);
		return rc;
	}
	weft__client_observe(control, &watch->observer);
	request_next(watch, 0);
	*out = watch;
	return 0;
}

void weft_members_watch_close(struct weft_members_watch **watch_ptr)
{
	struct weft_members_watch *watch = *watch_ptr;

	*watch_ptr = NULL;
	if (!watch || weft_worker_forked(weft_control_worker(watch->control)))
		return;
	weft_list_remove(&watch->observer.link);
	weft__members_requester_close(&watch->requester);
	if (!watch->is_delivering)
		free(watch);
}

struct members_query {
	struct client_wait wait;
	char *reply;
};

static void on_query_reply(int status, char *reply, void *user)
{
	struct members_query *query = user;

	query->reply = reply;
	weft__client_wait_end(status, &query->wait);
}

int weft_members_query(struct weft_control *control, const char *request, uint64_t deadline_ns, char **reply)
{
	struct members_query query = {0};
	struct members_requester *requester;
	int rc = weft__client_wait_begin(control, &query.wait);

	if (rc == 0)
		rc = weft__members_requester_open(control, on_query_reply, &query, &requester);
	if (rc != 0)
		return rc;
	weft__members_request(requester, request, 0, deadline_ns);
	rc = weft__client_wait(control, &query.wait);
	weft__members_requester_close(&requester);
	if (rc == 0)
		*reply = query.reply;
	return rc;
}
