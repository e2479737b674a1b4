/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copies a store to files, on threads of its own. The worker never waits for the disk, and writes never wait for a sync.
 */
#ifndef WEFT_EVENTS_DISK_H
#define WEFT_EVENTS_DISK_H

#include "events/store.h"

struct event_disk;

/*
 * Loads the files into an empty store, and sets its `restarted`. on_progress follows each write or sync, on the worker.
 * Keeps store. -WEFT_EBUSY, -WEFT_EVERSION, and what the file system says.
 */
int weft__event_disk_open(const char *dir, struct event_store *store, struct weft_worker *worker,
			  void (*on_progress)(void *user), void *user, struct event_disk **out);
/* Writes the rest, and waits for that. */
void weft__event_disk_close(struct event_disk **disk);
/* Starts writing what is new, unless a write is in progress. */
void weft__event_disk_write(struct event_disk *disk);
/* Syncs all that the store has now, once it is written. Nothing else syncs, so a flood of events does not delay Raft's syncs. */
void weft__event_disk_request_sync(struct event_disk *disk);
/* 0: all events up to that position are written, and synced if needs_sync. -WEFT_EAGAIN: not yet. -WEFT_EIO: the disk fails. */
int weft__event_disk_status(const struct event_disk *disk, uint64_t position, bool needs_sync);

#endif
