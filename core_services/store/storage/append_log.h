/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The append log of recorders, events and replicated data: a file of checksummed blocks. A second file, the seal, says how far
 * the log was committed. Bad bytes before that are damage, and those after it are a torn write. docs/internals/storage.md has
 * the format. All functions wait for the disk, and belong to one thread at a time.
 */
#ifndef WEFT_STORAGE_APPEND_LOG_H
#define WEFT_STORAGE_APPEND_LOG_H

#include "storage/directory.h"
#include "storage/format.h"

#include <sys/uio.h>

#define APPEND_BLOCK_MAGIC 0x42544657u /* "WFTB" */
#define APPEND_SEAL_MAGIC 0x53544657u  /* "WFTS" */
#define APPEND_UNSEALED UINT64_MAX     /* without a seal, all of a file counts as committed */

struct append_header {
	struct stamp stamp;
	uint64_t salt; /* never leaves the directory, so that no stored value can pass for a block */
	uint64_t position;
	uint64_t time_ns;
	uint32_t len_bytes, crc; /* of the data that follows */
};

struct append_seal {
	struct stamp stamp;
	uint64_t salt, end;
};

_Static_assert(sizeof(struct append_header) == 48 && sizeof(struct append_seal) == 32, "the format");

struct append_block {
	uint64_t position, end, time_ns;
	const char *data; /* aligned */
	size_t len_bytes;
};

struct append_log {
	struct file file, seal;
	uint64_t salt;
	uint64_t start;          /* the position of the file's first byte */
	uint64_t committed, end; /* the blocks between these are written, but not committed */
	char *buffer;            /* the data that was read last */
	size_t buffer_bytes;
};

/* What recovery has found. */
struct append_scan {
	uint64_t valid_end;     /* of the last intact block */
	uint64_t damaged_bytes; /* that were committed, and cannot be read */
	bool is_tail_damaged;   /* some of them follow valid_end */
	bool is_torn;           /* an uncommitted write follows valid_end */
};

typedef int append_block_fn(const struct append_block *block, void *user);

/* A file grows page by page, so a write that a power failure has cut short can end there. */
static inline bool append_log_ends_with_page(const struct append_log *log)
{
	return (log->end - log->start) % 4096 == 0;
}

/* An empty log whose files are not open. The seal's name is `name` with ".seal". */
WEFT_API struct append_log weft__append_log(struct file file, const char *name);
WEFT_API void weft__append_log_close(struct append_log *log);

/* After an error in either, the log is as it was at the last commit. */
WEFT_API int weft__append_log_write(struct append_log *log, const void *data, size_t len_bytes, uint64_t time_ns);
/* Syncs the blocks if asked to, and moves the seal without a sync. -WEFT_ENOENT: the file was deleted or replaced. */
WEFT_API int weft__append_log_commit(struct append_log *log, bool syncs);
/* Writes a block in the place of a damaged or missing one. The caller syncs the file. */
int weft__append_log_overwrite(struct append_log *log, uint64_t position, const void *data, size_t len_bytes,
			       uint64_t time_ns);
/* Drops what follows the position, and commits the rest durably. */
WEFT_API int weft__append_log_truncate(struct append_log *log, uint64_t position);

/* The first intact block from any position on, or an empty one at the end. Its data is valid until the next read. */
WEFT_API int weft__append_log_read(struct append_log *log, uint64_t position, struct append_block *out);
/* How far the seal says that the log was committed, or APPEND_UNSEALED. */
WEFT_API uint64_t weft__append_log_sealed_end(const struct append_log *log);
/*
 * Where the blocks after that position end that were written in full, intact or not. A power failure can leave the seal before such
 * a block although it was committed. Only the seal tells of a last block without a header if append_log_ends_with_page.
 */
int weft__append_log_written_end(const struct append_log *log, uint64_t position, uint64_t *out);
/* Calls each for the intact blocks from that position on, and changes nothing. */
WEFT_API int weft__append_log_scan(struct append_log *log, uint64_t position, uint64_t sealed_end,
				   append_block_fn *each, void *user, struct append_scan *out);

/* ---- for a log in a single file, which begins with a signature and an empty block that has the salt ---- */

/* Replaces the file's content. Commit it next. */
WEFT_API int weft__append_log_create(struct append_log *log, struct iovec signature);
/* Scans the open file. -WEFT_EPROTO, without a last error, if it has neither the signature nor any block. */
WEFT_API int weft__append_log_load(struct append_log *log, struct iovec signature, append_block_fn *each, void *user,
				   struct append_scan *out);

#endif
