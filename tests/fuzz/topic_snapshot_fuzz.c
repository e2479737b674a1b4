/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The file in which a session lists its patterns. Each input is decoded as it is, and again with a correct hash. What is
 * accepted must be valid patterns, with none of the file's left out.
 */
#include "fuzz.h"
#include "topic/connection.h"

#include <weft/hash.h>

#define DOMAIN_ID 1
#define SLOT 2
#define HASH_BYTES 8u
#define LENGTH_OFFSET 20u
#define HEADER_BYTES 24u

static size_t patterns_bytes(const uint8_t *file)
{
	return weft__decode_uint(&(struct weft__decoder){.next = file + LENGTH_OFFSET, .left_bytes = 4}, 4);
}

static void decode(const uint8_t *file, size_t len_bytes)
{
	struct connection connection = {.snapshot = weft__topic_snapshot_decode(file, len_bytes, DOMAIN_ID, SLOT)};
	const char *pattern = connection.snapshot;
	bool matches = false;

	if (!pattern)
		return;
	for (; *pattern; pattern += strlen(pattern) + 1) {
		WEFT_ASSERT(weft__topic_is_valid(pattern, true));
		matches |= weft__topic_matches(pattern, "a.b");
	}
	WEFT_ASSERT((size_t)(pattern - connection.snapshot) == patterns_bytes(file));
	WEFT_ASSERT(weft__topic_snapshot_may_match(&connection, "a.b") == matches);
	free(connection.snapshot);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	size_t hashed_bytes;
	uint8_t *file;

	decode(data, len_bytes);
	if (len_bytes < HEADER_BYTES)
		return 0;
	file = malloc(len_bytes);
	WEFT_ASSERT(file);
	memcpy(file, data, len_bytes);
	hashed_bytes = topic_min(HEADER_BYTES + patterns_bytes(file), len_bytes) - HASH_BYTES;
	weft__encode_uint(&(struct weft__encoder){.buffer = file, .size_bytes = HASH_BYTES},
			  weft_siphash((const uint64_t[2]){0}, file + HASH_BYTES, hashed_bytes), HASH_BYTES);
	decode(file, len_bytes);
	free(file);
	return 0;
}
