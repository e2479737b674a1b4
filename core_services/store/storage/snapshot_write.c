/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writing a snapshot: block by block into a draft, which gets its head, is synced and is renamed. The first error ends it.
 */
#include "storage/snapshot.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/log.h>

/* No more are dirty at a time, so a sync of the log never has much of a snapshot before it. */
#define DIRTY_BLOCKS 4

static void make_head(const struct snapshot *snapshot, struct snapshot_head *head)
{
	size_t len_bytes = weft__raft_membership_encode(&snapshot->meta.membership, head->membership);

	head->salt = snapshot->file.dir->salt;
	head->number = snapshot->number;
	head->index = snapshot->meta.index;
	head->term = snapshot->meta.term;
	head->len_bytes = snapshot->meta.len_bytes;
	weft__stamp_set(head, SNAPSHOT_MAGIC, offsetof(struct snapshot_head, membership) + len_bytes);
}

int weft__snapshot_begin(struct directory *dir, struct job_pool *jobs, const struct raft_snapshot *meta,
			 struct snapshot **out)
{
	struct snapshot *snapshot = calloc(1, sizeof *snapshot);
	struct snapshot_head head;

	if (!snapshot)
		return weft__storage_no_memory();
	snapshot->meta = *meta;
	snapshot->meta.len_bytes = 0;
	snapshot->jobs = jobs;
	snapshot->number = dir ? dir->next_number++ : 0;
	snapshot->file = weft__file(dir, FILE_DRAFT, snapshot->number);
	if (dir) {
		make_head(snapshot, &head);
		snapshot->head_bytes = head.stamp.head_bytes;
	}
	*out = snapshot;
	return 0;
}

static int write_draft(struct snapshot *snapshot, const void *data, size_t len_bytes, uint64_t offset_bytes)
{
	int rc = snapshot->job_error;

	if (atomic_load_explicit(&snapshot->abandoned, memory_order_relaxed))
		return -WEFT_ECANCELED;
	if (rc == 0 && snapshot->file.fd < 0)
		rc = weft__file_open(&snapshot->file, O_RDWR | O_CREAT | O_EXCL);
	return rc < 0 ? rc : weft__file_write(&snapshot->file, data, len_bytes, offset_bytes);
}

/* What has failed gives its room back at once: the log may need it. */
static int end_job(struct snapshot *snapshot, int rc)
{
	if (rc < 0 && snapshot->file.fd >= 0)
		weft__file_remove(&snapshot->file);
	snapshot->job_error = rc;
	return rc;
}

static void note_error(struct snapshot *snapshot, int rc)
{
	if (rc == 0 || rc == -WEFT_ECANCELED || snapshot->error)
		return;
	snapshot->error = rc;
	weft_log(WEFT_LOG_WARN, "storage", "a snapshot is abandoned: %s", weft_last_error());
}

static int write_block(struct pool_job *job)
{
	const unsigned int and_wait = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
	struct snapshot_block *block = WEFT_CONTAINER_OF(job, struct snapshot_block, job);
	struct snapshot *snapshot = block->snapshot;
	int rc;

	block->crc = weft__snapshot_crc(snapshot->number, block->position, block->data, block->len_bytes);
	rc = write_draft(snapshot, (char *)block + offsetof(struct snapshot_block, crc),
			 sizeof block->crc + block->len_bytes, weft__snapshot_offset(snapshot, block->position));
	/* An error that this reports is not reported again by the sync at the end. */
	if (rc == 0 && (block->position + 1) % DIRTY_BLOCKS == 0 &&
	    sync_file_range(snapshot->file.fd, 0, 0, snapshot->is_offline ? SYNC_FILE_RANGE_WRITE : and_wait) < 0 &&
	    errno != ENOSYS)
		rc = weft__file_failed(&snapshot->file, "written", errno);
	return end_job(snapshot, rc);
}

static void block_written(struct pool_job *job, int rc)
{
	struct snapshot_block *block = WEFT_CONTAINER_OF(job, struct snapshot_block, job);

	note_error(block->snapshot, rc);
	if (rc == 0)
		block->snapshot->stored_bytes += block->len_bytes;
	free(block);
}

static void keep_in_memory(struct snapshot *snapshot, struct snapshot_block *block)
{
	struct snapshot_block **blocks = realloc(snapshot->blocks, (snapshot->count + 1) * sizeof(void *));

	if (!blocks) {
		note_error(snapshot, weft__storage_no_memory());
		free(block);
		return;
	}
	blocks[snapshot->count++] = block;
	snapshot->blocks = blocks;
	snapshot->stored_bytes += block->len_bytes;
}

static void store_filling(struct snapshot *snapshot)
{
	if (snapshot->jobs)
		weft__job_pool_add(snapshot->jobs, &snapshot->filling->job, write_block, block_written);
	else
		keep_in_memory(snapshot, snapshot->filling);
	snapshot->filling = NULL;
}

int weft__snapshot_append(struct snapshot *snapshot, const void *data, size_t len_bytes)
{
	for (size_t done = 0, part; done < len_bytes && !snapshot->error; done += part) {
		struct snapshot_block *block = snapshot->filling ?: malloc(sizeof *block);
		size_t within = snapshot->meta.len_bytes % SNAPSHOT_BLOCK_BYTES;

		if (!block) {
			note_error(snapshot, weft__storage_no_memory());
			break;
		}
		part = MIN(len_bytes - done, SNAPSHOT_BLOCK_BYTES - within);
		memcpy(block->data + within, (const char *)data + done, part);
		block->snapshot = snapshot;
		block->position = snapshot->meta.len_bytes / SNAPSHOT_BLOCK_BYTES;
		block->len_bytes = (uint32_t)(within + part);
		snapshot->filling = block;
		snapshot->meta.len_bytes += part;
		if (block->len_bytes == SNAPSHOT_BLOCK_BYTES)
			store_filling(snapshot);
	}
	return snapshot->error;
}

static int publish(struct pool_job *job)
{
	struct snapshot *snapshot = WEFT_CONTAINER_OF(job, struct snapshot, finish);
	struct file final = weft__file(snapshot->file.dir, FILE_SNAPSHOT, snapshot->number);
	struct snapshot_head head;
	int rc;

	make_head(snapshot, &head);
	rc = write_draft(snapshot, &head, snapshot->head_bytes, 0);
	return end_job(snapshot, rc < 0 ? rc : weft__file_publish(&snapshot->file, final.name));
}

static void published(struct pool_job *job, int rc)
{
	struct snapshot *snapshot = WEFT_CONTAINER_OF(job, struct snapshot, finish);

	note_error(snapshot, rc);
	snapshot->durable = rc == 0;
}

void weft__snapshot_finish(struct snapshot *snapshot)
{
	if (snapshot->finished || snapshot->error)
		return;
	snapshot->finished = true;
	if (snapshot->filling)
		store_filling(snapshot);
	if (snapshot->jobs)
		weft__job_pool_add(snapshot->jobs, &snapshot->finish, publish, published);
	else
		snapshot->durable = !snapshot->error;
}

static int release(struct pool_job *job)
{
	struct snapshot *snapshot = WEFT_CONTAINER_OF(job, struct snapshot, release);

	if (atomic_load_explicit(&snapshot->abandoned, memory_order_relaxed))
		weft__file_remove(&snapshot->file);
	weft__file_close(&snapshot->file);
	return 0;
}

static void released(struct pool_job *job, int rc)
{
	(void)rc;
	weft__snapshot_free(WEFT_CONTAINER_OF(job, struct snapshot, release));
}

void weft__snapshot_release(struct snapshot *snapshot, struct job_pool *jobs, bool abandoned)
{
	atomic_store_explicit(&snapshot->abandoned, abandoned, memory_order_relaxed);
	weft__job_pool_add(jobs, &snapshot->release, release, released);
}
