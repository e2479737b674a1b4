/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When the progress thread takes over.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <unistd.h>
#include <weft_internal/progress.h>

#define HOUR_MS 3600000

static atomic_uint background_polls;

static void do_nothing(struct weft__progress *progress)
{
	(void)progress;
}

static bool count_poll(struct weft__progress *progress)
{
	(void)progress;
	atomic_fetch_add_explicit(&background_polls, 1, memory_order_relaxed);
	return false;
}

static bool arm(struct weft__progress *progress, uint64_t now_ns, uint64_t *next_ns)
{
	(void)progress;
	*next_ns = now_ns + PATIENCE_NS;
	return true;
}

static void after_a_watched_send_it_does_not_wait_for_its_period(void)
{
	static const struct weft__progress_ops ops = {do_nothing, count_poll, arm, do_nothing};
	static struct weft__progress progress;

	CU_ASSERT_EQUAL_FATAL(weft__progress_start(&progress, &ops, false, HOUR_MS), 0);
	for (unsigned int round = 0; round < 3; round++) {
		unsigned int before;

		weft__progress_enter(&progress);
		before = atomic_load_explicit(&background_polls, memory_order_relaxed);
		weft__progress_count_poll(&progress);
		weft__progress_watch(&progress);
		weft__progress_leave(&progress);
		CU_ASSERT_TRUE(PATIENCE_UNTIL(usleep(1000),
					      atomic_load_explicit(&background_polls, memory_order_relaxed) > before));
	}
	weft__progress_stop(&progress);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(after_a_watched_send_it_does_not_wait_for_its_period),
	};

	return suite_main("progress", cases, SUITE_COUNT(cases), argc, argv);
}
