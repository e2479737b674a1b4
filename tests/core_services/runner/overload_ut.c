/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a member waits for its machine, under a virtual clock.
 */
#include "runner/overload.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <weft/random.h>

#define SECOND UINT64_C(1000000000)

static unsigned int length, readings;

static unsigned int read_length(void)
{
	readings++;
	return length;
}

/* How long a member waits at that constant length. */
static uint64_t wait_ns(struct overload *overload, uint64_t from_ns, unsigned int constant)
{
	struct weft_random random;
	uint64_t now_ns = from_ns;

	weft_random_seed(&random, suite_seed());
	for (length = constant; weft__overload_check(overload, now_ns, weft_random_next(&random));
	     now_ns = overload->until_ns)
		CU_ASSERT_FATAL(overload->until_ns > now_ns && overload->until_ns <= now_ns + OVERLOAD_PAUSE_MAX_NS);
	return now_ns - from_ns;
}

static void a_busy_machine_delays_nobody(void)
{
	struct overload overload = {.run_queue_length = read_length};

	CU_ASSERT_EQUAL(wait_ns(&overload, SECOND, WEFT__RUN_QUEUE_OVERLOADED), 0);
}

static void a_member_waits_until_the_queue_has_halved_and_reads_it_once_a_pause(void)
{
	struct overload overload = {.run_queue_length = read_length};

	length = WEFT__RUN_QUEUE_OVERLOADED + 1;
	readings = 0;
	CU_ASSERT(weft__overload_check(&overload, SECOND, SECOND));
	length = 0;
	CU_ASSERT(weft__overload_check(&overload, overload.until_ns - 1, SECOND) && readings == 1);
	length = OVERLOAD_END + 1;
	CU_ASSERT(weft__overload_check(&overload, overload.until_ns, SECOND));
	CU_ASSERT_EQUAL(wait_ns(&overload, overload.until_ns, OVERLOAD_END), 0);
	CU_ASSERT_EQUAL(wait_ns(&overload, overload.until_ns, WEFT__RUN_QUEUE_OVERLOADED), 0);
}

static void no_load_keeps_a_member_out(void)
{
	struct overload overload = {.run_queue_length = read_length};
	uint64_t waited_ns = wait_ns(&overload, SECOND, 100 * OVERLOAD_END);

	CU_ASSERT(waited_ns >= 99 * OVERLOAD_PATIENCE_NS);
	CU_ASSERT(waited_ns <= 99 * OVERLOAD_PATIENCE_NS + OVERLOAD_PAUSE_MAX_NS);
	for (int i = 0; i < 100; i++) /* joining takes many steps */
		CU_ASSERT_EQUAL(wait_ns(&overload, overload.until_ns + SECOND, 101 * OVERLOAD_END - 1), 0);
}

static void an_old_pause_earns_no_patience(void)
{
	struct overload overload = {.run_queue_length = read_length};

	length = 2 * WEFT__RUN_QUEUE_OVERLOADED;
	CU_ASSERT(weft__overload_check(&overload, SECOND, SECOND));
	CU_ASSERT(weft__overload_check(&overload, 100 * OVERLOAD_PATIENCE_NS, SECOND));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_busy_machine_delays_nobody),
		SUITE_CASE(a_member_waits_until_the_queue_has_halved_and_reads_it_once_a_pause),
		SUITE_CASE(no_load_keeps_a_member_out),
		SUITE_CASE(an_old_pause_earns_no_patience),
	};

	return suite_main("overload", cases, SUITE_COUNT(cases), argc, argv);
}
