/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Collectives over the links of tree.h. Those without a root go up the tree, through the hypercube and down again. Two
 * ranks exchange their messages in the order of their calls, so these need no sequence number.
 */
#include "job/job_private.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/hash.h>

/* The ring takes more steps than the tree, so it is only for vectors that give each rank a block of this size. */
#define RING_BLOCK_MIN_BYTES ((size_t)8 << 10)

struct collective {
	struct weft_job *job;
	uint64_t signature;
};

uint64_t weft__job_signature(enum job_collective kind, uint64_t argument, size_t len_bytes)
{
	return weft_hash_u64((uint64_t)kind << 60 ^ argument << 40 ^ len_bytes);
}

static struct collective call_of(struct weft_job *job, enum job_collective kind, uint64_t argument, size_t len_bytes)
{
	return (struct collective){job, weft__job_signature(kind, argument, len_bytes)};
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

/* ---- barrier and reductions ---- */

/* Reduces up to one chunk, in place. A barrier is this with no elements. */
static int reduce_chunk(const struct collective *call, void *values, size_t len_bytes, size_t count,
			job_reduce_fn *reduce)
{
	const struct job_tree *tree = &call->job->tree;
	void *theirs = call->job->scratch;
	int rc = 0;

	for (unsigned int i = 0; rc == 0 && i < tree->count; i++) {
		bool is_child = i < tree->child_count, is_lower = tree->neighbours[i].position < tree->subtree.begin;

		*(uint8_t *)theirs = 0; /* the features of a rank that sends none */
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

static int barrier(struct weft_job *job, enum job_collective kind)
{
	const struct collective call = call_of(job, kind, 0, 0);

	return reduce_chunk(&call, job->scratch, 0, 0, NULL);
}

int weft__job_first_barrier(struct weft_job *job)
{
	struct collective call = call_of(job, JOB_BARRIER, 0, 0);
	size_t len_bytes = 0;
	job_reduce_fn *intersect = weft__job_reducer(WEFT_JOB_UINT8, WEFT_JOB_BAND, &len_bytes);

	/* The header stays that of a plain barrier, so a rank of 0.3.0 drops the features and sends none. */
	call.signature -= len_bytes;
	job->features = JOB_FEATURE_RING | JOB_FEATURE_GROUPS;
	return reduce_chunk(&call, &job->features, len_bytes, 1, intersect);
}

int weft__job_group_barrier(struct weft_job *group, uint64_t hash)
{
	const struct collective call = call_of(group, JOB_GROUP_BARRIER, 0, hash);

	return reduce_chunk(&call, group->scratch, 0, 0, NULL);
}

int weft__job_final_barrier(struct weft_job *job)
{
	return barrier(job, JOB_FINAL_BARRIER);
}

int weft_job_barrier(struct weft_job *job)
{
	int rc = weft__job_enter(job);

	return rc < 0 ? rc : weft__job_leave(job, barrier(job, JOB_BARRIER));
}

int weft__job_enter_with(struct weft_job *job, const void *data, const void *result, size_t count, size_t element_bytes)
{
	size_t len_bytes;

	if (__builtin_mul_overflow(count, element_bytes, &len_bytes) || (len_bytes && (!data || !result))) {
		weft_set_error(WEFT_EINVAL, "a collective's buffer is NULL, or its length overflows");
		return -WEFT_EINVAL;
	}
	return weft__job_enter(job);
}

static int reduce_in_ring(const struct collective *call, const struct job_reduction *reduction)
{
	/* Ranks whose calls differ might wait on different links for ever, so they compare them over the tree first. */
	int rc = call->job->size > 2 ? reduce_chunk(call, call->job->scratch, 0, 0, NULL) : 0;

	return rc < 0 ? rc : weft__job_ring(call->job, call->signature, reduction);
}

int weft_job_allreduce(struct weft_job *job, const void *data, void *result, size_t count, enum weft_job_type type,
		       enum weft_job_op op)
{
	size_t element_bytes = 0, len_bytes;
	job_reduce_fn *reduce = weft__job_reducer(type, op, &element_bytes);
	struct collective call;
	int rc;

	if (!reduce)
		return -WEFT_EINVAL;
	rc = weft__job_enter_with(job, data, result, count, element_bytes);
	if (rc < 0)
		return rc;
	len_bytes = count * element_bytes;
	call = call_of(job, JOB_ALLREDUCE, (uint64_t)type << 8 | op, len_bytes);
	if (len_bytes > JOB_CHUNK_BYTES && job->size > 1 && len_bytes / job->size >= RING_BLOCK_MIN_BYTES &&
	    job->features & JOB_FEATURE_RING) {
		const struct job_reduction reduction = {data, result, count, element_bytes, reduce, .scatters = false};

		return weft__job_leave(job, reduce_in_ring(&call, &reduction));
	}
	for (size_t offset = 0; rc == 0 && offset < len_bytes; offset += JOB_CHUNK_BYTES) {
		size_t len = len_bytes - offset < JOB_CHUNK_BYTES ? len_bytes - offset : JOB_CHUNK_BYTES;
		char *values = (char *)result + offset;

		if (data != result)
			memcpy(values, (const char *)data + offset, len);
		rc = reduce_chunk(&call, values, len, len / element_bytes, reduce);
	}
	return weft__job_leave(job, rc);
}

int weft_job_reduce_scatter(struct weft_job *job, const void *data, void *result, size_t count, enum weft_job_type type,
			    enum weft_job_op op)
{
	size_t element_bytes = 0;
	job_reduce_fn *reduce = weft__job_reducer(type, op, &element_bytes);
	const struct job_reduction reduction = {data,          result, count * job->size,
						element_bytes, reduce, .scatters = true};
	const struct collective call = call_of(job, JOB_REDUCE_SCATTER, (uint64_t)type << 8 | op, count);
	int rc = reduce ? weft__job_enter_with(job, data, result, count, element_bytes * job->size) : -WEFT_EINVAL;

	if (rc < 0)
		return rc;
	if (count && job->size > 1)
		rc = reduce_in_ring(&call, &reduction);
	else if (count)
		memmove(result, data, count * element_bytes);
	return weft__job_leave(job, rc);
}

/* ---- broadcast, and reduce, which takes the same links in reverse ---- */

/* Partners that are nearer than upstream get a broadcast from their own partner in that dimension. */
static bool is_downstream(const struct job_tree *tree, unsigned int neighbour, unsigned int upstream)
{
	return neighbour > upstream || (neighbour < upstream && neighbour < tree->child_count);
}

static int broadcast_chunk(const struct collective *call, unsigned int root, void *data, size_t len_bytes)
{
	const struct weft_job *job = call->job;
	const struct job_tree *tree = &job->tree;
	bool is_root = root == job->rank;
	unsigned int upstream = is_root ? 0 : weft__job_tree_upstream(tree, job->peers[root].position);
	int rc = is_root ? 0 : exchange(call, upstream, NULL, 0, data, len_bytes);

	for (unsigned int i = tree->count; rc == 0 && i-- > 0;)
		if (is_root || is_downstream(tree, i, upstream))
			rc = exchange(call, i, data, len_bytes, NULL, 0);
	return rc;
}

int weft_job_broadcast(struct weft_job *job, unsigned int root, void *data, size_t len_bytes)
{
	const struct collective call = call_of(job, JOB_BROADCAST, root, len_bytes);
	int rc = weft__job_check_rank(job, root);

	if (rc == 0)
		rc = weft__job_enter_with(job, data, data, len_bytes, 1);
	if (rc < 0)
		return rc;
	for (size_t offset = 0; rc == 0 && offset < len_bytes; offset += JOB_CHUNK_BYTES)
		rc = broadcast_chunk(&call, root, (char *)data + offset,
				     len_bytes - offset < JOB_CHUNK_BYTES ? len_bytes - offset : JOB_CHUNK_BYTES);
	return weft__job_leave(job, rc);
}

static int reduce_to_root(const struct collective *call, unsigned int root, const struct job_reduction *chunk)
{
	const struct weft_job *job = call->job;
	bool is_root = root == job->rank;
	unsigned int upstream = is_root ? 0 : weft__job_tree_upstream(&job->tree, job->peers[root].position);
	size_t len_bytes = chunk->count * chunk->element_bytes;
	const char *values = chunk->data;

	for (unsigned int i = 0; i < job->tree.count; i++) {
		int rc;

		if (!is_root && !is_downstream(&job->tree, i, upstream))
			continue;
		rc = exchange(call, i, NULL, 0, job->scratch, len_bytes);
		if (rc < 0)
			return rc;
		chunk->reduce(chunk->result, values, job->scratch, chunk->count);
		values = chunk->result;
	}
	if (job->size == 1)
		memmove(chunk->result, values, len_bytes);
	return is_root ? 0 : exchange(call, upstream, values, len_bytes, NULL, 0);
}

int weft_job_reduce(struct weft_job *job, unsigned int root, const void *data, void *result, size_t count,
		    enum weft_job_type type, enum weft_job_op op)
{
	size_t element_bytes = 0;
	job_reduce_fn *reduce = weft__job_reducer(type, op, &element_bytes);
	struct job_reduction chunk = {.element_bytes = element_bytes, .reduce = reduce};
	struct collective call = call_of(job, JOB_REDUCE, (uint64_t)type << 8 | op, count);
	int rc = reduce ? weft__job_check_rank(job, root) : -WEFT_EINVAL;

	if (rc == 0)
		rc = weft__job_enter_with(job, data, root == job->rank ? result : data, count, element_bytes);
	if (rc < 0)
		return rc;
	call.signature ^= weft_hash_u64(root);
	for (size_t done = 0; rc == 0 && done < count; done += chunk.count) {
		chunk.count = MIN(count - done, JOB_CHUNK_BYTES / element_bytes);
		chunk.data = (const char *)data + done * element_bytes;
		chunk.result = root == job->rank ? (char *)result + done * element_bytes
						 : (char *)job->scratch + JOB_CHUNK_BYTES;
		rc = reduce_to_root(&call, root, &chunk);
	}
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
	const struct collective call = call_of(job, JOB_ALLGATHER, 0, len_bytes);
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
	int rc = weft__job_enter_with(job, data, all, job->size, len_bytes);

	return rc < 0 ? rc : weft__job_leave(job, len_bytes ? allgather(job, data, len_bytes, all) : 0);
}
