/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collectives in which each block goes straight to its destination: linear gather and scatter, and pairwise all-to-all.
 */
#include "job/job_private.h"

#include <string.h>

/* Moves one block of a gather or a scatter, as its sender, its receiver or both. */
static int move_block(struct weft_job *job, enum job_collective kind, unsigned int from, const void *data,
		      unsigned int to, void *buffer, size_t len_bytes)
{
	struct job_transfer transfer = {.channel = JOB_COLLECTIVES,
					.signature = weft__job_signature(kind, 0, 0),
					.sending = from == job->rank,
					.to = to,
					.data = data,
					.len_bytes = len_bytes,
					.receiving = to == job->rank,
					.from = from,
					.buffer = buffer,
					.size_bytes = len_bytes};

	if (from != to)
		return weft__job_transfer(job, &transfer);
	if (buffer && data) /* either may be NULL for an empty block */
		memmove(buffer, data, len_bytes);
	return 0;
}

static int enter(struct weft_job *job, unsigned int root, const void *data, const void *all, size_t len_bytes)
{
	int rc = weft__job_check_rank(job, root);

	return rc < 0 ? rc : weft__job_enter_with(job, data, root == job->rank ? all : data, job->size, len_bytes);
}

int weft_job_gather(struct weft_job *job, unsigned int root, const void *data, size_t len_bytes, void *all)
{
	int rc = enter(job, root, data, all, len_bytes);

	if (rc < 0)
		return rc;
	if (root != job->rank)
		return weft__job_leave(job, move_block(job, JOB_GATHER, job->rank, data, root, NULL, len_bytes));
	for (unsigned int rank = 0; rc == 0 && rank < job->size; rank++)
		rc = move_block(job, JOB_GATHER, rank, data, root, len_bytes ? (char *)all + rank * len_bytes : all,
				len_bytes);
	return weft__job_leave(job, rc);
}

int weft_job_scatter(struct weft_job *job, unsigned int root, const void *all, size_t len_bytes, void *data)
{
	int rc = enter(job, root, data, all, len_bytes);

	if (rc < 0)
		return rc;
	if (root != job->rank)
		return weft__job_leave(job, move_block(job, JOB_SCATTER, root, NULL, job->rank, data, len_bytes));
	for (unsigned int rank = 0; rc == 0 && rank < job->size; rank++)
		rc = move_block(job, JOB_SCATTER, root, len_bytes ? (const char *)all + rank * len_bytes : all, rank,
				data, len_bytes);
	return weft__job_leave(job, rc);
}

static bool has_blocks(const struct weft_job *job, const struct iovec *blocks)
{
	for (unsigned int rank = 0; blocks && rank < job->size; rank++)
		if (blocks[rank].iov_len && !blocks[rank].iov_base)
			return false;
	return blocks;
}

int weft_job_alltoall(struct weft_job *job, const struct iovec *data, const struct iovec *buffers)
{
	unsigned int rank = job->rank;
	int rc;

	if (!has_blocks(job, data) || !has_blocks(job, buffers) || data[rank].iov_len != buffers[rank].iov_len)
		return weft_set_error(WEFT_EINVAL,
				      "all-to-all: a buffer is NULL, or the rank's own blocks differ in length");
	rc = weft__job_enter(job);
	if (rc < 0)
		return rc;
	if (data[rank].iov_len)
		memmove(buffers[rank].iov_base, data[rank].iov_base, data[rank].iov_len);
	for (unsigned int distance = 1; rc == 0 && distance < job->size; distance++) {
		unsigned int to = (rank + distance) % job->size, from = (rank + job->size - distance) % job->size;
		struct job_transfer transfer = {.channel = JOB_COLLECTIVES,
						.signature = weft__job_signature(JOB_ALLTOALL, 0, 0),
						.sending = true,
						.to = to,
						.data = data[to].iov_base,
						.len_bytes = data[to].iov_len,
						.receiving = true,
						.from = from,
						.buffer = buffers[from].iov_base,
						.size_bytes = buffers[from].iov_len};

		rc = weft__job_transfer(job, &transfer);
	}
	return weft__job_leave(job, rc);
}
