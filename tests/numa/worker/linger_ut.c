/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that a worker lingers only while work is dense, and not beside a thread that keeps the core.
 */
#include "suite.h"
#include "worker/linger.h"

#include <CUnit/Basic.h>
#include <weft/worker.h>

#define US UINT64_C(1000)
#define MS (1000 * US)
#define START_NS (5000 * MS)

static void gaps(struct weft__linger *linger, unsigned int count, uint64_t gap_ns)
{
	while (count--)
		weft__linger_note_gap(linger, gap_ns);
}

static bool lingers_at(const struct weft__linger *linger, uint64_t now_ns)
{
	return weft__linger_stays_awake(linger, now_ns, now_ns);
}

static void dense_work_is_awaited_awake_for_a_while(void)
{
	struct weft__linger linger = {0};

	gaps(&linger, 1000, 200 * US);
	CU_ASSERT_TRUE(weft__linger_stays_awake(&linger, START_NS, START_NS + 400 * US));
	CU_ASSERT_FALSE(weft__linger_stays_awake(&linger, START_NS, START_NS + 500 * US));
	gaps(&linger, 1, 10 * MS);
	CU_ASSERT_TRUE(lingers_at(&linger, START_NS));
	gaps(&linger, 2, 10 * MS);
	CU_ASSERT_FALSE(lingers_at(&linger, START_NS));
}

static void requests_of_a_few_steps_now_and_then_are_awaited_asleep(void)
{
	struct weft__linger linger = {0};

	for (int i = 0; i < 100; i++) {
		gaps(&linger, 10, 20 * US);
		CU_ASSERT_FALSE(lingers_at(&linger, START_NS));
		gaps(&linger, 1, 10 * MS);
	}
}

static void a_thread_that_keeps_the_core_is_seldom_given_it(void)
{
	struct weft__linger linger = {0};
	unsigned int slices = 0;
	uint64_t now_ns;

	gaps(&linger, 1000, 20 * US);
	for (now_ns = START_NS; now_ns < START_NS + 10000 * MS; now_ns += 3 * MS) {
		if (lingers_at(&linger, now_ns)) {
			weft__linger_note_yield(&linger, now_ns, now_ns + 3 * MS);
			slices++;
		}
	}
	CU_ASSERT(slices >= 10 && slices <= 20);
	/* It has gone, and a single stall is soon forgotten. */
	now_ns += 2000 * MS;
	weft__linger_note_yield(&linger, now_ns, now_ns + 15 * MS);
	CU_ASSERT_TRUE(lingers_at(&linger, now_ns + 16 * MS));
}

static unsigned int work_every_other_turn(void *user)
{
	return ++*(unsigned int *)user % 2;
}

static void a_worker_comes_to_yield_and_goes_back_to_sleep(void)
{
	unsigned int turns = 0;
	struct weft_poller poller = {.poll = work_every_other_turn, .user = &turns};
	struct weft_worker_stats stats = {0};
	struct weft_worker_opts opts;
	struct weft_worker *worker;

	weft_worker_opts_init(&opts, sizeof opts);
	opts.idle = WEFT_IDLE_LINGER;
	opts.backstop_ns = MS;
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(&opts, &worker), 0);
	weft_worker_add_poller(worker, &poller);
	for (int i = 0; i < 1000000 && !stats.yields; i++) {
		weft_worker_turn(worker, WEFT_NEVER);
		weft_worker_describe(worker, &stats);
	}
	CU_ASSERT(stats.yields && !stats.sleeps && stats.fenced);
	weft_worker_remove_poller(worker, &poller);
	for (int i = 0; i < 1000000 && !stats.sleeps; i++) {
		weft_worker_turn(worker, WEFT_NEVER);
		weft_worker_describe(worker, &stats);
	}
	CU_ASSERT_EQUAL(stats.sleeps, 1);
	weft_worker_close(&worker);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(dense_work_is_awaited_awake_for_a_while),
		SUITE_CASE(requests_of_a_few_steps_now_and_then_are_awaited_asleep),
		SUITE_CASE(a_thread_that_keeps_the_core_is_seldom_given_it),
		SUITE_CASE(a_worker_comes_to_yield_and_goes_back_to_sleep),
	};

	return suite_main("linger", cases, SUITE_COUNT(cases), argc, argv);
}
