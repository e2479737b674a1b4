/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that only sends in a burst wait for the next ones.
 */
#include "common/burst.h"
#include "suite.h"

#include <CUnit/Basic.h>

/* Of ten sends. */
static unsigned int count_held(uint64_t gap_ns, unsigned int sends_per_poll)
{
	struct wmpi_burst burst = {0};
	unsigned int held = 0;

	for (unsigned int i = 0; i < 10; i++)
		held += wmpi_burst_continues(&burst, i / sends_per_poll, 1000000000 + i * gap_ns);
	return held;
}

static void all_but_the_first_two_of_a_burst_wait(void)
{
	CU_ASSERT_EQUAL(count_held(1000, 10), 8);
}

static void only_the_burst_after_a_long_one_waits_from_its_first_send(void)
{
	struct wmpi_burst burst = {0};

	for (int i = 0; i < 16; i++)
		wmpi_burst_continues(&burst, 0, 1000);
	CU_ASSERT_TRUE(wmpi_burst_continues(&burst, 1, 1000));
	CU_ASSERT_FALSE(wmpi_burst_continues(&burst, 2, 1000));
}

static void a_long_burst_reads_the_clock_for_every_eighth_send(void)
{
	struct wmpi_burst burst = {0};
	unsigned int timed = 0;

	for (int i = 0; i < 16 + 32; i++)
		if (!wmpi_burst_skips_clock(&burst, 0)) {
			wmpi_burst_continues(&burst, 0, 1000);
			timed++;
		}
	CU_ASSERT_EQUAL(timed, 16 + 4);
	CU_ASSERT_FALSE(wmpi_burst_skips_clock(&burst, 1));
}

static void the_first_send_after_a_poll_needs_no_clock_unless_it_waits(void)
{
	for (unsigned int length = 1; length < 20; length++) {
		struct wmpi_burst burst = {0};
		bool begins;

		for (unsigned int i = 0; i < length; i++)
			wmpi_burst_continues(&burst, 0, 1000);
		CU_ASSERT_FALSE(wmpi_burst_begins(&burst, 0));
		begins = wmpi_burst_begins(&burst, 1);
		CU_ASSERT_EQUAL(begins, !wmpi_burst_continues(&burst, 1, 1000));
	}
}

static void a_poll_ends_a_burst(void)
{
	CU_ASSERT_EQUAL(count_held(1000, 1), 0);
	CU_ASSERT_EQUAL(count_held(1000, 2), 0);
	CU_ASSERT_EQUAL(count_held(1000, 5), 6);
}

static void sends_with_pauses_between_them_do_not_wait(void)
{
	CU_ASSERT_EQUAL(count_held(50000, 10), 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(all_but_the_first_two_of_a_burst_wait),
						  SUITE_CASE(only_the_burst_after_a_long_one_waits_from_its_first_send),
						  SUITE_CASE(a_long_burst_reads_the_clock_for_every_eighth_send),
						  SUITE_CASE(
							  the_first_send_after_a_poll_needs_no_clock_unless_it_waits),
						  SUITE_CASE(a_poll_ends_a_burst),
						  SUITE_CASE(sends_with_pauses_between_them_do_not_wait)};

	return suite_main("bursts", cases, SUITE_COUNT(cases), argc, argv);
}
