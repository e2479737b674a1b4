/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A snapshot's bytes, in blocks: in a file that jobs write, or in memory for a member that has no directory.
 */
#ifndef WEFT_STORAGE_SNAPSHOT_H
#define WEFT_STORAGE_SNAPSHOT_H

#include "storage/directory.h"
#include "storage/format.h"

#include <weft_internal/job_pool.h>

struct snapshot_block {
	struct pool_job job;
	struct snapshot *snapshot;
	uint64_t position;
	uint32_t len_bytes;
	uint32_t crc; /* from here on as in the file */
	char data[SNAPSHOT_BLOCK_BYTES];
};

struct snapshot {
	struct raft_snapshot meta;
	uint64_t number;
	size_t head_bytes;
	struct file file;      /* the jobs', until it is durable */
	struct job_pool *jobs; /* NULL: it is in memory, or only read */
	struct pool_job finish, release;
	struct snapshot_block *filling, *cached;
	uint64_t stored_bytes;
	bool finished, durable;
	bool is_offline; /* no log is written meanwhile, so writeback is not waited for */
	int error, job_error;
	atomic_bool abandoned;
	/* In memory. */
	struct snapshot_block **blocks;
	size_t count;
	struct snapshot *next_released;
};

static inline uint64_t weft__snapshot_offset(const struct snapshot *snapshot, uint64_t position)
{
	return snapshot->head_bytes + position * (sizeof(uint32_t) + SNAPSHOT_BLOCK_BYTES);
}

/* Checks its head. Gives. -WEFT_EIO, -WEFT_EVERSION, -WEFT_ENOMEM. */
int weft__snapshot_open(const struct directory *dir, uint64_t number, struct snapshot **out);
int weft__snapshot_read(struct snapshot *snapshot, uint64_t offset_bytes, void *out, size_t len_bytes);
/* Reads all of a file. */
int weft__snapshot_verify(struct snapshot *snapshot);
/* One without jobs under way, or NULL. Waits. */
void weft__snapshot_free(struct snapshot *snapshot);

/* dir and jobs are kept, and both NULL for one in memory. Gives. -WEFT_ENOMEM. */
int weft__snapshot_begin(struct directory *dir, struct job_pool *jobs, const struct raft_snapshot *meta,
			 struct snapshot **out);
/* An error ends the snapshot. */
int weft__snapshot_append(struct snapshot *snapshot, const void *data, size_t len_bytes);
void weft__snapshot_finish(struct snapshot *snapshot);
/* Takes one that is a file, and frees it by a job. The file of one that is abandoned goes too. */
void weft__snapshot_release(struct snapshot *snapshot, struct job_pool *jobs, bool abandoned);

#endif
