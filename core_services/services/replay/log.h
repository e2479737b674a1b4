/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A recorder's log: blocks of records in segments, which are append logs that share one seal. Each is named after its position,
 * and a position counts the bytes of all blocks before it.
 */
#ifndef WEFT_REPLAY_LOG_H
#define WEFT_REPLAY_LOG_H

#include "replay/protocol.h"
#include "replay/replication/replica.h"
#include "storage/append_log.h"

#define RECORDING_VERSION_PRIVATE 2 /* of a log that is not replicated */
#define RECORDING_VERSION 3
#define RECORDING_SEAL_NAME "log"
#define RECORDING_IDENTITY_MAGIC 0x52544657u /* "WFTR" */

struct recording_identity {
	struct stamp stamp;
	uint64_t version, salt;
	uint64_t recording; /* the hash of the name of the recording that it has joined, or 0. Not in version 1 */
};

_Static_assert(sizeof(struct recording_identity) == 40, "the format");

struct recording_segment {
	uint64_t start, end;
	uint64_t valid_end;         /* of its last intact block; 0: it has none */
	uint64_t first_ns, last_ns; /* as the blocks have them */
	struct replay_epoch epoch;
	uint64_t correction_ns; /* to add to those times, modulo 2^64; clock.c sets it */
	uint64_t copied_ns;     /* the uptime at which this process last copied blocks into it, or 0 */
};

struct recording_block {
	uint64_t position, end, time_ns;
	struct replay_input records;
};

struct recording {
	struct directory dir;
	uint64_t id, version, recording;
	struct recording_segment *segments;
	size_t count;
	uint64_t end;
	struct replica_identity shared; /* of a replicated log; else zeros */
	uint64_t uncommitted_bytes;     /* at its end; replays do not see them */
	uint64_t unchecked_end; /* not 0: recovery has skipped the segments before it, so their times are unknown */
	uint64_t loss_end, loss_reason; /* of the last damage or NOTE_LOSS; 0: none */
	uint64_t downtime_end;          /* of the last block with NOTE_DOWNTIME */
	struct replay_completion completion;
	struct replay_place content_end; /* after the last record or hole that a replay would deliver or report */
	uint64_t write_ns, written_ns;   /* how long the last append took, and when it ended */
	uint64_t seal_due_ns;            /* when the seal has to be synced; 0: it is durable */
	struct append_log writing;       /* the last segment; not open after a start or an error */
	struct append_log reading;
	void (*before_sync)(struct recording *log, const struct recording_block *block); /* of an append; may be NULL */
};

typedef int recording_block_fn(const struct recording_block *block, void *user);

/* Creates or locks the directory, and reads its identity. Close it after a failure too. */
int weft__recording_open(struct recording *log, const char *path);
/* Also migrates it to RECORDING_VERSION_PRIVATE, so it comes before the first append. */
int weft__recording_save_identity(struct recording *log, uint64_t recording);
int weft__recording_save_version(struct recording *log, uint64_t recording, uint64_t version);
/* Once, before the functions below. Calls each for every intact block, with its time uncorrected. */
int weft__recording_recover(struct recording *log, recording_block_fn *each, void *user);
/* The same, but it begins at the last full checkpoint before the offset `commit`, if there is one, and sets unchecked_end. */
int weft__recording_recover_tail(struct recording *log, uint64_t commit, recording_block_fn *each, void *user);
/* Takes the first intact block from that position on, of those that recovery has skipped. Its time is uncorrected. */
void weft__recording_check_block(struct recording *log, uint64_t position, const struct recording_block *block);
void weft__recording_close(struct recording *log);

static inline uint64_t recording_start(const struct recording *log)
{
	return log->count ? log->segments[0].start : log->end;
}

static inline uint64_t recording_commit(const struct recording *log)
{
	return log->end - log->uncommitted_bytes;
}

/* Why the log has nothing between those positions. */
static inline uint64_t recording_loss_reason(const struct recording *log, uint64_t start, uint64_t end)
{
	return start >= recording_start(log) && end >= start + REPLICA_JUMP / 2 ? WEFT_REPLAY_LOSS_DOWNTIME
										: WEFT_REPLAY_LOSS_LOG;
}

/* The time of a NOTE_TIME in that segment, corrected like its blocks' times. 0 stays 0. */
static inline uint64_t recording_time(const struct recording_segment *segment, struct replay_time time)
{
	return time.wall_ns + (time.offset_ns ? segment->epoch.offset_ns + segment->correction_ns - time.offset_ns : 0);
}

/* Whether other recorders may have messages of its downtime that it lacks. */
static inline bool recording_is_incomplete(const struct recording *log)
{
	return log->downtime_end > log->completion.before;
}

/* Writes the records durably, and describes them in *out. After an error the log is unchanged, and it can be tried again. */
int weft__recording_append(struct recording *log, struct replay_input records, uint64_t time_ns, bool starts_segment,
			   struct recording_block *out);
/* The same for consecutive blocks of another replica, which continue the log or lie in a hole. */
int weft__recording_copy(struct recording *log, const struct recording_block *blocks, size_t count,
			 bool starts_segment);
/* If it is due by then. A sync before each acknowledgement would double a commit's delay. */
void weft__recording_sync_seal(struct recording *log, uint64_t now_ns);
/* Durably truncates the log, or extends it with a hole. */
int weft__recording_set_end(struct recording *log, uint64_t end);
/* Creates an empty segment where the log has none. */
int weft__recording_insert_segment(struct recording *log, uint64_t start);
/* The first intact block from any position on, or an empty one at the end. Its records are valid until the next read. */
int weft__recording_read(struct recording *log, uint64_t position, struct recording_block *out);
/* Where the log's content before the block ends. Without a NOTE_CONTENT_END, that is the block's start. */
struct replay_place weft__recording_content_before(const struct recording_block *block);
/* The segment of the block there. At the end of the log it is all zeros. */
const struct recording_segment *weft__recording_segment(const struct recording *log, uint64_t position);
/* A position before all blocks from that time on, and before what is deleted or damaged ahead of them. */
uint64_t weft__recording_seek(const struct recording *log, uint64_t time_ns);
/* Deletes segments, but not the last, while the log exceeds max_bytes or they end at or before that position. */
void weft__recording_trim(struct recording *log, uint64_t max_bytes, uint64_t before);

/* Between log.c and log_recovery.c. */
/* Applies what the block says of the log itself. */
void weft__recording_note_block(struct recording *log, const struct recording_block *block);
/* Makes `to` the segment's file. */
int weft__recording_open_segment(struct recording *log, struct append_log *to, struct recording_segment segment,
				 int flags);

static inline struct recording_block recording_block_of(const struct append_block *block)
{
	return (struct recording_block){block->position, block->end, block->time_ns, {block->data, block->len_bytes}};
}

#endif
