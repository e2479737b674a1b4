/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a polling rank gives up its core. The test supplies the worker's clock and the kernel's count of preemptions, so that the
 * machine's load plays no part.
 */
#include "common/contention.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <sys/param.h>
#include <sys/resource.h>

#define US UINT64_C(1000)
#define MS (1000 * US)
#define TIGHT_NS 250

static struct wmpi_contention contention;
static uint64_t now_ns, waited_ns, longest_wait_ns;
static long preemptions;
static bool has_work;

int getrusage(__rusage_who_t who, struct rusage *usage)
{
	*usage = (struct rusage){.ru_nivcsw = who == RUSAGE_THREAD ? preemptions : 0};
	return 0;
}

uint64_t weft_worker_now(const struct weft_worker *worker)
{
	(void)worker;
	return now_ns;
}

uint64_t weft_worker_renew_now(struct weft_worker *worker)
{
	return weft_worker_now(worker);
}

unsigned int weft_worker_turn(struct weft_worker *worker, uint64_t deadline_ns)
{
	(void)worker;
	if (!has_work)
		now_ns = MIN(deadline_ns, now_ns + 100 * US);
	return has_work;
}

/* Returns how many polls reported work. */
static unsigned int poll_for(uint64_t span_ns, uint64_t poll_ns, uint64_t slice_ns, bool is_busy)
{
	uint64_t end_ns = now_ns + span_ns, preempted_ns = now_ns;
	unsigned int reports = 0;

	waited_ns = longest_wait_ns = 0;
	while (now_ns < end_ns) {
		uint64_t before_ns = now_ns += poll_ns;

		if (now_ns - preempted_ns >= slice_ns) {
			preempted_ns = now_ns;
			preemptions++;
		}
		reports += wmpi_contention_wait(&contention, NULL, is_busy);
		waited_ns += now_ns - before_ns;
		longest_wait_ns = MAX(longest_wait_ns, now_ns - before_ns);
	}
	return reports;
}

static void start(uint64_t slice_ns)
{
	contention = (struct wmpi_contention){0};
	now_ns = 0;
	preemptions = 0;
	has_work = false;
	poll_for(100 * MS, TIGHT_NS, slice_ns, false);
}

static void a_rank_that_is_rarely_preempted_never_waits(void)
{
	start(30 * MS);
	CU_ASSERT_EQUAL(waited_ns, 0);
}

static void a_tight_loop_on_a_contended_core_mostly_waits_in_short_steps(void)
{
	start(3 * MS);
	CU_ASSERT_EQUAL(poll_for(100 * MS, TIGHT_NS, 3 * MS, false), 0);
	CU_ASSERT(waited_ns > 90 * MS);
	CU_ASSERT(longest_wait_ns < MS);
}

static void a_rank_that_computes_or_receives_is_not_delayed(void)
{
	start(3 * MS);
	poll_for(100 * MS, 50 * US, 3 * MS, false);
	CU_ASSERT_EQUAL(waited_ns, 0);
	poll_for(100 * MS, TIGHT_NS, 3 * MS, true);
	CU_ASSERT_EQUAL(waited_ns, 0);
}

static void work_ends_the_wait_and_is_reported(void)
{
	start(3 * MS);
	has_work = true;
	CU_ASSERT(poll_for(MS, TIGHT_NS, 3 * MS, false) > 0);
	CU_ASSERT_EQUAL(waited_ns, 0);
}

static void waiting_outlasts_the_preemptions_and_then_stops(void)
{
	start(3 * MS);
	poll_for(600 * MS, TIGHT_NS, WEFT_NEVER, false);
	CU_ASSERT(waited_ns > 400 * MS);
	poll_for(100 * MS, TIGHT_NS, WEFT_NEVER, false);
	CU_ASSERT_EQUAL(waited_ns, 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_rank_that_is_rarely_preempted_never_waits),
		SUITE_CASE(a_tight_loop_on_a_contended_core_mostly_waits_in_short_steps),
		SUITE_CASE(a_rank_that_computes_or_receives_is_not_delayed),
		SUITE_CASE(work_ends_the_wait_and_is_reported),
		SUITE_CASE(waiting_outlasts_the_preemptions_and_then_stops),
	};

	return suite_main("MPI contention", cases, SUITE_COUNT(cases), argc, argv);
}
