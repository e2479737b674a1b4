/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/limiter.h"
#include "suite.h"

#include <CUnit/Basic.h>

/* Fails as often as that address may, and returns how often that was. */
static unsigned int exhaust(struct limiter *limiter, uint32_t host, uint64_t now_ns)
{
	const union ip_address address = {.v4 = {.sin_family = AF_INET, .sin_addr.s_addr = host}};
	unsigned int count = 0;

	for (; count < 100 && limiter_allows(limiter, &address, now_ns); count++)
		limiter_note_failure(limiter, &address, now_ns);
	return count;
}

static void an_address_gets_a_burst_and_then_one_attempt_per_interval(void)
{
	struct limiter limiter = {0};

	CU_ASSERT_EQUAL(exhaust(&limiter, 1, 1), LIMITER_BURST);
	CU_ASSERT_EQUAL(exhaust(&limiter, 2, 1), LIMITER_BURST);
	CU_ASSERT_EQUAL(exhaust(&limiter, 1, LIMITER_INTERVAL_NS), 0);
	CU_ASSERT_EQUAL(exhaust(&limiter, 1, LIMITER_INTERVAL_NS + 1), 1);
	CU_ASSERT_EQUAL(exhaust(&limiter, 1, 1000 * LIMITER_INTERVAL_NS), LIMITER_BURST);
}

static void a_full_table_forgets_nobody_and_the_rest_share_a_bucket(void)
{
	struct limiter limiter = {0};

	for (uint32_t host = 0; host <= LIMITER_ADDRESSES; host++)
		CU_ASSERT_EQUAL(exhaust(&limiter, host, 1), LIMITER_BURST);
	CU_ASSERT_EQUAL(exhaust(&limiter, 1000, 1), 0);
	CU_ASSERT_EQUAL(exhaust(&limiter, 0, 1), 0);
	CU_ASSERT_EQUAL(exhaust(&limiter, 1000, LIMITER_BURST * LIMITER_INTERVAL_NS + 1), LIMITER_BURST);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(an_address_gets_a_burst_and_then_one_attempt_per_interval),
		SUITE_CASE(a_full_table_forgets_nobody_and_the_rest_share_a_bucket),
	};

	return suite_main("limiter", cases, SUITE_COUNT(cases), argc, argv);
}
