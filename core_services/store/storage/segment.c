/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Making and closing the files of the log.
 */
#include "storage/segment.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#define ZEROS_BYTES ((size_t)512 << 10) /* at a time: a commit may have to queue behind them */

static int write_zeros(struct segment *segment)
{
	void *zeros = mmap(NULL, ZEROS_BYTES, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	int rc = 0;

	if (zeros == MAP_FAILED)
		return weft__storage_no_memory();
	while (rc == 0 && segment->zeros_bytes < segment->goal_bytes) {
		size_t len_bytes = MIN(ZEROS_BYTES, segment->goal_bytes - segment->zeros_bytes);

		rc = weft__file_write(&segment->file, zeros, len_bytes, segment->zeros_bytes);
		segment->zeros_bytes += len_bytes;
	}
	munmap(zeros, ZEROS_BYTES);
	return rc;
}

/* Others, such as FUSE, may take a write that must not wait, and wait all the same. */
static bool honours_nowait(int fd)
{
	struct statfs system;

	return fstatfs(fd, &system) == 0 && (system.f_type == EXT4_SUPER_MAGIC || system.f_type == XFS_SUPER_MAGIC);
}

static int allocate(struct segment *segment)
{
	struct file *file = &segment->file;
	struct stat status;

	segment->inode = fstat(file->fd, &status) == 0 ? status.st_ino : 0;
	/* Quicker where it can be had; nothing rests on it. */
	segment->asynchronous = fcntl(file->fd, F_SETFL, O_DIRECT) == 0 && segment->zeroed && honours_nowait(file->fd);
	if (fallocate(file->fd, 0, 0, (off_t)segment->size_bytes) < 0 && errno != EOPNOTSUPP)
		return weft__file_failed(file, "allocated", errno);
	return 0;
}

static int make(struct pool_job *job)
{
	struct segment *segment = WEFT_CONTAINER_OF(job, struct segment, job);
	struct file *file = &segment->file;
	int rc = 0;

	if (file->fd < 0) {
		rc = weft__file_open(file, O_WRONLY | O_CREAT | O_EXCL);
		if (rc < 0)
			return rc;
		rc = allocate(segment);
	}
	if (rc == 0 && segment->zeroed)
		rc = write_zeros(segment);
	if (rc == 0 && segment->goal_bytes == segment->size_bytes)
		rc = weft__file_sync(file) ?: weft__directory_sync(file->dir);
	if (rc < 0)
		weft__file_remove(file);
	segment->free_bytes = weft__directory_free_bytes(file->dir);
	return rc;
}

static void made(struct pool_job *job, int rc)
{
	struct segment *segment = WEFT_CONTAINER_OF(job, struct segment, job);

	segment->rc = rc;
	snprintf(segment->why, sizeof segment->why, "%s", rc < 0 ? weft_last_error() : "");
	segment->stage = rc < 0 || segment->goal_bytes == segment->size_bytes ? SEGMENT_SETTLED : SEGMENT_UNFILLED;
}

void weft__segment_fill(struct segment *segment, struct job_pool *jobs, uint64_t len_bytes)
{
	segment->goal_bytes = MIN(segment->goal_bytes + len_bytes, segment->size_bytes);
	segment->stage = SEGMENT_BUSY;
	weft__job_pool_add(jobs, &segment->job, make, made);
}

struct segment *weft__segment_make(struct directory *dir, struct job_pool *jobs, uint64_t size_bytes, bool zeroed)
{
	struct segment *segment = calloc(1, sizeof *segment);

	if (!segment)
		return NULL;
	segment->number = dir->next_number++;
	segment->file = weft__file(dir, FILE_SEGMENT, segment->number);
	segment->size_bytes = size_bytes;
	segment->free_bytes = UINT64_MAX;
	segment->zeroed = zeroed;
	weft__segment_fill(segment, jobs, zeroed ? SEGMENT_PIECE_BYTES : size_bytes);
	return segment;
}

static int retire(struct pool_job *job)
{
	struct segment *segment = WEFT_CONTAINER_OF(job, struct segment, job);

	if (segment->used_bytes)
		weft__file_close(&segment->file);
	else if (segment->file.fd >= 0)
		weft__file_remove(&segment->file);
	return 0;
}

static void retired(struct pool_job *job, int rc)
{
	(void)rc;
	free(WEFT_CONTAINER_OF(job, struct segment, job));
}

void weft__segment_retire(struct segment **segment, struct job_pool *jobs)
{
	if (*segment)
		weft__job_pool_add(jobs, &(*segment)->job, retire, retired);
	*segment = NULL;
}
