/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which files a snapshot has made needless, and their removal.
 */
#ifndef WEFT_STORAGE_COMPACTION_H
#define WEFT_STORAGE_COMPACTION_H

#include "storage/directory.h"
#include "storage/format.h"

#include <weft_internal/job_pool.h>

struct record_place {
	uint64_t sequence, offset_bytes;
};

/* The durable records of one segment. */
struct span {
	uint64_t number, first_sequence;
	uint64_t highest_index;
	struct record_place last;
	struct record_place verified; /* storage/verify.h: the last one that has been read back, */
	int64_t verified_ctime_ns;    /* and when the file had last changed then */
};

struct compaction {
	const struct directory *dir;
	struct span *spans; /* oldest first */
	size_t count, room;
	/* The lowest numbers of files that are needed: by what is durable, and as the job was told last. */
	struct {
		uint64_t segment, snapshot;
	} needed, swept;
	struct pool_job job;
	bool sweeping;
	uint64_t free_bytes, found_free_bytes; /* of the file system: as last seen, and by the job */
};

/* Room for the spans of two more segments: the one that is written, and the next. -WEFT_ENOMEM. */
int weft__compaction_reserve(struct compaction *compaction);
void weft__compaction_note(struct compaction *compaction, const struct record_head *record, uint64_t segment_number,
			   uint64_t offset_bytes);
/* No record before this one has an entry behind the snapshot; UINT64_MAX: none at all has. */
uint64_t weft__compaction_oldest(const struct compaction *compaction, uint64_t snapshot_index);
/* A record that has been noted is durable: what it does not need may go. */
void weft__compaction_release(struct compaction *compaction, const struct record_head *record);
void weft__compaction_sweep(struct compaction *compaction, struct job_pool *jobs);

#endif
