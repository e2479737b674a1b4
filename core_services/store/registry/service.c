/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/service.h"

#include "registry/record.h"

#include <weft/errors.h>

static bool is_stored(struct store *store, struct key key, const void *value, size_t len_bytes)
{
	const struct version *old = weft__store_get(store, key, STORE_NOW);

	return old && old->value_bytes == len_bytes && memcmp(version_value(old), value, len_bytes) == 0;
}

int weft__service_begin(struct service *service, struct store *store, const char *name)
{
	const struct version *stored;
	int rc = weft__name_parse(&service->name, name);

	if (rc < 0)
		return rc;
	service->store = store;
	service->count = 0;
	stored = weft__store_get(store, name_roster_key(&service->name), STORE_NOW);
	if (stored) {
		struct roster roster = roster_of(version_value(stored), stored->value_bytes);

		service->count = roster.count;
		memcpy(service->seats, roster.seats, roster.count * sizeof *roster.seats);
	}
	return 0;
}

int weft__service_end(struct service *service)
{
	struct key key = name_roster_key(&service->name);
	size_t len_bytes = service->count * sizeof *service->seats;

	if (!service->count)
		return weft__store_delete(service->store, key);
	if (is_stored(service->store, key, service->seats, len_bytes))
		return 0;
	return weft__store_put(service->store, key, service->seats, len_bytes, 0);
}

static const struct version *record_of(struct service *service, uint64_t token)
{
	return weft__store_get(service->store, weft__name_record_key(&service->name, token), STORE_NOW);
}

uint64_t weft__service_get(struct service *service, uint64_t token, struct weft_instance *out)
{
	const struct version *record = record_of(service, token);

	if (!record || !weft__record_decode(version_value(record), record->value_bytes, out) || out->token != token)
		return 0;
	return record->owner;
}

uint64_t weft__service_token_of(struct service *service, uint64_t session)
{
	for (unsigned int index = 0; index < service->count; index++) {
		const struct version *record = record_of(service, service->seats[index].token);

		if (record && record->owner == session)
			return service->seats[index].token;
	}
	return 0;
}

/* The count if it has none. */
static unsigned int seat_index(const struct service *service, uint64_t token)
{
	unsigned int index = 0;

	while (index < service->count && service->seats[index].token != token)
		index++;
	return index;
}

static uint64_t stored_node_id(struct service *service, uint64_t token)
{
	const struct version *old = record_of(service, token);

	return old && old->value_bytes >= sizeof(struct instance_header) ? weft__record_node_id(version_value(old)) : 0;
}

int weft__service_put(struct service *service, const struct weft_instance *instance, uint64_t session)
{
	return weft__service_register(service, instance, session, stored_node_id(service, instance->token));
}

int weft__service_register(struct service *service, const struct weft_instance *instance, uint64_t session,
			   uint64_t node_id)
{
	unsigned int index = seat_index(service, instance->token);
	struct key key;
	struct record record;

	if (index == WEFT_INSTANCES_MAX)
		return weft_set_error(WEFT_ENOSPC,
				      "%s has %u instances, and can have no more: spread them over several names",
				      name_text(&service->name), WEFT_INSTANCES_MAX);
	service->count += index == service->count;
	service->seats[index] = seat_of(instance);
	weft__record_encode(instance, &record);
	/* The id alone makes no change, or revisions would differ from those of members that do not store it. */
	weft__record_set_node_id(&record, stored_node_id(service, instance->token));
	key = weft__name_record_key(&service->name, instance->token);
	if (is_stored(service->store, key, record.data, record.len_bytes))
		return 0;
	weft__record_set_node_id(&record, node_id);
	return weft__store_put(service->store, key, record.data, record.len_bytes, session);
}

int weft__service_remove(struct service *service, uint64_t token)
{
	unsigned int index = seat_index(service, token);

	if (index < service->count) {
		service->count--;
		memmove(&service->seats[index], &service->seats[index + 1],
			(service->count - index) * sizeof *service->seats);
	}
	return weft__store_delete(service->store, weft__name_record_key(&service->name, token));
}
