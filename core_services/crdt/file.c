/* SPDX-License-Identifier: Apache-2.0 */
#include "crdt/file.h"

#include "storage/format.h"

#include <stdlib.h>

void weft__crdt_frame_add(struct crdt_frame *frame, const struct crdt_record *record)
{
	size_t at = frame->len_bytes ?: sizeof(struct stamp), end = at + record->size;

	if (end > frame->size_bytes) {
		char *data = realloc(frame->data, 2 * end);

		if (!data) {
			frame->is_incomplete = true;
			return;
		}
		frame->data = data;
		frame->size_bytes = 2 * end;
	}
	memcpy(frame->data + at, record, record->size);
	frame->len_bytes = end;
}

void weft__crdt_frame_add_store(struct crdt_frame *frame, const struct crdt_store *store)
{
	struct crdt_range range;

	for (size_t i = 0; i < store->entries.count; i++)
		weft__crdt_frame_add(frame, store->entries.at[i]);
	for (size_t i = 0; i < store->origins.count; i++) {
		const struct crdt_origin *origin = store->origins.at[i];

		for (uint64_t seq = 0; weft__crdt_next_removed(origin, seq, &range); seq = range.last + 1)
			weft__crdt_frame_add(frame, &(struct crdt_record){{origin->replica, range.first},
									  range.last,
									  origin->changed_ns,
									  .size = sizeof(struct crdt_record)});
	}
}

void weft__crdt_frame_seal(struct crdt_frame *frame)
{
	if (frame->len_bytes)
		weft__stamp_set(frame->data, CRDT_FILE_MAGIC, frame->len_bytes);
}

int weft__crdt_file_load(struct crdt_replica *replica, const char *data, size_t len_bytes, size_t *valid_bytes)
{
	for (*valid_bytes = 0; *valid_bytes < len_bytes;) {
		const struct stamp *stamp = (const void *)(data + *valid_bytes);
		int rc = weft__stamp_check(stamp, len_bytes - *valid_bytes, CRDT_FILE_MAGIC, sizeof *stamp);

		rc = rc ?: weft__crdt_merge(replica, (const char *)(stamp + 1), stamp->head_bytes - sizeof *stamp);
		if (rc < 0)
			return rc;
		*valid_bytes += stamp->head_bytes;
	}
	return 0;
}
