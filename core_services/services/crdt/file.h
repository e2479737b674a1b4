/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replica as a file: a sequence of frames, each a struct stamp and the records that its checksum covers. Loading joins them,
 * so a snapshot and the changes that are appended to it need no different formats.
 *
 * No frame crosses the end of a block. So loading can resume at the next block after damage, and never looks for a frame where a
 * stored value may be.
 */
#ifndef WEFT_CRDT_FILE_H
#define WEFT_CRDT_FILE_H

#include "crdt/replica.h"

#define CRDT_FILE_MAGIC 0x44524657u    /* "WFRD" */
#define CRDT_PADDING_MAGIC 0x50524657u /* "WFRP": a frame of zeros that fills its block */
#define CRDT_BLOCK_BYTES ((size_t)64 << 10)

/* Records, and once it is sealed, their frames. All zero is empty. */
struct crdt_frame {
	char *data; /* for free(3) */
	size_t len_bytes, size_bytes;
	bool is_incomplete; /* for lack of memory */
};

void weft__crdt_frame_add(struct crdt_frame *frame, const struct crdt_record *record);
void weft__crdt_frame_add_store(struct crdt_frame *frame, const struct crdt_store *store);
/* offset is 0, or the end of the frames that the file has. */
void weft__crdt_frame_seal(struct crdt_frame *frame, uint64_t offset);
/* Joins the frames in untrusted, aligned bytes, and sets *valid_bytes to their sum even after an error.
 * -WEFT_EPROTO, -WEFT_EVERSION (both without a last error), -WEFT_ENOMEM. */
int weft__crdt_file_load(struct crdt_replica *replica, const char *data, size_t len_bytes, size_t *valid_bytes);

#endif
