/* SPDX-License-Identifier: Apache-2.0 */
#include "context/trim.h"

#include <stdatomic.h>
#include <sys/param.h>
#include <weft_internal/reclaim.h>

#define SECOND_NS UINT64_C(1000000000)
#define PERIOD_MIN_NS (5 * SECOND_NS)
#define PERIOD_MAX_NS (600 * SECOND_NS)
#define FRESH_NS SECOND_NS /* for which a new segment waits for the caller that has asked for it */
#define RESERVE_SHARE 4u   /* of memory_max_bytes */
#define RESERVE_MAX_BYTES ((size_t)64 << 20)

static size_t reserve_bytes(const struct weft__context *context)
{
	return MIN(context->node->opts.memory_max_bytes / RESERVE_SHARE, RESERVE_MAX_BYTES);
}

static size_t pool_bytes(const struct weft__context *context)
{
	struct weft_pool_stats stats;

	weft_pool_describe(context->pool, &stats);
	return stats.total_bytes;
}

static void collect(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	weft__arena_collect(WEFT_CONTAINER_OF(item, struct weft__context, memory.trimmer.collect)->node->arena);
}

static bool trim(struct weft__context *context, enum weft__trim how)
{
	size_t before_bytes = pool_bytes(context);
	bool has_spared = weft__pool_trim(context->pool, context->node->arena, how, reserve_bytes(context));

	if (pool_bytes(context) == before_bytes)
		return has_spared;
	weft_work_post(context->node->runner, &context->memory.trimmer.collect, 0);
	if (how == WEFT__TRIM_IDLE) {
		context->memory.trimmer.shrunk_ns = weft_worker_now(context->worker);
		context->memory.refused_bytes = SIZE_MAX;
	}
	return has_spared;
}

static void on_idle(struct weft_timer *timer, void *user)
{
	struct weft__context *context = user;

	if (trim(context, WEFT__TRIM_IDLE))
		weft_timer_set(context->worker, timer,
			       weft_worker_now(context->worker) + context->memory.trimmer.period_ns);
}

static void on_pressure(struct weft_work_item *item, unsigned int events)
{
	struct weft__context *context = WEFT_CONTAINER_OF(item, struct weft__context, memory.trimmer.pressure);
	struct weft__pool_trimmer *trimmer = &context->memory.trimmer;
	bool is_fresh = weft_worker_renew_now(context->worker) - trimmer->grown_ns < FRESH_NS;

	(void)events;
	/* Relaxed: the arena's lock guards the segments. */
	atomic_store_explicit(&trimmer->is_pending, trim(context, is_fresh ? WEFT__TRIM_USED : WEFT__TRIM_FREE),
			      memory_order_relaxed);
}

bool weft__trim_all(struct weft__node_core *node)
{
	bool is_pending = false;

	pthread_mutex_lock(&node->lock);
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++) {
		struct weft__context *context = node->contexts[i];

		if (!context)
			continue;
		is_pending |= atomic_exchange_explicit(&context->memory.trimmer.is_pending, true, memory_order_relaxed);
		weft_work_post(context->worker, &context->memory.trimmer.pressure, 0);
	}
	pthread_mutex_unlock(&node->lock);
	return !is_pending;
}

void weft__trim_later(struct weft__context *context)
{
	struct weft__pool_trimmer *trimmer = &context->memory.trimmer;
	uint64_t now_ns = weft_worker_renew_now(context->worker), gap_ns = now_ns - trimmer->shrunk_ns;

	/* A peak that comes back is the usual load, so the period grows to span the pause. */
	if (trimmer->shrunk_ns)
		trimmer->period_ns = gap_ns < PERIOD_MAX_NS ? MIN(2 * trimmer->period_ns + gap_ns, PERIOD_MAX_NS)
							    : PERIOD_MIN_NS;
	trimmer->shrunk_ns = 0;
	trimmer->grown_ns = now_ns;
	if (pool_bytes(context) > reserve_bytes(context))
		weft_timer_set(context->worker, &trimmer->idle, now_ns + trimmer->period_ns);
}

void weft__trim_init(struct weft__context *context)
{
	struct weft__pool_trimmer *trimmer = &context->memory.trimmer;

	weft_timer_init(&trimmer->idle, on_idle, context);
	trimmer->period_ns = PERIOD_MIN_NS;
	trimmer->pressure.run = on_pressure;
	trimmer->collect.run = collect;
}

void weft__trim_fini(struct weft__context *context)
{
	struct weft__pool_trimmer *trimmer = &context->memory.trimmer;

	weft_timer_cancel(context->worker, &trimmer->idle);
	weft_work_cancel(context->worker, &trimmer->pressure);
	weft_work_cancel(context->node->runner, &trimmer->collect);
	(void)weft__pool_trim(context->pool, context->node->arena, WEFT__TRIM_ALL, 0);
	weft__arena_collect(context->node->arena);
}
