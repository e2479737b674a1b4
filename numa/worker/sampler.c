/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Samplers and busy time. Both use the clock reading of the tick, so they cost a turn nothing and wake nobody.
 */
#include "worker/worker_private.h"

#include <time.h>
#include <weft/assert.h>

#define INTERVAL_NS UINT64_C(100000000)
#define LONG_SPAN_NS UINT64_C(1000000) /* between ticks: beside it a system call costs nothing */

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

/* A program that turns the worker itself may sleep between turns, so a long span counts only as far as the thread ran. */
static __attribute__((noinline)) uint64_t without_sleep(struct weft__sampling *sampling, uint64_t span_ns)
{
	struct timespec time;
	uint64_t cpu_ns, ran_ns;

	if (clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) < 0)
		return span_ns;
	cpu_ns = (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
	ran_ns = pthread_equal(sampling->thread, pthread_self()) ? cpu_ns - sampling->cpu_ns : 0;
	sampling->thread = pthread_self();
	sampling->cpu_ns = cpu_ns;
	return ran_ns < span_ns ? ran_ns : span_ns;
}

/* The callbacks of descriptors and mail run before the next tick, and in no turn that has been counted as busy by then. */
void weft__sampling_woken(struct weft_worker *worker, bool has_work)
{
	worker->sampling.tick_ns = worker->now_ns;
	worker->sampling.is_woken = has_work;
}

/* There is a tick before and after each sleep, with no busy turn in between. */
void weft__sampling_tick(struct weft_worker *worker)
{
	struct weft__sampling *sampling = &worker->sampling;
	uint64_t busy_turns = atomic_load_explicit(&worker->counters.busy_turns, memory_order_relaxed);
	uint64_t span_ns = worker->now_ns - sampling->tick_ns;

	if (busy_turns != sampling->busy_turns || sampling->is_woken) {
		if (span_ns > LONG_SPAN_NS && !worker->running && !worker->is_virtual)
			span_ns = without_sleep(sampling, span_ns);
		sampling->busy_ns += span_ns;
	}
	sampling->is_woken = false;
	sampling->busy_turns = busy_turns;
	sampling->tick_ns = worker->now_ns;
	if (worker->now_ns >= sampling->due_ns && !worker->is_virtual)
		run_samplers(worker);
}
