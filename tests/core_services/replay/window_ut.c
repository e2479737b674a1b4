/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The size of a primary's batches.
 */
#include "replay/replication/window.h"
#include "suite.h"

#include <CUnit/Basic.h>

static void the_window_grows_while_it_is_full_and_shrinks_when_backups_are_slow(void)
{
	struct commit_window window = {0};

	weft__commit_window_update(&window, WINDOW_STEP_BYTES - 1, 0);
	CU_ASSERT(commit_window_bytes(&window) == WINDOW_STEP_BYTES);
	for (int i = 0; i < 10; i++)
		weft__commit_window_update(&window, commit_window_bytes(&window), 0);
	CU_ASSERT(commit_window_bytes(&window) == WINDOW_STEPS_MAX * WINDOW_STEP_BYTES);
	for (int i = 0; i < 2; i++)
		weft__commit_window_update(&window, commit_window_bytes(&window), REPLICA_LAG_NS / 2);
	CU_ASSERT(commit_window_bytes(&window) == WINDOW_STEP_BYTES);
}

static void only_bulk_waits_for_more_messages(void)
{
	struct commit_window window = {0};

	weft__commit_window_update(&window, 10000, 0);
	CU_ASSERT(weft__commit_window_linger_ns(&window, 100, 4000) == 0);
	weft__commit_window_update(&window, WINDOW_STEP_BYTES, 0);
	CU_ASSERT(weft__commit_window_linger_ns(&window, 100, 4000) == 1000);
	CU_ASSERT(weft__commit_window_linger_ns(&window, WINDOW_STEP_BYTES, 4000) == 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_window_grows_while_it_is_full_and_shrinks_when_backups_are_slow),
		SUITE_CASE(only_bulk_waits_for_more_messages),
	};

	return suite_main("window", cases, SUITE_COUNT(cases), argc, argv);
}
