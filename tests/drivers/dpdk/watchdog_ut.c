/* SPDX-License-Identifier: Apache-2.0 */
#include "dpdk/watchdog.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define NEVER 100000u

static struct watchdog watchdog;
static enum watchdog_verdict verdict;
static uint64_t tx_counter;

static void receive(void)
{
	CU_ASSERT_EQUAL(weft__watchdog_check(&watchdog, &(struct watchdog_sample){.is_up = true, .has_received = true}),
			WATCHDOG_OK);
}

/* Frames are offered in every `period`th check, and none is received. */
static unsigned int checks_until_reset(bool is_up, unsigned int period, bool sends)
{
	unsigned int checks = 0;

	for (verdict = WATCHDOG_OK; verdict == WATCHDOG_OK && checks < NEVER; checks++) {
		struct watchdog_sample sample = {.is_up = is_up, .has_offered = checks % period == 0};

		tx_counter += sends && sample.has_offered;
		sample.tx_counter = weft__watchdog_needs_counter(&watchdog) ? tx_counter : WATCHDOG_UNKNOWN;
		verdict = weft__watchdog_check(&watchdog, &sample);
	}
	return checks;
}

static void a_nic_that_sends_nothing_is_reset_soon(void)
{
	watchdog = (struct watchdog){0};
	CU_ASSERT_TRUE(checks_until_reset(true, 1, false) < WATCHDOG_STALL_CHECKS + 5);
	CU_ASSERT_EQUAL(verdict, WATCHDOG_TX_STALLED);
	CU_ASSERT_TRUE(watchdog.was_stalled);
}

static void one_that_only_receives_nothing_is_reset_ever_more_rarely(void)
{
	watchdog = (struct watchdog){0};
	receive();
	for (unsigned int i = 0; i < WATCHDOG_BACKOFF_MAX + 2; i++) {
		CU_ASSERT_EQUAL(checks_until_reset(true, 10, true),
				WATCHDOG_SILENCE_CHECKS << (i < WATCHDOG_BACKOFF_MAX ? i : WATCHDOG_BACKOFF_MAX));
		CU_ASSERT_EQUAL(verdict, WATCHDOG_RX_SILENT);
	}
	receive();
	CU_ASSERT_EQUAL(watchdog.resets, 0);
}

static void stray_frames_do_not_end_the_backoff_but_traffic_does(void)
{
	watchdog = (struct watchdog){0};
	for (unsigned int i = 0; i < 4; i++) {
		receive();
		CU_ASSERT_EQUAL(checks_until_reset(true, 10, true), WATCHDOG_SILENCE_CHECKS << i);
		CU_ASSERT_FALSE(watchdog.was_stalled);
	}
	for (unsigned int i = 0; i < WATCHDOG_TRAFFIC_CHECKS; i++)
		receive();
	CU_ASSERT_EQUAL(checks_until_reset(true, 10, true), WATCHDOG_SILENCE_CHECKS);
}

static void one_that_is_idle_or_down_or_never_had_a_peer_is_left_alone(void)
{
	watchdog = (struct watchdog){0};
	CU_ASSERT_EQUAL(checks_until_reset(true, 1, true), NEVER);
	CU_ASSERT_EQUAL(checks_until_reset(true, 50, true), NEVER);
	receive();
	CU_ASSERT_EQUAL(checks_until_reset(true, NEVER, true), NEVER);
	CU_ASSERT_EQUAL(checks_until_reset(false, 1, false), NEVER);
}

static unsigned int checks_with_a_stuck_queue(bool is_up, unsigned int period)
{
	struct watchdog_sample sample = {.is_up = is_up, .has_offered = true, .has_received = true};
	unsigned int checks = 0;

	for (verdict = WATCHDOG_OK; verdict == WATCHDOG_OK && checks < NEVER; checks++) {
		sample.has_stuck_queue = checks % period == 0;
		verdict = weft__watchdog_check(&watchdog, &sample);
	}
	return checks;
}

static void a_stuck_queue_is_reset_although_frames_arrive(void)
{
	watchdog = (struct watchdog){0};
	for (unsigned int i = 0; i < 3; i++) {
		CU_ASSERT_EQUAL(checks_with_a_stuck_queue(true, 1), WATCHDOG_STALL_CHECKS << i);
		CU_ASSERT_EQUAL(verdict, WATCHDOG_QUEUE_STUCK);
	}
	CU_ASSERT_EQUAL(checks_with_a_stuck_queue(true, 2), NEVER);
	CU_ASSERT_EQUAL(checks_with_a_stuck_queue(false, 1), NEVER);
	CU_ASSERT_EQUAL(checks_with_a_stuck_queue(true, 1), WATCHDOG_STALL_CHECKS);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_nic_that_sends_nothing_is_reset_soon),
		SUITE_CASE(one_that_only_receives_nothing_is_reset_ever_more_rarely),
		SUITE_CASE(stray_frames_do_not_end_the_backoff_but_traffic_does),
		SUITE_CASE(a_stuck_queue_is_reset_although_frames_arrive),
		SUITE_CASE(one_that_is_idle_or_down_or_never_had_a_peer_is_left_alone),
	};

	return suite_main("the watchdog of a NIC", cases, SUITE_COUNT(cases), argc, argv);
}
