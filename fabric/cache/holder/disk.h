/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory that keeps pinned blobs through a restart. disk_load.c reads it after the start. From then on disk_write.c adds
 * files, disk_commit.c makes the index follow the pins, and disk.c schedules both. All I/O after the index is read runs on a
 * thread of its own, where a commit can overtake a long write.
 *
 * A member may be cut off without knowing it. So the index has the time of each put until the cluster confirms that no removal
 * precedes the put.
 */
#ifndef CACHE_HOLDER_DISK_H
#define CACHE_HOLDER_DISK_H

#include "holder/disk_index.h"
#include "holder/holder.h"

#define DISK_INDEX "weft-cache.index"
#define DISK_TEMPORARY "weft-cache.new"
#define DISK_SUFFIX ".blob"
#define DISK_NAME_BYTES (WEFT_BLOB_ID_TEXT_BYTES + sizeof DISK_SUFFIX)
#define DISK_STEP_BYTES (UINT64_C(8) << 20)
#define DISK_PROBLEM "cache directory"

struct disk_write {
	struct pool_job job;
	struct cache_ref *blob; /* NULL unless a write is running */
	int fd;
	uint64_t written_bytes;
};

struct disk_commit {
	struct pool_job job;
	struct disk_entry *entries; /* NULL unless a commit is running */
	struct weft_blob_id *files; /* that it must not delete */
	size_t count, file_count;
	uint64_t taken_at, indexed_bytes;
	bool has_deleted;
};

struct cache_disk {
	struct weft_cache_holder *holder;
	char *path;
	int fd;                            /* locked */
	uint64_t budget_bytes, file_bytes; /* 0: no budget */
	struct job_pool thread;
	struct weft_work_item step;
	struct weft_timer commit_timer, retry_timer;
	uint64_t last_commit_ns;
	struct disk_load *load; /* NULL once that has ended */
	struct disk_write write;
	struct disk_commit commit;
	struct weft_list queued, failed; /* blobs in those states */
	/* Changes are numbered. The last that a commit has saved, that one has tried to save, and that took something away */
	uint64_t change_count, committed_at, attempted_at, withdrawn_at;
	struct disk_entry *unloaded; /* intact but not restored, so the index keeps them for the next start */
	struct disk_entry *restored; /* the plain pins that the load has restored */
	size_t unloaded_count, restored_count;
	uint64_t boot;          /* identifies the monotonic clock */
	uint64_t confirmed_ns;  /* puts before then precede all removals that this host has yet to apply */
	uint64_t newest_put_ns; /* of the blobs that the index has or will have */
	bool has_times;         /* the last commit has some */
	bool is_member;         /* of a cluster, which may record removals for it */
	bool is_closing;
};

static inline char *disk_blob_name(const struct weft_blob_id *id, char name[DISK_NAME_BYTES])
{
	weft_blob_id_format(id, name);
	memcpy(name + WEFT_BLOB_ID_TEXT_BYTES - 1, DISK_SUFFIX, sizeof DISK_SUFFIX);
	return name;
}

/* disk.c */
void weft__disk_set_state(struct cache_blob *blob, enum cache_disk_state state);
/* Starts the next write or commit in a later turn. */
void weft__disk_schedule(struct cache_disk *disk);
void weft__disk_retry_writes(struct cache_disk *disk);
/* Raises a problem with the last error, and tries again later. */
void weft__disk_report_failure(struct cache_disk *disk);

/* disk_load.c */
/* Reads the index, and starts to load its blobs. In a cluster, that waits for weft__holder_removals_known. */
int weft__disk_load_start(struct cache_disk *disk);
/* After the disk's thread has ended, and before the holder's do, because freeing a file needs them. */
void weft__disk_load_stop(struct cache_disk *disk);
/* After all background threads have ended. */
void weft__disk_load_close(struct cache_disk *disk);

/* disk_write.c and disk_commit.c. If these return true, the caller runs the job. */
bool weft__disk_write_prepare(struct cache_disk *disk);
bool weft__disk_commit_prepare(struct cache_disk *disk);
/* Replaces any file of that name. Gives a descriptor, or -1 with errno. On the disk's thread. */
int weft__disk_create(const struct cache_disk *disk, const char *name, uint64_t size_bytes);

#endif
