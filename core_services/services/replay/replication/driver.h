/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects the state machine of replica.h to a recorder's disk, the store, the publishers and the replays.
 */
#ifndef WEFT_REPLAY_DRIVER_H
#define WEFT_REPLAY_DRIVER_H

#include "replay/replication/window.h"

struct replica_driver {
	struct log_replica replica;
	uint64_t indexed_end;    /* of the blocks in the indexes. Those are committed, so no truncation affects them */
	uint64_t publishers_end; /* of the blocks in the publishers' progress, which a reindex keeps */
	bool needs_reindex;      /* a hole that the indexes have skipped is gone */
	uint64_t led_epoch;      /* the epoch in which it has taken messages as the primary, or 0 */
	struct commit_window window;
	struct replay_buffer uncommitted[REPLICA_PIPELINE_MAX]; /* the records of its blocks, to roll them back */
	/* A replay is served once the log is known to have all that was committed when the replay began. */
	enum { READ_IDLE, READ_SYNC_DUE, READ_SYNCING, READ_SYNCED, READ_PROBING } read;
	uint64_t read_ns, started_ns;
	uint64_t progress_ns; /* when it started, or last copied blocks */
	uint64_t warn_ns;     /* when to log that there is no primary */
	bool is_ready, is_sending;
};

/* Listens for a moment. -WEFT_EEXIST: a running recorder has the same id. */
int weft__replication_driver_check_clone(struct weft_recorder *recorder);
int weft__replication_driver_start(struct weft_recorder *recorder);
void weft__replication_driver_fini(struct replica_driver *driver);
/* Errors as weft_recorder_run. */
int weft__replication_driver_step(struct weft_recorder *recorder, uint64_t deadline_ns);

/* disk.c. The first three are replica_ops, whose user is the recorder. */
bool weft__replication_disk_read(void *user, uint64_t to, struct replica_range *range, uint64_t limit);
bool weft__replication_disk_write(void *user, const struct replica_range *range, const void *blocks);
bool weft__replication_disk_set_end(void *user, uint64_t start, uint64_t end);
/* Reads the log after a start. */
int weft__replication_disk_recover(struct weft_recorder *recorder);
/* Indexes a limited number of committed blocks, shows replays what is committed, and saves that offset. */
int weft__replication_disk_apply(struct weft_recorder *recorder);

#endif
