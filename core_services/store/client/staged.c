/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The view may change during these lookups, so nothing is decoded.
 */
#include "client/staged.h"

#include <weft/service.h>

#define LITERAL(text) ((struct key){text, sizeof(text) - 1})
#define FOLDER "cweft/rollout/"

/* An encoded string is its type, its text and a NUL; a key is its space and "NAMESPACE/PATH". */
static bool is_target(struct view_read *read, struct key key)
{
	struct view_item target;

	return weft__view_find(read, LITERAL(FOLDER "key"), &target) && target.len_bytes == key.len_bytes + 1 &&
	       memcmp((const char *)target.value + 1, key.data + 1, key.len_bytes - 1) == 0;
}

bool weft__config_is_canary(struct view_read *read, const char *member)
{
	char room[sizeof FOLDER "hosts/" + WEFT_NAME_MAX];
	const char *end = stpcpy(stpcpy(room, FOLDER "hosts/"), member);
	struct view_item item;

	return weft__view_find(read, (struct key){room, (size_t)(end - room)}, &item);
}

bool weft__config_stage(struct view_read *read, const char *member, struct key key, struct view_item *item)
{
	struct view_item from, to;

	if (!is_target(read, key) || *key.data != KEY_CONFIG || !weft__config_is_canary(read, member))
		return false;
	/* Services run commands, so fewer users may change them than may start a rollout. */
	if (key_has_prefix(key, LITERAL("c" WEFT_SERVICE_NAMESPACE "/")))
		return false;
	/* A direct change of the key takes effect on all hosts at once. */
	if (!weft__view_find(read, LITERAL(FOLDER "from"), &from) || from.len_bytes != item->len_bytes ||
	    memcmp(from.value, item->value, from.len_bytes) != 0)
		return false;
	if (!weft__view_find(read, LITERAL(FOLDER "to"), &to) || to.len_bytes > STAGED_VALUE_MAX_BYTES)
		return false;
	item->value = to.value;
	item->len_bytes = to.len_bytes;
	return true;
}
