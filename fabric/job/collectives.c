/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collectives over the links of tree.h. All but broadcast go up the tree, through the hypercube and down again. Two ranks
 * exchange their messages in the order of their calls, so these need no sequence number.
 */
#include "job/job_private.h"

#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>

enum kind { BARRIER = 1, FINAL_BARRIER, BROADCAST, ALLGATHER, ALLREDUCE };

struct collective {
	struct weft_job *job;
	uint64_t signature;
};

static struct collective call_of(struct weft_job *job, enum kind kind, uint64_t argument, size_t len_bytes)
{
	return (struct collective){job, weft_hash_u64((uint64_t)kind << 60 ^ argument << 40 ^ len_bytes)};
}

/* Sends to the neighbour unless data is NULL, and receives from it unless buffer is. */
static int exchange(const struct collective *call, unsigned int neighbour, const void *data, size_t len_bytes,
		    void *buffer, size_t size_bytes)
{
	struct weft_job *job = call->job;
	unsigned int rank = job->order[job->tree.neighbours[neighbour].position];
	struct job_transfer transfer = {.channel = JOB_COLLECTIVES,
					.signature = call->signature,
					.sending = data != NULL,
					.to = rank,
					.data = data,
					.len_bytes = len_bytes,
					.receiving = buffer != NULL,
					.from = rank,
					.buffer = buffer,
					.size_bytes = size_bytes};

	return weft__job_transfer(job, &transfer);
}

/* The largest subtree first, since it takes longest. */
static int send_down(const struct collective *call, const void *data, size_t len_bytes)
{
	int rc = 0;

	for (unsigned int i = call->job->tree.child_count; rc == 0 && i-- > 0;)
		rc = exchange(call, i, data, len_bytes, NULL, 0);
	return rc;
}

/* ---- barrier and allreduce ---- */

/* Reduces up to one chunk, in place. A barrier is this with no elements. */
static int reduce_chunk(const struct collective *call, void *values, size_t len_bytes, size_t count,
			job_reduce_fn *reduce)
{
	const struct job_tree *tree = &call->job->tree;
	void *theirs = call->job->scratch;
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < tree->count; i++) {
		bool is_child = i < tree->child_count, is_lower = tree->neighbours[i].position < tree->subtree.begin;

		rc = exchange(call, i, is_child ? NULL : values, len_bytes, theirs, len_bytes);
		if (rc < 0 || !count)
			continue;
		if (!is_child && tree->has_parent)
			memcpy(values, theirs, len_bytes);
		else /* Partners use the same order of operands, so that they also agree on NaNs and signed zeros. */
			reduce(values, is_lower ? theirs : values, is_lower ? values : theirs, count);
	}
	return rc < 0 ? rc : send_down(call, values, len_bytes);
}

static int barrier(struct weft_job *job, enum kind kind)
{
	const struct collective call = call_of(job, kind, 0, 0);

	return reduce_chunk(&call, job->scratch, 0, 0, NULL);
}

int weft__job_final_barrier(struct weft_job *job)
{
	return barrier(job, FINAL_BARRIER);
}

int weft_job_barrier(struct weft_job *job)
{
	int rc = weft__job_enter(job);

	return rc < 0 ? rc : weft__job_leave(job, barrier(job, BARRIER));
}

/* As weft__job_enter, after checking that there are buffers for count elements. */
static int enter_with(struct weft_job *job, const void *data, const void *result, size_t count, size_t element_bytes)
{
	size_t len_bytes;

	if (__builtin_mul_overflow(count, element_bytes, &len_bytes) || (len_bytes && (!data || !result))) {
		weft_set_error(WEFT_EINVAL, "a collective's buffer is NULL, or its length overflows");
		return -WEFT_EINVAL;
	}
	return weft__job_enter(job);
}

int weft_job_allreduce(struct weft_job *job, const void *data, void *result, size_t count, enum weft_job_type type,
		       enum weft_job_op op)
{
	size_t element_bytes = 0, len_bytes;
	job_reduce_fn *reduce = weft__job_reducer(type, op, &element_bytes);
	struct collective call;
	int rc;

	if (!reduce)
		return weft_set_error(WEFT_EINVAL, "allreduce: type %d or operation %d is unknown", (int)type, (int)op);
	rc = enter_with(job, data, result, count, element_bytes);
	if (rc < 0)
		return rc;
	len_bytes = count * element_bytes;
	call = call_of(job, ALLREDUCE, (uint64_t)type << 8 | op, len_bytes);
	for (size_t offset = 0; rc == 0 && offset < len_bytes; offset += JOB_CHUNK_BYTES) {
		size_t len = len_bytes - offset < JOB_CHUNK_BYTES ? len_bytes - offset : JOB_CHUNK_BYTES;
		char *values = (char *)result + offset;

		if (data != result)
			memcpy(values, (const char *)data + offset, len);
		rc = reduce_chunk(&call, values, len, len / element_bytes, reduce);
	}
	return weft__job_leave(job, rc);
}

/* ---- broadcast ---- */

static int broadcast_chunk(const struct collective *call, unsigned int root, void *data, size_t len_bytes)
{
	const struct weft_job *job = call->job;
	const struct job_tree *tree = &job->tree;
	bool is_root = root == job->rank;
	unsigned int upstream = is_root ? 0 : weft__job_tree_upstream(tree, job->peers[root].position);
	int rc = is_root ? 0 : exchange(call, upstream, NULL, 0, data, len_bytes);

	/* Partners that are nearer than upstream get it from their own partner in that dimension. */
	for (unsigned int i = tree->count; rc == 0 && i-- > 0;)
		if (is_root || i > upstream || (i < upstream && i < tree->child_count))
			rc = exchange(call, i, data, len_bytes, NULL, 0);
	return rc;
}

int weft_job_broadcast(struct weft_job *job, unsigned int root, void *data, size_t len_bytes)
{
	const struct collective call = call_of(job, BROADCAST, root, len_bytes);
	int rc = weft__job_check_rank(job, root);

	if (rc == 0)
		rc = enter_with(job, data, data, len_bytes, 1);
	if (rc < 0)
		return rc;
	for (size_t offset = 0; rc == 0 && offset < len_bytes; offset += JOB_CHUNK_BYTES)
		rc = broadcast_chunk(&call, root, (char *)data + offset,
				     len_bytes - offset < JOB_CHUNK_BYTES ? len_bytes - offset : JOB_CHUNK_BYTES);
	return weft__job_leave(job, rc);
}

/* ---- allgather ---- */

/* blocks is ordered by position, so what a rank has collected is always one range. */
static int gather_blocks(const struct collective *call, char *blocks, size_t block_bytes)
{
	const struct job_tree *tree = &call->job->tree;
	size_t all_bytes = call->job->size * block_bytes;
	struct job_range mine = tree->subtree;
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < tree->count; i++) {
		struct job_range theirs = tree->neighbours[i].range;
		const char *data = i < tree->child_count ? NULL : blocks + mine.begin * block_bytes;
		size_t len_bytes = (mine.end - mine.begin) * block_bytes;

		/* The parent answers only once it has all of ours, so the overlap does no harm. */
		if (data && tree->has_parent)
			theirs = (struct job_range){0, call->job->size};
		rc = exchange(call, i, data, len_bytes, blocks + theirs.begin * block_bytes,
			      (theirs.end - theirs.begin) * block_bytes);
		mine.begin = theirs.begin < mine.begin ? theirs.begin : mine.begin;
		mine.end = theirs.end > mine.end ? theirs.end : mine.end;
	}
	return rc < 0 ? rc : send_down(call, blocks, all_bytes);
}

static int allgather(struct weft_job *job, const void *data, size_t len_bytes, char *all)
{
	const struct collective call = call_of(job, ALLGATHER, 0, len_bytes);
	size_t all_bytes = job->size * len_bytes;
	char *blocks = job->sorted_by_host ? all : all_bytes <= JOB_CHUNK_BYTES ? job->scratch : malloc(all_bytes);
	int rc;

	if (!blocks) {
		weft__job_fail(job, JOB_RANK_GAVE_UP, job->rank);
		return weft_set_error(WEFT_ENOMEM, "allgather: no memory to reorder %zu bytes", all_bytes);
	}
	memmove(blocks + job->tree.subtree.begin * len_bytes, data, len_bytes);
	rc = gather_blocks(&call, blocks, len_bytes);
	if (job->sorted_by_host)
		return rc;
	for (unsigned int position = 0; rc == 0 && position < job->size; position++)
		memcpy(all + job->order[position] * len_bytes, blocks + position * len_bytes, len_bytes);
	if (all_bytes > JOB_CHUNK_BYTES)
		free(blocks);
	return rc;
}

int weft_job_allgather(struct weft_job *job, const void *data, size_t len_bytes, void *all)
{
	int rc = enter_with(job, data, all, job->size, len_bytes);

	return rc < 0 ? rc : weft__job_leave(job, len_bytes ? allgather(job, data, len_bytes, all) : 0);
}
