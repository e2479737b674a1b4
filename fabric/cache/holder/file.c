/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holder's memfds: creating, accounting, sealing, hashing and freeing them.
 */
#include "common/multi_hash.h"
#include "holder/disk.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include <weft/os.h>

#define MEMFD_EXEC 0x0010U /* Linux 6.3 */
#define SIZE_SEALS (F_SEAL_GROW | F_SEAL_SHRINK)

uint64_t weft__file_cost(uint64_t size_bytes)
{
	uint64_t page_bytes = (uint64_t)getpagesize();

	if (size_bytes > CACHE_BLOB_MAX_BYTES)
		return CACHE_BLOB_MAX_BYTES * 2; /* more than any budget, and safe to add to */
	return size_bytes ? (size_bytes + page_bytes - 1) & ~(page_bytes - 1) : page_bytes;
}

static void set_charge(struct cache_file *file, struct cache_user *user, uint64_t cost)
{
	struct weft_cache_stats *stats = &file->holder->stats;

	file->user->used_bytes -= file->charged_bytes;
	user->used_bytes += cost;
	stats->used_bytes += cost - file->charged_bytes;
	if (!file->in_use)
		stats->reserved_bytes += cost - file->charged_bytes;
	file->user = user;
	file->charged_bytes = cost;
}

void weft__file_charge(struct cache_file *file, struct cache_user *user, uint64_t size_bytes)
{
	file->size_bytes = size_bytes;
	file->user->unsaved_bytes -= file->unsaved_bytes;
	user->unsaved_bytes += file->unsaved_bytes;
	set_charge(file, user, file->is_on_disk ? 0 : weft__file_cost(size_bytes));
	if (file->is_on_disk && !file->in_use)
		weft__disk_charge(file, size_bytes);
}

void weft__file_use(struct cache_file *file)
{
	if (file->in_use)
		return;
	file->in_use = true;
	file->holder->stats.reserved_bytes -= file->charged_bytes;
	file->holder->stats.huge_bytes += file->huge_bytes;
}

struct cache_file *weft__file_new(struct weft_cache_holder *holder, struct cache_user *user)
{
	struct cache_file *file = malloc(sizeof *file);

	if (!file)
		return NULL;
	*file = (struct cache_file){.holder = holder,
				    .user = user,
				    .serial = ++holder->clock,
				    .refs = 1,
				    .fd = -1,
				    .write_fd = -1,
				    .staging_fd = -1,
				    .numa_node = WEFT_CACHE_NUMA_ANY,
				    .near_node = -1};
	weft_list_init(&file->blobs);
	weft_list_init(&file->regions);
	weft_list_init(&file->sparse_link);
	weft_list_init(&file->open_link);
	weft_list_init(&file->unsaved_link);
	return file;
}

int weft__file_adopt(struct weft_cache_holder *holder, struct cache_user *user, int fd, uint64_t size_bytes,
		     struct cache_file **out)
{
	struct cache_file *file = weft__file_new(holder, user);
	struct stat info = {0};
	char path[32];

	if (!file)
		return weft__holder_no_memory();
	snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
	/* Readers get a read-only descriptor. O_NONBLOCK, or a client's lease could block us. */
	file->fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (file->fd < 0) {
		free(file);
		return weft_set_error(errno == EMFILE ? WEFT_EMFILE : WEFT_EIO, "the holder cannot open %s: %m", path);
	}
	(void)fstat(file->fd, &info);
	file->inode = info.st_ino;
	weft__file_charge(file, user, size_bytes);
	holder->stats.files++;
	*out = file;
	return 0;
}

int weft__file_create(struct weft_cache_holder *holder, struct cache_user *user, uint64_t size_bytes,
		      struct cache_file **out)
{
	int fd = memfd_create("weft-cache", MFD_CLOEXEC | MFD_ALLOW_SEALING | MEMFD_EXEC), rc;

	if (fd < 0 && (errno == EINVAL || errno == EACCES)) /* an older kernel, or vm.memfd_noexec forbids it */
		fd = memfd_create("weft-cache", MFD_CLOEXEC | MFD_ALLOW_SEALING);
	if (fd < 0)
		return weft__cache_system_error("the holder cannot create a memfd");
	rc = weft__file_adopt(holder, user, fd, size_bytes, out);
	if (rc < 0)
		close(fd);
	else
		(*out)->write_fd = fd;
	return rc;
}

static int add_seals(struct cache_file *file, int seals)
{
	if (fcntl(file->write_fd, F_ADD_SEALS, seals | SIZE_SEALS | F_SEAL_SEAL) < 0)
		return errno == EBUSY
			       ? weft_set_error(WEFT_EBUSY, "cannot seal a blob that is still mapped for writing, "
							    "or that I/O is still writing to")
			       : weft__cache_system_error("cannot seal a blob");
	close(file->write_fd);
	file->write_fd = -1;
	return 0;
}

int weft__file_create_small(struct weft_cache_holder *holder, struct cache_user *user, uint64_t size_bytes,
			    struct cache_file **out)
{
	struct cache_file *file;
	int rc = weft__file_create(holder, user, size_bytes, &file);

	if (rc != 0)
		return rc;
	WEFT_ASSERT(size_bytes <= CACHE_SLAB_BYTES); /* one step, and no huge page */
	file->keep_writable = true;
	rc = weft__file_allocate_step(&file->job);
	if (rc == 0)
		rc = add_seals(file, F_SEAL_FUTURE_WRITE);
	if (rc != 0) {
		weft__file_unref(file);
		return rc;
	}
	weft__file_use(file);
	*out = file;
	return 0;
}

int weft__file_check(int fd, uint64_t *size_bytes, uint64_t *inode)
{
	int seals = fcntl(fd, F_GET_SEALS); /* first: on other kinds of file even fstat can block */
	struct statfs system;
	struct stat info;

	if (seals < 0 || ~seals & (F_SEAL_WRITE | SIZE_SEALS) || fstatfs(fd, &system) < 0 ||
	    system.f_type != TMPFS_MAGIC || fstat(fd, &info) < 0)
		return weft_set_error(WEFT_EINVAL,
				      "a blob must be a memfd that is sealed against writing and resizing");
	/* Reading a hole would allocate it here, and pages past the end would escape the budget. */
	if (info.st_blocks * 512 < info.st_size || info.st_blocks * 512 > info.st_size + (off_t)CACHE_HUGE_BYTES)
		return weft_set_error(WEFT_EINVAL, "a blob's file must have no holes and no pages past its end");
	*size_bytes = (uint64_t)info.st_size;
	*inode = info.st_ino;
	return 0;
}

static int seal(struct cache_file *file)
{
	uint64_t size_bytes = 0, inode;
	int rc = 0;

	weft__cache_unmap(file->writable, file->mapped_bytes);
	file->writable = NULL;
	if (ftruncate(file->write_fd, (off_t)file->size_bytes) < 0)
		rc = weft__cache_system_error("cannot set a blob's size");
	if (rc == 0)
		rc = add_seals(file, F_SEAL_WRITE);
	if (rc == 0)
		rc = weft__file_check(file->fd, &size_bytes, &inode);
	if (rc == 0 && size_bytes != file->size_bytes)
		rc = weft_set_error(WEFT_EINVAL, "the blob's file was resized while it was being sealed");
	if (file->huge_bytes > file->size_bytes)
		file->huge_bytes = file->size_bytes & ~(CACHE_HUGE_BYTES - 1);
	return rc;
}

int weft__file_seal_step(struct pool_job *job)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);

	return file->is_on_disk ? weft__disk_file_seal(file) : seal(file);
}

static int start_hashing(struct cache_file *file)
{
	int rc = file->write_fd >= 0 ? seal(file) : 0;

	if (rc < 0)
		return rc;
	file->digests = calloc(cache_chunk_count(file->size_bytes) + 1, sizeof *file->digests);
	if (!file->digests)
		return weft__holder_no_memory();
	file->mapped_bytes = file->size_bytes;
	return weft__cache_map(file->fd, file->mapped_bytes, PROT_READ, &file->data);
}

static int hash_part(struct pool_job *job, uint64_t first, uint64_t count)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);
	uint64_t offset = first * WEFT_BLOB_CHUNK_BYTES;

	weft__job_pool_move_to_page(file->data + offset);
	return weft__cache_digest_chunks(file->data + offset,
					 MIN(file->size_bytes - offset, count * WEFT_BLOB_CHUNK_BYTES),
					 &file->digests[first]);
}

static int hash_chunk(struct pool_job *job, uint64_t index)
{
	return hash_part(job, index, 1);
}

static int hash_pair(struct pool_job *job, uint64_t index)
{
	return hash_part(job, index * 2, 2);
}

static int hash_batch(struct pool_job *job, uint64_t index)
{
	return hash_part(job, index * CACHE_HASH_LANES, CACHE_HASH_LANES);
}

static int split_hashing(struct pool_job *job, uint64_t count)
{
	unsigned int lanes = weft__multi_hash_lanes();

	if (lanes == 2)
		return pool_job_split(job, hash_pair, howmany(count, 2));
	if (lanes == 1 || count < CACHE_HASH_LANES / 4)
		return pool_job_split(job, hash_chunk, count);
	return pool_job_split(job, hash_batch, howmany(count, CACHE_HASH_LANES));
}

int weft__file_hash_step(struct pool_job *job)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);

	if (file->is_on_disk)
		return weft__disk_file_hash(file);
	if (!file->digests)
		return start_hashing(file) ?: split_hashing(job, cache_chunk_count(file->size_bytes));
	/* Drops our page tables, so that the blob does not count as the holder's resident memory. */
	(void)madvise(file->data, file->mapped_bytes, MADV_DONTNEED);
	return weft__cache_id_of_digests(file->size_bytes, file->digests, &file->id);
}

static enum job_memory_use memory_use(const struct cache_file *file)
{
	if (!file->refs)
		return JOB_FREES_MEMORY;
	return file->write_fd >= 0 && file->allocated_bytes < file->size_bytes ? JOB_TAKES_MEMORY : JOB_KEEPS_MEMORY;
}

struct job_pool *weft__file_pool(const struct cache_file *file)
{
	return file->is_on_disk ? &file->holder->disk->pool : &file->holder->background;
}

void weft__file_submit(struct cache_file *file, int (*step)(struct pool_job *job),
		       void (*done)(struct pool_job *job, int status), void *user)
{
	file->job.step = step;
	file->job.done = done;
	file->job.memory_use = memory_use(file);
	file->job_user = user;
	weft__job_pool_submit(weft__file_pool(file), &file->job);
}

struct cache_file *weft__mapping_retain(const struct cache_ref *ref)
{
	atomic_fetch_add_explicit(&ref->file->mapping_holds, 1, memory_order_relaxed);
	return ref->file;
}

void weft__mapping_release(struct cache_file *file)
{
	/* The last reference counts as one more hold. acq_rel: the last one frees; pairs with the same line on other threads. */
	if (atomic_fetch_sub_explicit(&file->mapping_holds, 1, memory_order_acq_rel) > 0)
		return;
	weft__cache_unmap(file->data, file->mapped_bytes);
	free(file->digests);
	free(file);
}

static int close_step(struct pool_job *job)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);

	weft__regions_free(file);
	/* acquire: pairs with weft__mapping_release. */
	if (!atomic_load_explicit(&file->mapping_holds, memory_order_acquire)) {
		weft__cache_unmap(file->data, file->mapped_bytes);
		file->data = NULL;
	}
	weft__cache_unmap(file->writable, file->mapped_bytes);
	if (file->write_fd >= 0)
		close(file->write_fd);
	if (file->staging_fd >= 0)
		close(file->staging_fd);
	if (file->fd >= 0)
		close(file->fd);
	return 0;
}

static void closed(struct pool_job *job, int status)
{
	struct cache_file *file = WEFT_CONTAINER_OF(job, struct cache_file, job);

	if (status < 0) /* the step has not run */
		close_step(job);
	weft__mapping_release(file);
}

static void closed_on_disk(struct pool_job *job, int status)
{
	struct weft_cache_holder *holder = WEFT_CONTAINER_OF(job, struct cache_file, job)->holder;

	closed(job, status);
	holder->disk->closing_count--;
	weft__holder_wake(holder);
}

/* The last close of a deleted file frees its blocks, which takes long. */
static void close_on_disk(struct cache_file *file)
{
	struct cache_disk *disk = file->holder->disk;
	bool is_open = !weft_list_empty(&file->open_link);

	weft__disk_charge(file, 0);
	weft_list_remove(&file->open_link);
	file->holder->stats.files -= is_open;
	if (is_open && !disk->is_closing) {
		disk->closing_count++;
		weft__file_submit(file, close_step, closed_on_disk, NULL);
	} else {
		closed(&file->job, -WEFT_ECANCELED);
	}
}

void weft__file_unref(struct cache_file *file)
{
	struct weft_cache_holder *holder = file->holder;

	if (file->is_named)
		weft__disk_file_touch(file);
	if (--file->refs > 0)
		return;
	if (file->is_on_disk) {
		close_on_disk(file);
		return;
	}
	weft__slab_close(file);
	weft__regions_detach(file);
	weft_list_remove(&file->sparse_link);
	set_charge(file, file->user, 0);
	holder->stats.files--;
	holder->stats.huge_bytes -= file->in_use ? file->huge_bytes : 0;
	/* Freeing many pages takes long. */
	if (file->size_bytes > CACHE_SLAB_BYTES || file->allocated_bytes > CACHE_SLAB_BYTES)
		weft__file_submit(file, close_step, closed, NULL);
	else
		closed(&file->job, -WEFT_ECANCELED);
}
