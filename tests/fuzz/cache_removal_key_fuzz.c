/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The key of a recorded removal: what is accepted is written as the same text, and any record is read as it was written.
 */
#include "fuzz.h"

#include <stdlib.h>
#include <string.h>
#include <weft_internal/cache_names.h>

static bool is_equal(const struct weft_cache_removal *left, const struct weft_cache_removal *right)
{
	return memcmp(&left->id, &right->id, sizeof left->id) == 0 && left->uid == right->uid &&
	       left->host == right->host && left->origin == right->origin && left->serial == right->serial;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	char *key = strndup(len_bytes ? (const char *)data : "", len_bytes), again[WEFT_CACHE_NAME_MAX + 1];
	struct weft_cache_removal removal, parsed;

	if (!key || (cache_removal_parse(key, &parsed) && strcmp(cache_removal_format(&parsed, again), key) != 0))
		abort();
	free(key);
	if (len_bytes < sizeof removal)
		return 0;
	memcpy(&removal, data, sizeof removal);
	if (!cache_removal_parse(cache_removal_format(&removal, again), &parsed) || !is_equal(&removal, &parsed))
		abort();
	return 0;
}
