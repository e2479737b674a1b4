/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads single chunks of disk files for other hosts, so that no worker waits for the disk.
 */
#include "holder/disk.h"

#include <unistd.h>

struct chunk_read {
	struct pool_job job;
	struct cache_disk *disk;
	struct cache_file *source;
	int fd; /* the source's, or -1 if that is closed */
	uint64_t index;
	struct cache_ref result; /* its file is only a mapping, so that a send can retain it */
	int status;              /* -WEFT_EAGAIN while the job runs */
	bool is_closed;
};

static int read_step(struct pool_job *job)
{
	struct chunk_read *chunk = WEFT_CONTAINER_OF(job, struct chunk_read, job);
	struct cache_file *buffer = chunk->result.file;
	int fd = chunk->fd >= 0 ? chunk->fd : weft__disk_open_blob(chunk->disk, &chunk->result.id), rc;
	struct cache_digest digest;

	if (fd < 0)
		return fd;
	rc = weft__disk_map_buffer(buffer->mapped_bytes, &buffer->data);
	if (rc == 0)
		rc = weft__disk_pread(fd, buffer->data, buffer->mapped_bytes, chunk->index * WEFT_BLOB_CHUNK_BYTES);
	if (rc == 0)
		rc = weft__cache_digest(buffer->data, buffer->mapped_bytes, &digest);
	if (rc == 0 && memcmp(&digest, chunk->result.digests, sizeof digest) != 0)
		rc = weft__disk_damaged();
	if (chunk->fd < 0)
		close(fd);
	return rc;
}

static void on_read(struct pool_job *job, int status)
{
	struct chunk_read *chunk = WEFT_CONTAINER_OF(job, struct chunk_read, job);
	struct weft_cache_holder *holder = chunk->source->holder;
	struct cache_blob *blob = weft__blob_find(holder, &chunk->result.id);

	if ((status == -WEFT_EPROTO || status == -WEFT_EIO) && blob && blob->file == chunk->source && !blob->load &&
	    blob->integrity != BLOB_DAMAGED)
		weft__blob_report_damage(blob, status);
	chunk->status = status < 0 ? -WEFT_EIO : 0;
	chunk->result.data = chunk->result.file->data;
	weft__file_unref(chunk->source);
	if (holder->remote)
		holder->remote->resume(holder->remote_user);
	if (chunk->is_closed)
		weft__chunk_read_close(chunk);
}

int weft__chunk_read_start(const struct cache_ref *blob, uint64_t index, struct chunk_read **out)
{
	struct chunk_read *chunk = malloc(sizeof *chunk);
	struct cache_file *buffer = calloc(1, sizeof *buffer);

	if (!chunk || !buffer) {
		free(chunk);
		free(buffer);
		return weft__holder_no_memory();
	}
	buffer->mapped_bytes = cache_chunk_bytes(blob->size_bytes, index);
	*chunk = (struct chunk_read){.disk = blob->file->holder->disk,
				     .source = blob->file,
				     .fd = blob->file->fd,
				     .index = index,
				     .result = {.id = blob->id, .digests = &blob->digests[index], .file = buffer},
				     .status = -WEFT_EAGAIN};
	blob->file->refs++;
	chunk->disk->chunk_read_count++;
	weft__job_pool_add(weft__file_pool(blob->file), &chunk->job, read_step, on_read);
	*out = chunk;
	return 0;
}

int weft__chunk_read_result(const struct chunk_read *chunk, const struct cache_ref **out)
{
	if (chunk->status == 0)
		*out = &chunk->result;
	return chunk->status;
}

void weft__chunk_read_close(struct chunk_read *chunk)
{
	chunk->is_closed = true;
	if (chunk->status == -WEFT_EAGAIN)
		return;
	chunk->disk->chunk_read_count--;
	weft__mapping_release(chunk->result.file);
	free(chunk);
}
