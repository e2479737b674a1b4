/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory that keeps pinned blobs through a restart. disk_load.c reads it after the start, and from then on disk_save.c makes
 * it follow the pins. All I/O after the index is read runs on a thread of its own, which has one job at a time.
 */
#ifndef CACHE_HOLDER_DISK_H
#define CACHE_HOLDER_DISK_H

#include "holder/disk_index.h"
#include "holder/holder.h"

#define DISK_INDEX "weft-cache.index"
#define DISK_SUFFIX ".blob"
#define DISK_NAME_BYTES (WEFT_BLOB_ID_TEXT_BYTES + sizeof DISK_SUFFIX)
#define DISK_STEP_BYTES (UINT64_C(8) << 20)
#define DISK_PROBLEM "cache directory"

struct cache_disk {
	struct weft_cache_holder *holder;
	char *path;
	int fd; /* locked */
	struct cache_background thread;
	struct weft_timer save_timer;
	struct disk_load *load; /* NULL once that has ended */
	struct disk_save *save; /* NULL unless one is running */
	bool is_dirty, is_closing;
	bool is_frozen; /* not all of it is loaded, so a save would delete blobs */
};

static inline char *disk_blob_name(const struct weft_blob_id *id, char name[DISK_NAME_BYTES])
{
	weft_blob_id_format(id, name);
	memcpy(name + WEFT_BLOB_ID_TEXT_BYTES - 1, DISK_SUFFIX, sizeof DISK_SUFFIX);
	return name;
}

/* Reads the index, and starts to load its blobs. */
int weft__disk_load_start(struct cache_disk *disk);
/* The entries of the index while it is being loaded, and none after that. Borrowed. */
size_t weft__disk_load_entries(const struct cache_disk *disk, const struct disk_entry **entries);
/* After the disk's thread has ended, and before the holder's do, because freeing a file needs them. */
void weft__disk_load_stop(struct cache_disk *disk);
/* After all background threads have ended. */
void weft__disk_load_close(struct cache_disk *disk);

weft_timer_fn weft__disk_save_start;
/* On the calling thread, after the disk's has ended. */
void weft__disk_save_now(struct cache_disk *disk);

#endif
