/* SPDX-License-Identifier: Apache-2.0 */
/*
 * MPI libraries wait by polling. A rank that does so on the core of the shared NIC's worker keeps its own packets from moving for
 * a whole time slice, so on a contended core a tight loop of empty polls gives way to the worker's idle strategy.
 */
#include "contention.h"

#include <sys/resource.h>

#define LOOP_POLLS 32u
#define LOOP_MAX_NS 20000u /* slower, and the application is computing between its polls */
#define CHECK_NS 20000000u
#define PREEMPTED_EVERY_NS 20000000u /* more often than this, and the core is contended, */
#define CONTENDED_NS 500000000u      /* which holds for a while, since a sleeper is not preempted */
#define WAIT_NS 500000u

static bool is_contended(struct wmpi_contention *contention, uint64_t now_ns)
{
	uint64_t span_ns = now_ns - contention->checked_ns;
	struct rusage usage;

	if (span_ns >= CHECK_NS && getrusage(RUSAGE_THREAD, &usage) == 0) {
		if (usage.ru_nivcsw - contention->preemptions > (long)(span_ns / PREEMPTED_EVERY_NS))
			contention->until_ns = now_ns + CONTENDED_NS;
		contention->preemptions = usage.ru_nivcsw;
		contention->checked_ns = now_ns;
	}
	return now_ns < contention->until_ns;
}

bool wmpi_contention_wait(struct wmpi_contention *contention, struct weft_worker *worker, bool was_busy)
{
	uint64_t now_ns;

	contention->empty_polls = was_busy ? 0 : contention->empty_polls + 1;
	if (was_busy || contention->empty_polls % LOOP_POLLS)
		return false;
	now_ns = weft_worker_renew_now(worker);
	if (now_ns - contention->loop_ns < LOOP_MAX_NS && is_contended(contention, now_ns))
		while (!was_busy && weft_worker_now(worker) < now_ns + WAIT_NS)
			was_busy = weft_worker_turn(worker, now_ns + WAIT_NS);
	contention->loop_ns = weft_worker_now(worker);
	return was_busy;
}
