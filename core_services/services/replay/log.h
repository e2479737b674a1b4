/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder's log: blocks of records in segment files, each named after its position. A position counts the bytes of all
 * blocks before it. A block is written only when the one before is durable, so a bad one is a torn write only if it is last.
 */
#ifndef WEFT_REPLAY_LOG_H
#define WEFT_REPLAY_LOG_H

#include "replay/protocol.h"
#include "storage/directory.h"
#include "storage/format.h"

#define RECORDING_VERSION 1
#define RECORDING_IDENTITY_MAGIC 0x52544657u /* "WFTR" */
#define RECORDING_BLOCK_MAGIC 0x42544657u    /* "WFTB" */

struct recording_identity {
	struct stamp stamp;
	uint64_t version;
	uint64_t salt; /* never leaves the directory, so that no message can pass for a block */
};

struct recording_header {
	struct stamp stamp;
	uint64_t salt, position;
	uint64_t time_ns;        /* since 1970; never decreases */
	uint32_t len_bytes, crc; /* of the records that follow */
};

_Static_assert(sizeof(struct recording_identity) == 32 && sizeof(struct recording_header) == 48, "the format");

struct recording_segment {
	uint64_t start, end;
	uint64_t first_ns, last_ns;
};

struct recording_block {
	uint64_t position, end, time_ns;
	struct replay_input records;
};

struct recording {
	struct directory dir;
	uint64_t id;
	struct recording_segment *segments;
	size_t count;
	uint64_t end, last_ns;
	struct file writing; /* the last segment; not open after a start or an error */
	struct file reading; /* the segment at reading_start */
	uint64_t reading_start;
	struct replay_buffer buffer; /* the records that were read last */
};

typedef int recording_block_fn(const struct recording_block *block, void *user);

/* Creates or recovers it, and calls each for every intact block. Close it after a failure too. */
int weft__recording_open(struct recording *log, const char *path, recording_block_fn *each, void *user);
void weft__recording_close(struct recording *log);

static inline uint64_t recording_start(const struct recording *log)
{
	return log->count ? log->segments[0].start : log->end;
}

/* Writes the records durably, and describes them in *out. After an error the log is unchanged, and it can be tried again. */
int weft__recording_append(struct recording *log, struct replay_input records, uint64_t time_ns, bool starts_segment,
			   struct recording_block *out);
/* The first intact block from any position on, or an empty one at the end. Its records are valid until the next read. */
int weft__recording_read(struct recording *log, uint64_t position, struct recording_block *out);
/* A position before all blocks from that time on. */
uint64_t weft__recording_seek(const struct recording *log, uint64_t time_ns);
/* Deletes segments, but not the last, while the log exceeds max_bytes or they end before that time. */
void weft__recording_trim(struct recording *log, uint64_t max_bytes, uint64_t before_ns);

#endif
