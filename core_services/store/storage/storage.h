/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a member remembers: who it is, a write-ahead log, and a snapshot. One thread calls all of this, and once the log has
 * been replayed no call waits for the disk, but for those that say so.
 *
 * A disk that fails is, to the caller, one that is slow: what is not known to be durable is kept in memory and written anew,
 * to a new file, until that succeeds. A file whose write or sync has failed is never written or synced again.
 */
#ifndef WEFT_STORAGE_STORAGE_H
#define WEFT_STORAGE_STORAGE_H

#include "raft/entry.h"

#include <weft_internal/job_pool.h>

#define STORAGE_SNAPSHOT_BACKLOG_BYTES (8u << 20)

struct storage;

struct storage_identity {
	uint64_t id, group; /* 0: the directory is new */
	char name[RAFT_NAME_MAX + 1], cluster[RAFT_NAME_MAX + 1];
};

struct storage_opts {
	const char *dir;      /* made if need be, and locked. NULL: nothing is remembered, and all is done at once */
	size_t segment_bytes; /* 0: the default */
};

/* Gives. Waits. Each error has a sentence that says what to do. */
int weft__storage_open(const struct storage_opts *opts, struct storage **out);
/* Waits for what is under way. */
void weft__storage_close(struct storage **storage);

const struct storage_identity *weft__storage_identity(const struct storage *storage);
/* Whether a recovery has begun the group in this directory. */
bool weft__storage_is_recovered(const struct storage *storage);
/* Before the first write, as often as need be. Waits until it is durable. */
int weft__storage_set_identity(struct storage *storage, const struct storage_identity *identity);

/* The member's snapshot: the one last named by a write, durable or not. NULL: there is none. */
const struct raft_snapshot *weft__storage_snapshot(const struct storage *storage);
/* Checked bytes of it. Waits; only before the first fetch. -WEFT_EIO. */
int weft__storage_snapshot_read(struct storage *storage, uint64_t offset_bytes, void *out, size_t len_bytes);

struct storage_fetch {
	uint64_t offset_bytes;
	void *out;
	size_t len_bytes;
	bool done; /* then rc and why say how it went */
	int rc;
	char why[384];
	struct pool_job job;
	struct snapshot *snapshot;
};

/* The same without waiting, of a snapshot that there is. Keeps fetch until it is done: at once, in a poll, or at close. */
void weft__storage_snapshot_fetch(struct storage *storage, struct storage_fetch *fetch);

/*
 * Once, before the first write: hands over the writes as weft__raft_restore wants them: the last term and vote in any case,
 * and no entries from before a write with drops_log. All of them are durable. Ends early with what `each` fails with. Waits.
 */
int weft__storage_replay(struct storage *storage, int (*each)(const struct raft_write *write, void *user), void *user);

/* Copies. It goes out with the next poll that finds no other under way. -WEFT_ENOMEM. */
int weft__storage_write(struct storage *storage, const struct raft_write *write);

/* One snapshot is written at a time, aside; beginning one ends another that no write has named. len_bytes is ignored. */
int weft__storage_snapshot_begin(struct storage *storage, const struct raft_snapshot *snapshot);
/* Copies. -WEFT_EAGAIN if more than STORAGE_SNAPSHOT_BACKLOG_BYTES would be ahead of snapshot_stored_bytes. */
int weft__storage_snapshot_append(struct storage *storage, const void *data, size_t len_bytes);
void weft__storage_snapshot_finish(struct storage *storage);
/* Harmless when there is none. */
void weft__storage_snapshot_abandon(struct storage *storage);

enum storage_health { STORAGE_WELL, STORAGE_SLOW, STORAGE_FULL, STORAGE_FAILING };

struct storage_status {
	uint64_t written;     /* the number of the last write that is durable */
	uint64_t deadline_ns; /* when it wants a poll whatever its descriptor says; UINT64_MAX: never */
	enum storage_health health;
	bool files_are_lost; /* which is why it is STORAGE_FAILING: they, or the directory, were removed or replaced */
	uint64_t sync_ns;    /* smoothed */
	uint64_t log_bytes;  /* written since the member's snapshot */
	bool wants_snapshot; /* now, however short the log is: soon the disk would have no room for one */
	/* Of the snapshot that is being written. Less than 1 MiB of what was appended waits for more. */
	uint64_t snapshot_stored_bytes;
	bool snapshot_durable;
	int snapshot_error;
};

/*
 * Starts what waits and takes in what is done; no system call when there is neither. now_ns is of the real clock. Returns
 * whether the status has changed since the last poll, in more than deadline_ns, sync_ns and log_bytes.
 */
bool weft__storage_poll(struct storage *storage, uint64_t now_ns);
/* Borrowed until close. */
const struct storage_status *weft__storage_status(const struct storage *storage);
/* Why it is full or failing and what to do, or "". Borrowed until the next poll. */
const char *weft__storage_error(const struct storage *storage);
/* For EPOLLIN | EPOLLET: has an edge when something is done, and needs no reading. -1 without a directory. */
int weft__storage_fd(const struct storage *storage);

#endif
