/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Growing a worker's pool.
 */
#include "context/memory.h"

#include "context/trim.h"

#include <stdio.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft_internal/lender_stalls.h>
#include <weft_internal/reclaim.h>

#define GROWING "more memory is being mapped: try again after a turn"
#define FIRST_MEMORY_BYTES ((size_t)1 << 20)
#define FIRST_NETWORK_MEMORY_BYTES ((size_t)6 << 20)
#define SEGMENT_HEAD_BYTES ((size_t)1 << 20) /* before its payload */
#define RETRY_NS UINT64_C(50000000)          /* after the system has refused memory */
#define GIVE_UP_NS UINT64_C(500000000)       /* of such refusals, until callers get an error */
#define REFUSE_NS UINT64_C(2000000000)       /* and until a peer whose message does not fit is disconnected */
#define TRIM_WAIT_NS UINT64_C(5000000000)    /* for workers that do not poll, and so keep their free segments */
#define TRIM_RETRY_NS UINT64_C(1000000)
#define TRIM_ROUNDS 3u    /* the first asks for the segments, and the second may just miss them */
#define OUTGROWN_MIN 2u   /* large segments, before sizes double: a few fixed sizes fit better into exact ones */
#define DOUBLING_SHARE 4u /* of memory_max_bytes */
#define SEGMENT_SHARE 64u /* of memory_max_bytes: what one small buffer may keep in use, unless the pool is busy */
#define DIVIDED_MIN_BYTES ((size_t)8 << 20) /* in smaller segments the header block costs too much */

/* On the worker's NUMA node if there is room. On the runner, or before it runs. */
static int allocate(struct weft__context *context, size_t len_bytes, const struct weft_segment **out)
{
	int rc = weft_arena_grow_near(context->node->arena, len_bytes, context->memory.numa, out);

	if (context->memory.numa < 0 || (rc != -WEFT_ENOMEM && rc != -WEFT_EPERM))
		return rc;
	/* Far memory is better than none. */
	weft__node_degrade(context->node, 0, "memory of a worker is not on its NUMA node %d: %s", context->memory.numa,
			   weft_last_error());
	context->memory.numa = -1;
	return weft_arena_grow_near(context->node->arena, len_bytes, -1, out);
}

static size_t divided_bytes(const struct weft__context *context)
{
	return MAX(context->node->opts.memory_max_bytes / SEGMENT_SHARE, DIVIDED_MIN_BYTES);
}

static int adopt(struct weft__context *context, const struct weft_segment *segment)
{
	size_t len_bytes = segment->len_bytes - SEGMENT_HEAD_BYTES;
	size_t least_bytes = context->memory.least_bytes;
	int rc = least_bytes > MAX(len_bytes / 2, divided_bytes(context))
			 ? weft__pool_adopt_dedicated(context->pool, segment)
			 : weft_pool_adopt(context->pool, segment);

	if (rc < 0)
		return rc;
	if (len_bytes > context->memory.largest_bytes) {
		context->memory.largest_bytes = len_bytes;
		context->memory.largest_id = segment->segment_id;
	}
	return 0;
}

static void note_failure(struct weft__context *context, size_t len_bytes)
{
	struct weft__grow_failure *failure = &context->memory.failure;
	struct weft_pool_stats pool;

	weft_pool_describe(context->pool, &pool);
	failure->last_ns = weft_worker_now(context->worker);
	/* While buffers that may be large enough come back, it is only backpressure. */
	if (!failure->len_bytes || (len_bytes <= context->memory.largest_bytes && pool.puts != failure->puts))
		failure->first_ns = failure->last_ns;
	failure->len_bytes = len_bytes;
	failure->puts = pool.puts;
	failure->unseen = true;
	if (len_bytes > context->memory.largest_bytes && failure->last_ns - failure->first_ns >= REFUSE_NS)
		weft_pool_refuse(context->pool, len_bytes);
	if (!failure->logged)
		weft_log(WEFT_LOG_ERROR, "node", "no more memory for messages: %s", failure->why);
	failure->logged = true;
}

static int report_failure(struct weft__grow_failure *failure, size_t len_bytes)
{
	failure->unseen = false;
	if (failure->last_ns - failure->first_ns < GIVE_UP_NS)
		return weft_set_error(WEFT_EAGAIN, "waiting for memory: %s", failure->why);
	return weft_set_error(WEFT_ENOMEM, "no memory for a message of %zu bytes: %s", len_bytes, failure->why);
}

/* On the worker. A segment that the pool lacks private memory for is kept for the next attempt. */
static bool try_adopt(struct weft__context *context, const struct weft_segment *segment)
{
	struct weft__grow_failure *failure = &context->memory.failure;
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	failure->segment = adopt(context, segment) < 0 ? segment : NULL;
	if (failure->segment)
		snprintf(failure->why, sizeof failure->why, "%s", weft_last_error());
	else if (segment->len_bytes > failure->len_bytes)
		failure->len_bytes = 0;
	weft_error_scope_end(&scope, 0);
	return !failure->segment;
}

/* Whether the refusals so far say nothing about this buffer any more. */
static bool is_refusal_stale(const struct weft__context *context, size_t len_bytes)
{
	const struct weft__over_quota *quota = &context->memory.quota;
	struct weft_pool_stats pool;

	weft_pool_describe(context->pool, &pool);
	return !quota->len_bytes || len_bytes < quota->len_bytes ||
	       pool.free_bytes >= quota->free_bytes + SEGMENT_HEAD_BYTES ||
	       weft_worker_now(context->worker) - quota->last_ns > REFUSE_NS;
}

static void note_over_quota(struct weft__context *context, size_t len_bytes)
{
	struct weft__over_quota *quota = &context->memory.quota;
	uint64_t now_ns = weft_worker_renew_now(context->worker);
	struct weft_pool_stats pool;

	context->memory.refused_bytes = MIN(context->memory.refused_bytes, len_bytes);
	weft_pool_describe(context->pool, &pool);
	if (is_refusal_stale(context, len_bytes) ||
	    (len_bytes > context->memory.largest_bytes && quota->len_bytes <= context->memory.largest_bytes))
		*quota = (struct weft__over_quota){.first_ns = now_ns, .len_bytes = len_bytes};
	quota->free_bytes = quota->rounds ? MIN(quota->free_bytes, pool.free_bytes) : pool.free_bytes;
	quota->last_ns = now_ns;
	quota->rounds += context->memory.were_pools_trimmed || now_ns - quota->first_ns > TRIM_WAIT_NS;
	quota->retry_ns = now_ns + (quota->rounds < TRIM_ROUNDS ? TRIM_RETRY_NS : RETRY_NS);
}

/* Whether the limit refuses the buffer although all free segments have closed. */
static bool is_beyond_limit(struct weft__context *context, size_t len_bytes)
{
	struct weft__memory *memory = &context->memory;

	/* A size that the pool has had is only backpressure, unless its memory has gone to segments that this worker cannot free. */
	if (len_bytes <= memory->largest_bytes)
		return memory->quota.last_ns - memory->quota.first_ns > TRIM_WAIT_NS &&
		       !is_refusal_stale(context, len_bytes) &&
		       !weft__pool_may_make_room(context->pool, context->node->arena, len_bytes);
	if (len_bytes + memory->first_bytes + 2 * SEGMENT_HEAD_BYTES > context->node->opts.memory_max_bytes) {
		memory->refused_bytes = MIN(memory->refused_bytes, len_bytes);
		return true;
	}
	return memory->quota.rounds >= TRIM_ROUNDS && memory->quota.len_bytes > memory->largest_bytes &&
	       !is_refusal_stale(context, len_bytes);
}

static void grown(struct weft_work_item *item, unsigned int events)
{
	struct weft__context *context = WEFT_CONTAINER_OF(item, struct weft__context, memory.grown);
	const struct weft_segment *segment = context->memory.segment;
	size_t least_bytes = context->memory.least_bytes;

	(void)events;
	context->memory.is_growing = false;
	if (context->memory.is_over_quota) {
		note_over_quota(context, least_bytes ? least_bytes : 1);
	} else if (!segment || !try_adopt(context, segment)) {
		note_failure(context, least_bytes ? least_bytes : 1);
	} else {
		if (least_bytes >= context->memory.refused_bytes) {
			context->memory.refused_bytes = SIZE_MAX;
			context->memory.quota = (struct weft__over_quota){0};
		}
		weft__trim_later(context);
	}
	context->retry.wait_ns = WEFT__RETRY_FIRST_NS;
	if (segment && weft_timer_is_set(&context->retry.timer)) /* senders may wait for this memory */
		weft_timer_set(context->worker, &context->retry.timer, weft_worker_now(context->worker));
}

/* On the runner. The worker adopts nothing while is_growing. */
static bool outgrows_pinned_segment(const struct weft__context *context, size_t least_bytes)
{
	const struct weft__memory *memory = &context->memory;

	return least_bytes > memory->largest_bytes && memory->largest_bytes > divided_bytes(context) &&
	       weft__arena_is_pinned(context->node->arena, memory->largest_id);
}

/* A pinned segment never closes, so sizes double. Exact ones would let growing messages use up the limit. */
static size_t rounded_bytes(const struct weft__context *context, size_t least_bytes)
{
	size_t len_bytes = context->node->opts.memory_max_bytes / DOUBLING_SHARE;

	if (!least_bytes || context->memory.outgrown_count < OUTGROWN_MIN)
		return 0;
	while (len_bytes / 2 >= least_bytes)
		len_bytes /= 2;
	return len_bytes;
}

static void runner_grow(struct weft_worker *runner, const struct weft_message *message)
{
	struct weft__context *context = message->with.pointers[0];
	struct weft__grow_failure *failure = &context->memory.failure;
	const struct weft_segment *segment = failure->segment;
	size_t best_bytes = message->with.numbers[1], least_bytes = message->with.numbers[2];
	int rc;

	(void)runner;
	weft__arena_collect(context->node->arena);
	best_bytes = MAX(best_bytes, rounded_bytes(context, least_bytes));
	rc = segment ? 0 : allocate(context, best_bytes, &segment);
	/* A limit of the system may allow for half: segments are few, and each takes a descriptor. */
	while (rc < 0 && least_bytes < best_bytes) {
		best_bytes = rc == -WEFT_EQUOTA || best_bytes / 2 < least_bytes ? least_bytes : best_bytes / 2;
		rc = allocate(context, best_bytes, &segment);
	}
	if (rc < 0)
		snprintf(failure->why, sizeof failure->why, "%s", weft_last_error());
	else
		context->memory.outgrown_count += outgrows_pinned_segment(context, least_bytes);
	context->memory.segment = segment;
	context->memory.least_bytes = least_bytes;
	context->memory.is_over_quota = rc == -WEFT_EQUOTA;
	context->memory.were_pools_trimmed = rc < 0 && weft__trim_all(context->node);
	weft_work_post(context->worker, &context->memory.grown, 0);
}

static int grow(struct weft__context *context, size_t len_bytes)
{
	struct weft_message message = {.run = runner_grow};
	struct weft__grow_failure *failure = &context->memory.failure;
	struct weft_pool_stats pool;
	size_t wanted;

	if (context->ports[0] && (len_bytes >= context->memory.refused_bytes || failure->len_bytes))
		weft__shm_report_empty_pool(context->ports[0]);
	if (context->memory.is_growing)
		return weft_set_error_static(WEFT_EAGAIN, GROWING);
	if (failure->len_bytes && len_bytes >= failure->len_bytes &&
	    (failure->unseen || weft_worker_now(context->worker) - failure->last_ns < RETRY_NS))
		return report_failure(failure, len_bytes);
	wanted = weft_pool_wants(context->pool);
	/* A driver has looked already, or somebody wants more than there can be. */
	if (wanted < len_bytes || wanted >= context->memory.refused_bytes || failure->len_bytes)
		wanted = len_bytes;
	if (wanted >= context->memory.refused_bytes &&
	    weft_worker_now(context->worker) < context->memory.quota.retry_ns)
		return weft_set_error_static(
			WEFT_EAGAIN, "all of memory_max_bytes is in use: try again when buffers have been released");
	message.with.pointers[0] = context;
	message.with.numbers[2] = wanted;
	/* Doubling: a small program stays small, a busy one soon has whole segments. */
	weft_pool_describe(context->pool, &pool);
	wanted = MAX(wanted, MIN(context->memory.next_bytes,
				 MAX(divided_bytes(context), (pool.total_bytes - pool.free_bytes) / 2)));
	if (context->memory.next_bytes < (size_t)32 << 20)
		context->memory.next_bytes *= 2;
	message.with.numbers[1] = wanted;
	if (weft_worker_post(context->node->runner, &message) == 0)
		context->memory.is_growing = true;
	return weft_set_error_static(WEFT_EAGAIN, GROWING);
}

int weft__context_grow(struct weft__context *context, size_t len_bytes)
{
	if (!is_beyond_limit(context, len_bytes))
		return grow(context, len_bytes);
	context->memory.quota = (struct weft__over_quota){
		0}; /* the caller may free memory on any worker, and try again */
	return weft_set_error(WEFT_ENOMEM,
			      "no memory for a message of %zu bytes: memory_max_bytes %zu of node \"%s\" "
			      "does not allow for it besides the memory in use",
			      len_bytes, context->node->opts.memory_max_bytes, context->node->name);
}

void weft__context_more_memory(void *port_user, size_t len_bytes)
{
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	(void)grow(port_user, len_bytes);
	weft_error_scope_end(&scope, 0); /* no call of the application has failed */
}

bool weft__context_is_short(const struct weft__context *context)
{
	return (context->memory.refused_bytes != SIZE_MAX || context->memory.failure.len_bytes) &&
	       weft_pool_is_low(context->pool);
}

int weft__check_initial_memory(size_t first_bytes)
{
	if (first_bytes && (first_bytes < 1 << 20 || first_bytes > 1 << 30))
		return weft_set_error(WEFT_EINVAL, "initial_memory_bytes %zu: allowed are 1 MiB to 1 GiB", first_bytes);
	return 0;
}

int weft__context_open_pool(struct weft__context *context, size_t first_bytes)
{
	/* What comes over a network is put together in our own memory. */
	bool networked = context->node->rail_count > 1 || context->node->simulation;
	const struct weft_segment *segment;
	struct weft_pool_opts opts;
	int rc;

	if (!first_bytes)
		first_bytes = networked ? FIRST_NETWORK_MEMORY_BYTES : FIRST_MEMORY_BYTES;
	context->memory.refused_bytes = SIZE_MAX;
	context->memory.grown.run = grown;
	weft__trim_init(context);
	weft_pool_opts_init(&opts, sizeof opts);
	opts.remote_put_slots = 2; /* the least: its buffers are put by its own worker only */
	rc = weft_pool_open(&opts, &context->pool);
	if (rc == 0)
		rc = allocate(context, first_bytes, &segment);
	if (rc == 0)
		rc = adopt(context, segment);
	context->memory.first_bytes = context->memory.largest_bytes;
	context->memory.next_bytes = first_bytes * 4;
	return rc;
}

void weft__context_close_pool(struct weft__context *context)
{
	if (!context->pool)
		return;
	weft_work_cancel(context->worker, &context->memory.grown);
	weft__trim_fini(context);
	weft_pool_close(&context->pool);
}
