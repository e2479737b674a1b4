/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A file of the log that is open for writing. Making and closing it are jobs.
 */
#ifndef WEFT_STORAGE_SEGMENT_H
#define WEFT_STORAGE_SEGMENT_H

#include "storage/directory.h"

#include <weft_internal/job_pool.h>

#define SEGMENT_PIECE_BYTES ((size_t)64 << 10) /* of zeros: a commit behind them hardly notices */

enum segment_stage {
	SEGMENT_BUSY, /* its job has it */
	SEGMENT_UNFILLED,
	SEGMENT_SETTLED, /* it is there, durably, or rc and why say why not */
};

struct segment {
	struct pool_job job;
	struct file file;
	uint64_t number, inode;
	uint64_t size_bytes;              /* allocated beforehand; it grows when that does not do */
	uint64_t used_bytes;              /* by durable records */
	uint64_t free_bytes;              /* of the file system, after its last job */
	uint64_t zeros_bytes, goal_bytes; /* that it has, and will have when its job has run */
	bool zeroed;
	bool asynchronous; /* a write over its zeros can be begun without waiting for the disk */
	enum segment_stage stage;
	int rc;
	char why[384];
};

/*
 * Writing over zeros changes no metadata, so its sync waits for no journal. One that is zeroed gets a first piece of them, and settles
 * when it has been filled. Gives; NULL: no memory.
 */
struct segment *weft__segment_make(struct directory *dir, struct job_pool *jobs, uint64_t size_bytes, bool zeroed);
/* Up to so many more zeros, in whole blocks, for one that is unfilled. */
void weft__segment_fill(struct segment *segment, struct job_pool *jobs, uint64_t len_bytes);
/* Takes one that is not busy, or NULL. Its file goes too unless a record in it is durable. */
void weft__segment_retire(struct segment **segment, struct job_pool *jobs);

#endif
