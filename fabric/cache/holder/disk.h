/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory that keeps pinned blobs through a restart. disk_load.c reads it after the start. From then on disk_write.c adds
 * files, disk_commit.c makes the index follow the pins, and disk.c schedules both. All I/O after the index is read runs on a
 * thread of its own, where a commit can overtake a long write.
 *
 * It also holds what memory has no room for. disk_file.c has those files, disk_space.c their budget, and disk_read.c verifies
 * and loads them. Their I/O has a pool of its own, so that it delays neither commits nor puts into memory.
 *
 * A member may be cut off without knowing it. So the index has the time of each put until the cluster confirms that no removal
 * precedes the put.
 */
#ifndef CACHE_HOLDER_DISK_H
#define CACHE_HOLDER_DISK_H

#include "holder/disk_index.h"
#include "holder/holder.h"

#include <sys/stat.h>

#define DISK_INDEX "weft-cache.index"
#define DISK_TEMPORARY "weft-cache.new"
/*
 * Only an index with the first mode shows that a missing file was lost, and not removed. Any commit that cannot replace the index
 * marks it with the second, which most file systems can do when they are full. Versions before 0.5.0 set neither.
 */
#define DISK_CURRENT_INDEX_MODE S_IRWXU
#define DISK_STALE_INDEX_MODE S_IRUSR
#define DISK_SUFFIX ".blob"
#define DISK_UNPINNED_SUFFIX ".temp" /* of a blob that has been unpinned while it was not in memory */
#define DISK_NAME_BYTES (WEFT_BLOB_ID_TEXT_BYTES + sizeof DISK_SUFFIX)
#define DISK_PROBLEM "cache directory"

struct disk_write {
	struct pool_job job;
	struct cache_ref *blob; /* NULL unless a write is running */
	int fd;
	uint64_t written_bytes;
	bool is_named; /* the blob has a disk file with a name */
};

struct disk_commit {
	struct pool_job job;
	struct disk_entry *entries;    /* NULL unless a commit is running */
	struct weft_blob_id *files;    /* that it must not delete */
	struct weft_blob_id *unpinned; /* that get DISK_UNPINNED_SUFFIX */
	size_t count, file_count, unpinned_count;
	uint64_t taken_at, indexed_bytes;
	bool is_stale;                  /* the new index too */
	bool has_marked;                /* the index that it could not replace */
	bool has_deleted, has_released; /* either may make room for a write that has failed */
};

struct cache_disk {
	struct weft_cache_holder *holder;
	char *path;
	int fd;                            /* locked */
	uint64_t budget_bytes, file_bytes; /* 0: no budget */
	struct job_pool thread;
	struct weft_work_item step;
	struct weft_fd_watch watch; /* inotify; fd is -1 without it */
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
	struct weft_list lost_pins;  /* see lost_pins.c */
	size_t unloaded_count, restored_count, lost_pin_count;
	uint64_t boot;          /* identifies the monotonic clock */
	uint64_t confirmed_ns;  /* puts before then precede all removals that this host has yet to apply */
	uint64_t newest_put_ns; /* of the blobs that the index has or will have */
	bool has_times;         /* the last commit has some */
	bool is_member;         /* of a cluster, which may record removals for it */
	bool is_index_stale;    /* it lacked DISK_CURRENT_INDEX_MODE at the start, and the load has not ended */
	bool is_index_marked;   /* as stale, by the last commit */
	bool is_closing;

	struct job_pool pool;
	bool has_tmpfile;            /* without O_TMPFILE, new blobs need room in memory */
	mode_t file_mode;            /* of the files that clients get */
	struct weft_list open_files; /* disk files with a descriptor */
	struct weft_timer idle_timer;
	struct weft_list loads, unverified, damaged;
	uint64_t retried_at; /* on the holder's logical clock: loads that failed before then are tried again */
	unsigned int fetch_count, chunk_read_count; /* that use buffers */
	/* disk_space.c */
	struct weft_list unsaved; /* disk files that file_bytes does not cover, oldest first */
	uint64_t unsaved_bytes, capacity_bytes;
	unsigned int closing_count;   /* files whose space is about to be free */
	uint64_t freed_at;            /* the last change that lets a commit delete an unpinned file */
	struct cache_task write_task; /* makes room for the next write */
};

static inline char *disk_blob_name(const struct weft_blob_id *id, char name[DISK_NAME_BYTES])
{
	weft_blob_id_format(id, name);
	memcpy(name + WEFT_BLOB_ID_TEXT_BYTES - 1, DISK_SUFFIX, sizeof DISK_SUFFIX);
	return name;
}

static inline char *disk_unpinned_name(const struct weft_blob_id *id, char name[DISK_NAME_BYTES])
{
	_Static_assert(sizeof DISK_UNPINNED_SUFFIX == sizeof DISK_SUFFIX, "both names have one length");
	weft_blob_id_format(id, name);
	memcpy(name + WEFT_BLOB_ID_TEXT_BYTES - 1, DISK_UNPINNED_SUFFIX, sizeof DISK_UNPINNED_SUFFIX);
	return name;
}

/* Whether the index lists the blob if it is pinned. */
static inline bool disk_lists(const struct cache_blob *blob)
{
	return blob->disk_state == BLOB_WRITTEN || blob->integrity == BLOB_REPAIRED;
}

/* disk.c */
void weft__disk_set_state(struct cache_blob *blob, enum cache_disk_state state);
/* Starts the next write or commit in a later turn. */
void weft__disk_schedule(struct cache_disk *disk);
void weft__disk_retry_writes(struct cache_disk *disk);
void weft__disk_retry_later(struct cache_disk *disk);
/* Raises a problem with the last error, and tries again later. */
void weft__disk_report_failure(struct cache_disk *disk);

/* disk_load.c */
/* Reads the index, and starts to restore its pins. In a cluster, that waits for weft__holder_removals_known. */
int weft__disk_load_start(struct cache_disk *disk);
/* After the disk's thread has ended. */
void weft__disk_load_stop(struct cache_disk *disk);
/* After all background threads have ended. */
void weft__disk_load_close(struct cache_disk *disk);
/* Reads the index, so it is only for error paths. True if that fails. */
bool weft__disk_index_may_list(const struct cache_disk *disk, const struct weft_blob_id *id);

/* disk_write.c and disk_commit.c. If these return true, the caller runs the job. */
bool weft__disk_write_prepare(struct cache_disk *disk);
bool weft__disk_commit_prepare(struct cache_disk *disk);
/* The owner's line in the index, without its pins. */
struct disk_entry weft__disk_entry_of(const struct cache_blob *blob, const struct cache_owner *owner);
/* Replaces any file of that name. Gives a descriptor, or -1 with errno. On the disk's thread. */
int weft__disk_create(const struct cache_disk *disk, const char *name, uint64_t size_bytes);

/* disk_io.c, in a pool. -WEFT_EPROTO stands for a missing or damaged file. */
int weft__disk_damaged(void);
/* Gives a descriptor of a blob's file under either name, or an error. */
int weft__disk_open_blob(const struct cache_disk *disk, const struct weft_blob_id *id);
int weft__disk_pread(int fd, void *data, size_t len_bytes, uint64_t offset);
/* Leaves little unwritten in the page cache, because a sync of Raft's log would wait for that. */
int weft__disk_pwrite(int fd, const void *data, size_t len_bytes, uint64_t offset);
/* If a blob of size_bytes that starts with this chunk is a manifest, gives a mapping of that size with a copy of the chunk. */
int weft__disk_copy_manifest(const uint8_t *chunk, uint64_t size_bytes, uint8_t **out);
/* Private memory that takes pages as it is written. For weft__cache_unmap. */
int weft__disk_map_buffer(uint64_t size_bytes, uint8_t **out);

/* One pass over a file that computes its digests. Its parts may run in parallel. */
struct disk_scan {
	int fd, move_fd; /* move_fd: where to move the content, or -1 */
	uint64_t size_bytes, part_bytes;
	uint8_t *memory;    /* where to load the content, or NULL */
	uint8_t **manifest; /* for weft__disk_copy_manifest, or NULL */
	struct cache_digest *digests;
};

int weft__disk_scan_part(const struct disk_scan *scan, uint64_t index);
/* After all parts. */
int weft__disk_scan_check(const struct disk_scan *scan, const struct weft_blob_id *id);

/* disk_buffers.c */
/* What blobs in memory leave of the budget while others are only on disk. */
uint64_t weft__disk_buffer_reserve(const struct weft_cache_holder *holder);
/* The part_bytes of a scan without memory. */
uint64_t weft__disk_part_bytes(const struct weft_cache_holder *holder);
/* How many chunks each of the current fetches into disk files may have in buffers. */
unsigned int weft__disk_fetch_window(const struct weft_cache_holder *holder);

/* disk_file.c */
/* Gives a reference: to a saved blob's closed file, or else to a reservation, for which the caller has made room. */
int weft__disk_file_create(struct weft_cache_holder *holder, struct cache_user *user, uint64_t size_bytes,
			   bool is_saved, struct cache_file **out);
/* What weft__file_allocate_step, weft__file_seal_step and weft__file_hash_step do for a disk file. */
int weft__disk_file_allocate(struct cache_file *file);
int weft__disk_file_seal(struct cache_file *file);
int weft__disk_file_hash(struct cache_file *file);
/* Takes the descriptor of a closed file. */
void weft__disk_file_set_open(struct cache_file *file, int fd);
/* Whether a client can be given its descriptor: it is open, and unchanged since it was verified. */
bool weft__disk_file_is_ready(const struct cache_file *file);
/* Restarts its idle time. */
void weft__disk_file_touch(struct cache_file *file);
void weft__disk_files_close_idle(struct cache_disk *disk, uint64_t idle_ns);
weft_timer_fn weft__disk_files_on_timer;
/* Its blob has gone, or has moved to another file. */
void weft__disk_file_left(struct cache_file *file);
bool weft__blob_can_unload(const struct cache_blob *blob);
/* Frees the memory of such a blob. -WEFT_ENOMEM. */
int weft__blob_unload(struct cache_blob *blob);

/* disk_space.c */
/* Sets what a disk file takes beside the blobs of the index. */
void weft__disk_charge(struct cache_file *file, uint64_t size_bytes);
/* The most that one user may pin. */
uint64_t weft__pin_quota(const struct weft_cache_holder *holder);
/* Evicts unpinned disk files. user is NULL for saving a pinned blob. Results as for weft__make_room. */
int weft__disk_make_room(struct cache_disk *disk, const struct cache_task *task, const struct cache_user *user,
			 uint64_t size_bytes);

/* disk_read.c */
enum load_mode {
	LOAD_VERIFY,
	LOAD_PREFETCH,    /* into memory if that evicts nothing */
	LOAD_FOR_CLIENT,  /* into memory if possible; else it opens the file */
	LOAD_INTO_MEMORY, /* or it sets no_memory_at */
};

/* Starts to read a blob's file, unless that is running: -WEFT_EAGAIN until a wake-up. Or the error of a load that ended after `since`. */
int weft__blob_load(struct cache_blob *blob, enum load_mode mode, uint64_t since);
uint64_t weft__blob_loaded_bytes(const struct cache_blob *blob);
/* Verifies the next unverified blob, unless a load is running. */
void weft__disk_scrub(struct cache_disk *disk);
/* After the disk's pool has ended. */
void weft__disk_loads_stop(struct cache_disk *disk);

/* disk_damage.c */
void weft__blob_set_integrity(struct cache_blob *blob, enum cache_integrity integrity);
/* Its file has failed with status and the last error. The blob may be removed. */
void weft__blob_report_damage(struct cache_blob *blob, int status);
/* Gives a damaged blob its content again. */
void weft__blob_repair(struct cache_blob *blob, struct cache_file *file, uint64_t offset, uint64_t size_bytes);

/* disk_watch.c */
void weft__disk_watch_start(struct cache_disk *disk);
void weft__disk_watch_stop(struct cache_disk *disk);
/* Without inotify, looks for a saved blob's file. If that is lost, the blob is saved again or counts as damaged. */
void weft__blob_check_unwatched(struct cache_blob *blob);
/* Without inotify, looks for restored files of damaged blobs, and keeps the retry timer running for that. */
void weft__disk_poll_damaged(struct cache_disk *disk);

/* lost_pins.c */
/* Logs a dropped plain pin, and raises the problem. During the load, that is left to one weft__lost_pins_publish. */
void weft__lost_pins_add(struct cache_disk *disk, const struct disk_entry *entry);
/* Writes the lines that the index keeps, at most two for each pin, and returns their number. */
size_t weft__lost_pins_list(const struct cache_disk *disk, struct disk_entry *entries);
void weft__lost_pins_publish(const struct cache_disk *disk);
/* Returns whether any matched. disk may be NULL. A NULL id and CACHE_ANY_UID match all. */
bool weft__lost_pins_remove(struct cache_disk *disk, const struct weft_blob_id *id, uint32_t uid);

#endif
