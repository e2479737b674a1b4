/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The write-ahead log as it is written: one record at a time, and after a failure the same record again, to a new segment.
 */
#ifndef WEFT_STORAGE_WAL_H
#define WEFT_STORAGE_WAL_H

#include "storage/batch.h"
#include "storage/compaction.h"
#include "storage/mark.h"
#include "storage/pace.h"
#include "storage/scan.h"
#include "storage/segment.h"
#include "storage/verify.h"
#include "storage/writer.h"

struct wal {
	struct directory *dir;
	uint64_t segment_bytes;
	uint64_t zeros_owed_bytes, zeros_due_ns; /* for the segment that is coming */
	struct job_pool jobs;
	struct writer writer;
	struct batches batches;
	struct compaction compaction;
	struct mark mark;
	struct pace pace;
	struct verify verify;
	struct segment *current, *spare, *coming;
	uint64_t written;
	bool unsealed;                  /* the last durable record is no seal */
	int write_error, segment_error; /* of the last try of each */
	char why[384];
	uint64_t retry_ns, backoff_ns;
	uint64_t started_ns, ended_ns; /* the last record */
	uint64_t used_ns;              /* the last that was no seal */
};

/* Into zeros; keeps dir, which is at path. It is to be closed after a failure too. */
int weft__wal_open(struct wal *wal, struct directory *dir, const char *path, size_t segment_bytes, int event_fd);
/* Writes what waits and seals it, unless the disk fails. Harmless on zeros. */
void weft__wal_close(struct wal *wal);

/* One of these two comes before the first write: for a directory that is nobody's, and as weft__storage_replay. */
int weft__wal_create(struct wal *wal);
int weft__wal_replay(struct wal *wal, struct scan *scan, int (*each)(const struct raft_write *, void *), void *user);

void weft__wal_poll(struct wal *wal, uint64_t now_ns);
uint64_t weft__wal_deadline(const struct wal *wal);
enum storage_health weft__wal_health(const struct wal *wal);
/* Why nothing becomes durable now, or "". */
const char *weft__wal_error(const struct wal *wal);
/* Waits until all is durable, or a try has failed. */
int weft__wal_flush(struct wal *wal);

#endif
