/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Samplers and busy time. Both use the clock reading of the tick, so they cost a turn nothing and wake nobody.
 */
#include "worker/worker_private.h"

#include <weft/assert.h>

#define INTERVAL_NS UINT64_C(100000000)

void weft_worker_add_sampler(struct weft_worker *worker, struct weft_sampler *sampler)
{
	WEFT_DASSERT(weft_worker_is_owner(worker));
	weft_list_push_back(&worker->sampling.samplers, &sampler->link);
}

void weft_worker_remove_sampler(struct weft_worker *worker, struct weft_sampler *sampler)
{
	if (!sampler->link.next)
		return;
	if (worker->sampling.next == &sampler->link)
		worker->sampling.next = sampler->link.next;
	weft_list_remove(&sampler->link);
}

uint64_t weft_worker_busy_ns(const struct weft_worker *worker)
{
	return worker->sampling.busy_ns;
}

/* One call per tick keeps a busy worker's pauses short. One that is about to sleep finishes the round. */
static __attribute__((noinline)) void run_samplers(struct weft_worker *worker)
{
	struct weft__sampling *sampling = &worker->sampling;

	if (!sampling->next)
		sampling->next = sampling->samplers.next;
	while (sampling->next != &sampling->samplers) {
		struct weft_sampler *sampler = WEFT_CONTAINER_OF(sampling->next, struct weft_sampler, link);

		if (!sampler->sample(sampler->user))
			sampling->next = sampling->next->next;
		if (!worker->armed)
			return;
	}
	sampling->next = NULL;
	sampling->due_ns = worker->now_ns + INTERVAL_NS;
}

/* There is a tick before and after each sleep, with no busy turn in between. */
void weft__sampling_tick(struct weft_worker *worker)
{
	struct weft__sampling *sampling = &worker->sampling;
	uint64_t busy_turns = atomic_load_explicit(&worker->counters.busy_turns, memory_order_relaxed);

	if (busy_turns != sampling->busy_turns)
		sampling->busy_ns += worker->now_ns - sampling->tick_ns;
	sampling->busy_turns = busy_turns;
	sampling->tick_ns = worker->now_ns;
	if (worker->now_ns >= sampling->due_ns && !worker->is_virtual)
		run_samplers(worker);
}
