/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/file.h"

#include "storage/format.h"

#include <stdlib.h>

_Static_assert(CRDT_RECORD_MAX + 2 * sizeof(struct stamp) <= CRDT_BLOCK_BYTES, "any record fits into a block");

/* Returns the new bytes, or NULL. */
static char *extend(struct crdt_frame *frame, size_t more_bytes)
{
	size_t end = frame->len_bytes + more_bytes;

	if (end > frame->size_bytes) {
		char *data = realloc(frame->data, 2 * end);

		if (!data) {
			frame->is_incomplete = true;
			return NULL;
		}
		frame->data = data;
		frame->size_bytes = 2 * end;
	}
	frame->len_bytes = end;
	return frame->data + end - more_bytes;
}

void weft__crdt_frame_add(struct crdt_frame *frame, const struct crdt_record *record)
{
	char *to = extend(frame, record->size);

	if (to)
		memcpy(to, record, record->size);
}

void weft__crdt_frame_add_store(struct crdt_frame *frame, const struct crdt_store *store)
{
	const struct crdt_record *removal;
	struct crdt_record run;

	for (size_t i = 0; i < store->removed_shares.count; i++) /* before their tombstones: see compensation.c */
		weft__crdt_frame_add(frame, store->removed_shares.at[i]);
	for (size_t i = 0; i < store->entries.count; i++)
		weft__crdt_frame_add(frame, store->entries.at[i]);
	for (size_t i = 0; i < store->origins.count; i++) {
		const struct crdt_origin *origin = store->origins.at[i];

		for (uint64_t seq = 0; (removal = weft__crdt_next_removal(origin, seq, &run)); seq = removal->last + 1)
			weft__crdt_frame_add(frame, removal);
	}
}

static size_t rest_of_block(uint64_t offset)
{
	return CRDT_BLOCK_BYTES - offset % CRDT_BLOCK_BYTES;
}

static int load_frame(struct crdt_replica *replica, const struct stamp *stamp, size_t len_bytes)
{
	int rc = weft__stamp_check(stamp, len_bytes, CRDT_PADDING_MAGIC, sizeof *stamp);

	if (rc == 0)
		return stamp->head_bytes % 8 ? -WEFT_EPROTO : 0; /* the next frame must be aligned */
	rc = weft__stamp_check(stamp, len_bytes, CRDT_FILE_MAGIC, sizeof *stamp);
	return rc ?: weft__crdt_merge(replica, (const char *)(stamp + 1), stamp->head_bytes - sizeof *stamp);
}

int weft__crdt_file_load(struct crdt_replica *replica, const char *data, size_t len_bytes, size_t *valid_bytes)
{
	*valid_bytes = 0;
	for (size_t at = 0; at < len_bytes;) {
		const struct stamp *stamp = (const void *)(data + at);
		int rc = load_frame(replica, stamp, len_bytes - at);

		if (rc == -WEFT_EPROTO) {
			at += rest_of_block(at);
			continue;
		}
		if (rc < 0)
			return rc;
		at += stamp->head_bytes;
		*valid_bytes += stamp->head_bytes;
	}
	return *valid_bytes < len_bytes ? -WEFT_EPROTO : 0;
}
