/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The configuration key that records a removal. docs/internals/cache-transfer.md has the format.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft_internal/cache_names.h>

#define REMOVAL_VERSION ".v1." /* follows the id */

char *cache_removal_format(const struct weft_cache_removal *removal, char path[WEFT_CACHE_NAME_MAX + 1])
{
	char id[WEFT_BLOB_ID_TEXT_BYTES];

	snprintf(path, WEFT_CACHE_NAME_MAX + 1, "%s" REMOVAL_VERSION "%016" PRIx64 ".%016" PRIx64 ".%016" PRIx64 ".%u",
		 weft_blob_id_format(&removal->id, id), removal->host, removal->origin, removal->serial, removal->uid);
	return path;
}

/* Accepts only what cache_removal_format writes. */
bool cache_removal_parse(const char *path, struct weft_cache_removal *out)
{
	uint64_t *numbers[] = {&out->host, &out->origin, &out->serial};
	char text[WEFT_CACHE_NAME_MAX + 1], *at = text + WEFT_BLOB_ID_TEXT_BYTES - 1;

	if (strlen(path) < WEFT_BLOB_ID_TEXT_BYTES + strlen(REMOVAL_VERSION))
		return false;
	snprintf(text, sizeof text, "%s", path);
	*at = '\0';
	at += strlen(REMOVAL_VERSION);
	for (size_t i = 0; i < sizeof numbers / sizeof(uint64_t *); i++) {
		*numbers[i] = strtoull(at, &at, 16);
		at += *at == '.';
	}
	out->uid = (uint32_t)strtoul(at, NULL, 10);
	return weft_blob_id_parse(text, &out->id) == 0 && strcmp(cache_removal_format(out, text), path) == 0;
}
