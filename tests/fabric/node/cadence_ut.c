/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When an idle network is left out of turns, and when a call gets several.
 */
#include "node/cadence.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define MS UINT64_C(1000000)

static uint64_t update_after(struct weft__cadence *cadence, uint64_t gap_ns)
{
	return weft__cadence_update(cadence, cadence->updated_ns + gap_ns);
}

static bool is_idle_with(struct weft__cadence *cadence, bool has_local_traffic, bool has_network_traffic)
{
	for (int i = 0; i < 100; i++) {
		cadence->has_local_traffic = has_local_traffic;
		cadence->has_network_traffic = has_network_traffic && i % 10 == 0;
		CU_ASSERT_EQUAL(update_after(cadence, WEFT__CADENCE_NS), 0);
	}
	return cadence->is_network_idle;
}

static void a_network_is_left_out_only_while_all_traffic_is_local(void)
{
	struct weft__cadence cadence = {0};

	CU_ASSERT_TRUE(is_idle_with(&cadence, true, false));
	CU_ASSERT_FALSE(is_idle_with(&cadence, true, true));
	CU_ASSERT_TRUE(is_idle_with(&cadence, true, false));
	CU_ASSERT_FALSE(is_idle_with(&cadence, false, false));
}

static void a_network_is_left_out_until_its_first_packet(void)
{
	struct weft__cadence cadence = {0};

	CU_ASSERT_TRUE(is_idle_with(&cadence, false, false));
	CU_ASSERT_FALSE(is_idle_with(&cadence, false, true));
	CU_ASSERT_FALSE(is_idle_with(&cadence, false, false));
}

static void a_rare_caller_catches_up_for_a_bounded_time(void)
{
	struct weft__cadence cadence = {0};
	uint64_t until_ns = 0;

	for (int i = 0; i < 4; i++) {
		CU_ASSERT_EQUAL(update_after(&cadence, WEFT__CADENCE_NS), 0); /* MPI_Test may poll twice */
		until_ns = update_after(&cadence, 5000 * MS);
	}
	CU_ASSERT_EQUAL(until_ns, cadence.updated_ns + 2 * MS);
	until_ns = update_after(&cadence, MS / 2);
	CU_ASSERT_EQUAL(until_ns, cadence.updated_ns + MS / 2);
}

static void a_descheduled_poller_keeps_its_short_turns(void)
{
	struct weft__cadence cadence = {0};

	for (int i = 0; i < 1000; i++)
		CU_ASSERT_EQUAL(update_after(&cadence, i % 10 ? WEFT__CADENCE_NS : 10 * MS), 0);
}

static void a_call_waits_for_connects_in_proportion_to_its_gap(void)
{
	struct weft__cadence cadence = {0};

	CU_ASSERT_EQUAL(weft__cadence_connect_wait_ns(&cadence, 5000 * MS), 0); /* the first call has no gap */
	(void)update_after(&cadence, MS);
	CU_ASSERT_EQUAL(weft__cadence_connect_wait_ns(&cadence, 11 * MS), 0);
	CU_ASSERT_EQUAL(weft__cadence_connect_wait_ns(&cadence, 101 * MS), 2 * MS);
	CU_ASSERT_EQUAL(weft__cadence_connect_wait_ns(&cadence, 5000 * MS), 20 * MS);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_network_is_left_out_only_while_all_traffic_is_local),
		SUITE_CASE(a_network_is_left_out_until_its_first_packet),
		SUITE_CASE(a_rare_caller_catches_up_for_a_bounded_time),
		SUITE_CASE(a_descheduled_poller_keeps_its_short_turns),
		SUITE_CASE(a_call_waits_for_connects_in_proportion_to_its_gap),
	};

	return suite_main("node cadence", cases, SUITE_COUNT(cases), argc, argv);
}
