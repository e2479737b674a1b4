/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The pipelined ring (Patarasuk and Yuan, 2009). The vector has a block for each rank. In size - 1 steps a block goes round to
 * its rank, and each rank on the way adds its part: that is a reduce-scatter. For an allreduce it then goes round once more.
 * The ring is in the order of positions, so it enters and leaves each host once.
 *
 * Blocks are cut into segments. A round takes `depth` segments of each block through all steps, while they are in the cache. A
 * rank numbers its messages by round, step and segment, so except in step 0 its send n forwards its receive n - depth.
 */
#include "job/job_private.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/assert.h>

/* Two such segments cover 40 us at 100 Gb/s. More would no longer fit the L2 cache, with their copies. */
#define DEPTH_MAX ((size_t)2)
#define NETWORK_SEGMENT_BYTES ((size_t)256 << 10)

struct job_ring {
	struct job_transfer transfer;
	struct job_reduction vector;
	char *segments; /* 2 * DEPTH_MAX buffers */
	size_t segment_max_bytes;
	size_t depth, steps, block_segments;
	size_t sent, received, total; /* messages */
};

struct ring_segment {
	size_t step, len_bytes;
	const char *data; /* this rank's part */
	char *result;     /* where it is kept once this rank has added its part */
};

/* Where part `index` begins, if count is divided evenly. */
static size_t split(size_t count, size_t parts, size_t index)
{
	return count / parts * index + MIN(index, count % parts);
}

/* A reduce-scatter has no room for partial results in its output, so they wait in 2 * depth buffers. */
static char *buffer_of(const struct job_ring *ring, size_t number)
{
	return ring->segments + (ring->vector.scatters ? number % (2 * ring->depth) : 0) * ring->segment_max_bytes;
}

/* The segment in a message of the rank `from`, which is this one or the previous one. */
static struct ring_segment segment_of(const struct job_ring *ring, unsigned int from, size_t number)
{
	const struct weft_job *job = ring->transfer.job;
	const struct job_reduction *vector = &ring->vector;
	size_t step = number / ring->depth % ring->steps, size = job->size;
	size_t index = number / ring->depth / ring->steps * ring->depth + number % ring->depth;
	size_t block = job->order[(job->peers[from].position + 2 * size - 1 - step) % size];
	size_t first = split(vector->count, size, block), count = split(vector->count, size, block + 1) - first;
	size_t begin = split(count, ring->block_segments, index), end = split(count, ring->block_segments, index + 1);
	struct ring_segment segment = {.step = step,
				       .len_bytes = (end - begin) * vector->element_bytes,
				       .data = vector->data + (first + begin) * vector->element_bytes};

	WEFT_ASSERT(segment.len_bytes <= ring->segment_max_bytes);
	if (!vector->scatters)
		segment.result = vector->result + (first + begin) * vector->element_bytes;
	else if (block == job->rank)
		segment.result = vector->result + begin * vector->element_bytes;
	else
		segment.result = buffer_of(ring, from == job->rank ? number + ring->depth : number);
	return segment;
}

static bool needs_reducing(const struct job_ring *ring, const struct ring_segment *segment)
{
	return segment->step < ring->transfer.job->size - 1;
}

static weft_recv_fn on_segment;

static int post_receive(struct job_ring *ring)
{
	struct job_transfer *transfer = &ring->transfer;
	struct ring_segment segment;

	if (!transfer->receiving || weft__job_is_posted(transfer))
		return 0;
	if (ring->vector.scatters && ring->received >= ring->sent + ring->depth)
		return 0; /* the buffer's partial result has not been sent yet */
	segment = segment_of(ring, transfer->from, ring->received);
	return weft__job_post_receive(transfer,
				      needs_reducing(ring, &segment) ? buffer_of(ring, ring->received) : segment.result,
				      segment.len_bytes, on_segment);
}

static void on_segment(struct weft_op *op, int status, const struct weft_received *message, void *user)
{
	struct job_ring *ring = WEFT_CONTAINER_OF(user, struct job_ring, transfer);
	struct job_transfer *transfer = &ring->transfer;
	struct ring_segment segment = segment_of(ring, transfer->from, ring->received);

	(void)op;
	transfer->op = NULL;
	if ((status < 0 && status != -WEFT_ETRUNCATED) || !transfer->receiving)
		return;
	if (message->immediate != transfer->signature + ring->received || message->len_bytes != segment.len_bytes) {
		weft__job_fail(transfer->job, JOB_CALLS_DIFFER, transfer->from);
		return;
	}
	if (needs_reducing(ring, &segment))
		ring->vector.reduce(segment.result, message->data, segment.data,
				    segment.len_bytes / ring->vector.element_bytes);
	transfer->receiving = ++ring->received < ring->total;
	(void)post_receive(ring); /* in time for the next segment; advance reports an error */
}

static int advance(struct job_transfer *transfer)
{
	struct job_ring *ring = WEFT_CONTAINER_OF(transfer, struct job_ring, transfer);
	struct weft_job *job = transfer->job;
	int rc = 0;

	while (rc == 0 && transfer->sending && ring->sent < ring->received + ring->depth) {
		struct ring_segment segment = segment_of(ring, job->rank, ring->sent);

		rc = weft__job_send_chunk(&job->peers[transfer->to], JOB_COLLECTIVES, 0,
					  transfer->signature + ring->sent,
					  segment.step ? segment.result : segment.data, segment.len_bytes);
		if (rc == 0)
			transfer->sending = ++ring->sent < ring->total;
	}
	return rc == 0 || rc == -WEFT_EAGAIN ? post_receive(ring) : rc;
}

int weft__job_ring(struct weft_job *job, uint64_t signature, const struct job_reduction *reduction)
{
	unsigned int position = job->peers[job->rank].position;
	struct job_ring ring = {
		.transfer = {.channel = JOB_COLLECTIVES,
			     .signature = signature,
			     .step = advance,
			     .sending = true,
			     .to = job->order[(position + 1) % job->size],
			     .receiving = true,
			     .from = job->order[(position + job->size - 1) % job->size]},
		.vector = *reduction,
		.segment_max_bytes = job->host_count > 1 ? NETWORK_SEGMENT_BYTES : JOB_CHUNK_BYTES,
		.steps = (size_t)(job->size - 1) * (reduction->scatters ? 1 : 2),
	};
	size_t segments = howmany(howmany(reduction->count, job->size) * reduction->element_bytes,
				  ring.segment_max_bytes);
	char **spare = &job->root->spare_segments;
	int rc;

	WEFT_ASSERT(job->size > 1 && segments > 0);
	ring.depth = MIN(segments, DEPTH_MAX);
	ring.block_segments = howmany(segments, ring.depth) * ring.depth;
	ring.total = ring.block_segments * ring.steps;
	ring.segments = *spare ? *spare : malloc(2 * DEPTH_MAX * NETWORK_SEGMENT_BYTES);
	*spare = NULL;
	if (!ring.segments) {
		weft__job_fail(job, JOB_RANK_GAVE_UP, job->rank);
		return weft_set_error(WEFT_ENOMEM, "no memory for the buffers of a reduction");
	}
	rc = weft__job_transfer(job, &ring.transfer);
	free(*spare); /* of another group's ring, which ran meanwhile */
	*spare = ring.segments;
	return rc;
}
