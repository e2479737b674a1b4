/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a replica in the data directory. A thread appends its changes by group commit, and replaces the file with a snapshot
 * when that has doubled in size, or after an error. The functions belong to the worker's thread.
 */
#ifndef WEFT_CRDT_DISK_H
#define WEFT_CRDT_DISK_H

#include "crdt/replica.h"

struct crdt_disk;

/* Loads the file into the replica, which it keeps. on_progress follows each write. -WEFT_EVERSION, file system errors. */
int weft__crdt_disk_open(const char *dir, struct crdt_replica *replica, struct weft_worker *worker,
			 void (*on_progress)(void *user), struct crdt_disk **out);
/* Flushes first. */
void weft__crdt_disk_close(struct crdt_disk **disk);
/* Queues a record that has changed the store. One that only confirms tombstones waits for the next write. Copies. */
void weft__crdt_disk_add(struct crdt_disk *disk, const struct crdt_record *record);
/* Blocks until all that is queued is durable, or has failed. */
void weft__crdt_disk_flush(struct crdt_disk *disk);
/* 0: the store is durable up to that value of its `changes`. -WEFT_EAGAIN: not yet. -WEFT_EIO. */
int weft__crdt_disk_status(const struct crdt_disk *disk, uint64_t changes);
bool weft__crdt_disk_is_failing(const struct crdt_disk *disk);

#endif
