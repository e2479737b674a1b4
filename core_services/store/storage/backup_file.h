/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The backup format (docs/internals/storage.md): a header, then a snapshot of the state in checksummed blocks, then an empty block.
 * It is written and read in one pass, so the descriptor may be a pipe.
 */
#ifndef WEFT_STORAGE_BACKUP_FILE_H
#define WEFT_STORAGE_BACKUP_FILE_H

#include <weft/storage.h>

#define BACKUP_MAGIC 0x4b424657u /* "WFBK" */
#define BACKUP_VERSION 1u
#define BACKUP_BLOCK_MAX_BYTES (1u << 20)

struct backup_file {
	int fd;
	uint32_t crc; /* of everything so far, so that a missing or misplaced block is detected */
	struct weft_backup_info info;
};

/* The caller sets fd, and in info all but size_bytes. */
int weft__backup_write_header(struct backup_file *file);
/* An empty block ends the backup. */
int weft__backup_write_block(struct backup_file *file, const void *data, size_t len_bytes);

typedef int backup_block_fn(const void *data, size_t len_bytes, void *user);

/* The caller sets fd. -WEFT_EPROTO, -WEFT_EVERSION, or the error of read(2). */
int weft__backup_read_header(struct backup_file *file);
/* Passes each verified block to `each`, which may be NULL, and stops at its first error. Errors as above. */
int weft__backup_read_blocks(struct backup_file *file, backup_block_fn *each, void *user);

#endif
