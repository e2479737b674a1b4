/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds a session's locks and unique names, and their doubt times. Those are in fields that members of every version store: a
 * lock has no probe and uses probe_timeout_ms; a unique name may have one, and uses a tag.
 */
#include "runner/front/exclusive.h"

#include "registry/name.h"
#include "registry/record.h"
#include "registry/roster.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/registry.h>

#define LOCK_KIND "weft.lock,permits="
#define ELECTION_KIND "weft.election"

/* 0: it is no lock. */
static uint64_t permits_of(const struct weft_instance *instance)
{
	const char *kind = strstr(instance->capabilities, LOCK_KIND);

	return kind ? strtoull(kind + strlen(LOCK_KIND), NULL, 10) : !!strstr(instance->capabilities, ELECTION_KIND);
}

static bool is_waiting(const struct store *store, const struct weft_instance *instance, uint64_t permits)
{
	const struct version *stored;
	struct roster roster;
	struct name name;

	if (weft__name_parse(&name, instance->name) < 0)
		return false;
	stored = weft__store_get(store, name_roster_key(&name), STORE_NOW);
	if (!stored)
		return false;
	roster = roster_of(version_value(stored), stored->value_bytes);
	for (uint64_t position = permits; position < roster.count; position++)
		if (roster.seats[position].token == instance->token)
			return true;
	return false;
}

/* The longest counts: tags copied from another instance must not override what the owner adds. */
static uint64_t tagged_doubt_ms(const char *tags)
{
	uint64_t longest_ms = 0;

	for (const char *tag = tags; (tag = strstr(tag, WEFT_DOUBT_TAG)); tag++) {
		const char *number = tag + strlen(WEFT_DOUBT_TAG);

		if ((tag == tags || tag[-1] == ',') && *number != '-')
			longest_ms = MAX(longest_ms, strtoull(number, NULL, 10));
	}
	return longest_ms;
}

static uint64_t doubt_ms_of(const struct store *store, const struct weft_instance *instance)
{
	if (instance->unique)
		return tagged_doubt_ms(instance->tags);
	return is_waiting(store, instance, permits_of(instance)) ? 0 : instance->probe_timeout_ms;
}

bool weft__session_is_exclusive(const struct store *store, uint64_t session, uint64_t *doubt_ns)
{
	struct weft_instance instance;
	uint64_t longest_ms = 0;
	bool is_exclusive = false;

	for (const struct version *owned = weft__store_next_owned(store, session, KEY_EMPTY); owned;
	     owned = weft__store_next_owned(store, session, version_key(owned))) {
		uint64_t doubt_ms;

		if (!weft__record_decode(version_value(owned), owned->value_bytes, &instance) ||
		    !(instance.unique || permits_of(&instance)))
			continue;
		is_exclusive = true;
		doubt_ms = doubt_ms_of(store, &instance);
		longest_ms = MAX(longest_ms, doubt_ms);
	}
	/* The field saturates, and truncates to milliseconds. */
	*doubt_ns = longest_ms >= UINT32_MAX ? WEFT_NEVER : longest_ms * 1000000 + 999999;
	return is_exclusive;
}
