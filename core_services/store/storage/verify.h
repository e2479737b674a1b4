/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a restart would still find what has been written. Open descriptors go on working when their files have been removed,
 * replaced or hidden, so the names are looked up again: by a thread of its own, since that may wait for the disk.
 */
#ifndef WEFT_STORAGE_VERIFY_H
#define WEFT_STORAGE_VERIFY_H

#include "storage/compaction.h"
#include "storage/segment.h"

/* A segment that is open for writing. */
struct verify_open {
	uint64_t number; /* 0: there is none */
	uint64_t inode;
};

struct verify {
	struct job_pool jobs;
	struct pool_job job;
	bool busy;
	int error; /* of the last check that has ended */
	char why[384];
	uint64_t began_ns; /* the last check */
	uint64_t read_ns;  /* the last one that was told to read records back */
	bool has_identity;

	/* The job's, while it is busy. So are the spans of the compaction: no record may be noted, and no room reserved. */
	const struct directory *dir;
	struct compaction *compaction;
	char *path;
	int cwd_fd; /* at which a relative path begins */
	struct verify_open open[2];
	bool checks_identity, reads;
	int64_t identity_ctime_ns;
};

/* Into zeros. Keeps dir and compaction. It is to be closed after a failure too. */
int weft__verify_open(struct verify *verify, const struct directory *dir, const char *path,
		      struct compaction *compaction, int event_fd);
/* Waits for a check. Harmless on zeros. */
void weft__verify_close(struct verify *verify);
/* When the next check is due; UINT64_MAX while it is busy. writes: a record is about to be written. */
uint64_t weft__verify_due_ns(const struct verify *verify, bool writes);
/* Either segment may be NULL. It is busy until weft__job_pool_reap finds it done. */
void weft__verify_start(struct verify *verify, const struct segment *current, const struct segment *spare,
			uint64_t now_ns);

#endif
