/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Disk files: the files of blobs that are not in memory. A new one has no name until a pin saves it, so a crash leaves nothing behind.
 *
 * A file on disk cannot be sealed. So a client writes to a staging file, and the holder moves the content to the blob's file while it
 * hashes it.
 */
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/os.h>
#include <weft_internal/disk_reserve.h>

#define IDLE_NS UINT64_C(10000000000) /* after which a file is closed, and the next get verifies it again */

/* ---- in the disk's pool ---- */

static int create_unnamed(struct cache_file *file)
{
	file->write_fd = openat(file->holder->disk->fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, S_IRUSR | S_IWUSR);
	if (file->write_fd < 0)
		return weft_set_error(WEFT_ENOSPC,
				      "the cache has no room in memory, and cannot create a file in %.300s: %m",
				      file->holder->disk->path);
	return 0;
}

static int open_reader(struct cache_file *file)
{
	char path[32];

	snprintf(path, sizeof path, "/proc/self/fd/%d", file->write_fd);
	file->fd = open(path, O_RDONLY | O_CLOEXEC);
	return file->fd < 0 ? weft__cache_system_error("cannot open a blob's file") : 0;
}

/* Blocks are allocated in advance, or a full disk would kill the writer with SIGBUS. */
int weft__disk_file_allocate(struct cache_file *file)
{
	uint64_t more_bytes = file->size_bytes - file->allocated_bytes;
	int rc = file->write_fd < 0 ? create_unnamed(file) : 0, error = 0;

	if (rc < 0)
		return rc;
	if (!weft_file_size_allowed(file->size_bytes))
		error = EFBIG;
	else if (!disk_reserve_allows(file->write_fd, more_bytes, DISK_WRITER_CACHE))
		error = ENOSPC;
	else if (more_bytes)
		error = posix_fallocate(file->write_fd, (off_t)file->allocated_bytes, (off_t)more_bytes);
	errno = error;
	if (error || !disk_reserve_allows(file->write_fd, 0, DISK_WRITER_CACHE)) /* others allocate at the same time */
		return weft_set_error(WEFT_ENOSPC,
				      "no room for %" PRIu64 " bytes in the cache's memory or directory: %m",
				      file->size_bytes);
	file->allocated_bytes = file->mapped_bytes = file->size_bytes;
	return file->keep_writable ? open_reader(file) ?: weft__disk_map_buffer(file->mapped_bytes, &file->writable)
				   : 0;
}

int weft__disk_file_seal(struct cache_file *file)
{
	struct stat info;

	weft__cache_unmap(file->writable, file->mapped_bytes);
	file->writable = NULL;
	if (fchmod(file->write_fd, file->holder->disk->file_mode) < 0 || fstat(file->write_fd, &info) < 0)
		return weft__cache_system_error("cannot finish a blob's file");
	file->modified = info.st_mtim;
	close(file->write_fd);
	file->write_fd = -1;
	return 0;
}

static int move_part(struct pool_job *job, uint64_t index)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	const struct disk_scan scan = {.fd = file->staging_fd,
				       .move_fd = file->write_fd,
				       .size_bytes = file->size_bytes,
				       .part_bytes = weft__disk_part_bytes(file->holder),
				       .manifest = &file->data,
				       .digests = file->digests};
	int rc = weft__disk_scan_part(&scan, index);

	atomic_fetch_add_explicit(&file->moved_bytes, scan.part_bytes, memory_order_relaxed);
	return rc == -WEFT_EPROTO ? weft_set_error(WEFT_EINVAL, "the blob's file was resized while it was being sealed")
				  : rc;
}

int weft__disk_file_hash(struct cache_file *file)
{
	if (file->digests) {
		close(file->staging_fd);
		file->staging_fd = -1;
		return weft__disk_file_seal(file)
			       ?: weft__cache_id_of_digests(file->size_bytes, file->digests, &file->id);
	}
	file->digests = calloc(cache_chunk_count(file->size_bytes) + 1, sizeof *file->digests);
	if (!file->digests)
		return weft__holder_no_memory();
	file->mapped_bytes = file->size_bytes;
	file->staging_fd = file->write_fd;
	return create_unnamed(file) ?: open_reader(file)
		       ?: pool_job_split(&file->job, move_part, howmany(file->size_bytes, weft__disk_part_bytes(file->holder)));
}

/* ---- on the worker ---- */

void weft__disk_file_set_open(struct cache_file *file, int fd)
{
	WEFT_ASSERT(weft_list_empty(&file->open_link));
	file->fd = fd;
	file->holder->stats.files++;
	weft_list_push_back(&file->holder->disk->open_files, &file->open_link);
}

int weft__disk_file_create(struct weft_cache_holder *holder, struct cache_user *user, uint64_t size_bytes,
			   bool is_saved, struct cache_file **out)
{
	struct cache_file *file = weft__file_new(holder, user);

	if (!file)
		return weft__holder_no_memory();
	file->is_on_disk = true;
	file->is_named = is_saved;
	file->size_bytes = file->mapped_bytes = size_bytes;
	if (!is_saved) {
		weft__disk_file_set_open(file, -1);
		weft__disk_charge(file, size_bytes);
	}
	*out = file;
	return 0;
}

bool weft__disk_file_is_ready(const struct cache_file *file)
{
	struct stat info;

	return file->fd >= 0 && fstat(file->fd, &info) == 0 && (uint64_t)info.st_size == file->size_bytes &&
	       info.st_mtim.tv_sec == file->modified.tv_sec && info.st_mtim.tv_nsec == file->modified.tv_nsec;
}

static void set_idle_timer(struct cache_disk *disk)
{
	struct weft_worker *worker = disk->holder->worker;

	if (!disk->is_closing && !weft_timer_is_set(&disk->idle_timer))
		weft_timer_set(worker, &disk->idle_timer, weft_worker_now(worker) + IDLE_NS);
}

void weft__disk_file_touch(struct cache_file *file)
{
	file->used_ns = weft_worker_now(file->holder->worker);
	if (file->is_named && file->fd >= 0)
		set_idle_timer(file->holder->disk);
}

void weft__disk_files_close_idle(struct cache_disk *disk, uint64_t idle_ns)
{
	WEFT_LIST_FOR_EACH(at, &disk->open_files) {
		struct cache_file *file = WEFT_CONTAINER_OF(at, struct cache_file, open_link);

		if (!file->is_named || file->refs > file->blob_count)
			continue;
		if (weft_worker_now(disk->holder->worker) < file->used_ns + idle_ns) {
			set_idle_timer(disk);
			continue;
		}
		close(file->fd);
		file->fd = -1;
		disk->holder->stats.files--;
		weft_list_remove(at);
	}
}

void weft__disk_files_on_timer(struct weft_timer *timer, void *user)
{
	(void)timer;
	weft__disk_files_close_idle(user, IDLE_NS);
}

void weft__disk_file_left(struct cache_file *file)
{
	struct cache_disk *disk = file->holder->disk;

	file->holder->disk_only_bytes -= file->size_bytes;
	if (file->is_named && file->unsaved_bytes) {
		disk->freed_at = ++disk->change_count;
		weft__disk_schedule(disk);
	}
}

bool weft__blob_can_unload(const struct cache_blob *blob)
{
	return blob->pins && blob->disk_state == BLOB_WRITTEN && blob->integrity == BLOB_INTACT &&
	       !blob->resident_pins && !blob->file->is_on_disk;
}

int weft__blob_unload(struct cache_blob *blob)
{
	const struct cache_file *memory = blob->file;
	uint64_t count = cache_chunk_count(blob->size_bytes);
	struct cache_file *file = NULL;
	int rc = weft__disk_file_create(memory->holder, memory->user, blob->size_bytes, true, &file);

	if (!file)
		return rc;
	file->numa_node = memory->numa_node;
	file->digests = calloc(count + 1, sizeof *file->digests);
	if (file->digests) {
		memcpy(file->digests, memory->digests ?: &blob->digest, count * sizeof *file->digests);
		rc = weft__disk_copy_manifest(memory->data + blob->offset, blob->size_bytes, &file->data);
	} else {
		rc = weft__holder_no_memory();
	}
	if (rc == 0) {
		weft__slab_unshare(blob->file);
		weft__blob_move(blob, file, 0);
	}
	weft__file_unref(file);
	return rc;
}
