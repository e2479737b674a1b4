/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replica as a file: an append log whose blocks hold records. Loading joins them, so a snapshot and the changes that are
 * appended to it need no different formats.
 *
 * A file of version 1 is a sequence of frames, each a struct stamp and the records that its checksum covers. No frame crosses a
 * multiple of CRDT_BLOCK_BYTES, so loading resumes there after damage.
 */
#ifndef WEFT_CRDT_FILE_H
#define WEFT_CRDT_FILE_H

#include "crdt/replica.h"

#define CRDT_FILE_MAGIC 0x44524657u    /* "WFRD" */
#define CRDT_PADDING_MAGIC 0x50524657u /* "WFRP": a frame of zeros that fills its block */
#define CRDT_BLOCK_BYTES ((size_t)64 << 10)

/* Records that wait to be written. All zero is empty. */
struct crdt_frame {
	char *data; /* for free(3) */
	size_t len_bytes, size_bytes;
	bool is_incomplete; /* for lack of memory */
};

void weft__crdt_frame_add(struct crdt_frame *frame, const struct crdt_record *record);
void weft__crdt_frame_add_store(struct crdt_frame *frame, const struct crdt_store *store);
/* Joins the frames of version 1 in untrusted, aligned bytes, and sets *valid_bytes to their sum even after an error.
 * -WEFT_EPROTO, -WEFT_EVERSION (both without a last error), -WEFT_ENOMEM. */
int weft__crdt_file_load(struct crdt_replica *replica, const char *data, size_t len_bytes, size_t *valid_bytes);

#endif
