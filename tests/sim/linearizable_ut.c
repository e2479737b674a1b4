/* SPDX-License-Identifier: Apache-2.0 */
#include "linearizable.h"
#include "seed.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <weft/random.h>

#define GET(value, from, to) ((struct operation){OPERATION_GET, false, 0, value, from, to})
#define PUT(value, from, to) ((struct operation){OPERATION_PUT, false, 0, value, from, to})
#define CAS(old, value, from, to) ((struct operation){OPERATION_CAS, false, old, value, from, to})
#define REFUSED(old, from, to) ((struct operation){OPERATION_CAS, true, old, 99, from, to})
#define HOLDS(...) is_linearizable((struct operation[]){__VA_ARGS__}, SUITE_COUNT(((struct operation[]){__VA_ARGS__})))
#define SMALL 6

static void a_read_sees_a_write_that_has_returned_or_been_seen(void)
{
	CU_ASSERT(HOLDS(PUT(1, 1, 9), GET(0, 2, 3), GET(1, 4, 5)));
	CU_ASSERT(!HOLDS(PUT(1, 1, 9), GET(1, 2, 3), GET(0, 4, 5)));
	CU_ASSERT(!HOLDS(PUT(1, 1, 2), GET(0, 3, 4)));
	CU_ASSERT(!HOLDS(GET(1, 1, 2), PUT(1, 3, 4)));
}

static void of_two_swaps_exactly_one_wins(void)
{
	CU_ASSERT(HOLDS(REFUSED(0, 1, 4), CAS(0, 2, 2, 3)));
	CU_ASSERT(!HOLDS(CAS(0, 1, 1, 4), CAS(0, 2, 2, 3)));
	CU_ASSERT(!HOLDS(REFUSED(0, 1, 4), REFUSED(0, 2, 3)));
}

static void an_unanswered_write_happens_late_or_never_but_not_twice(void)
{
	CU_ASSERT(HOLDS(PUT(1, 1, OPERATION_UNANSWERED), PUT(2, 2, 3), GET(1, 4, 5)));
	CU_ASSERT(HOLDS(CAS(7, 1, 1, OPERATION_UNANSWERED), GET(0, 2, 3)));
	CU_ASSERT(!HOLDS(PUT(1, 1, OPERATION_UNANSWERED), GET(1, 2, 3), PUT(2, 4, 5), GET(1, 6, 7)));
}

/* The definition, word for word. */
static bool some_order_fits(const struct operation *all, unsigned int left, uint64_t value)
{
	for (unsigned int i = 0; i < SMALL; i++) {
		bool fits = (left >> i & 1) && (all[i].type == OPERATION_PUT || all[i].value == value);

		for (unsigned int j = 0; j < SMALL; j++)
			fits &= !(left >> j & 1) || all[j].returned >= all[i].called;
		if (fits && some_order_fits(all, left & ~(1u << i), all[i].value))
			return true;
	}
	return !left;
}

static void it_agrees_with_trying_all_orders(void)
{
	struct operation all[SMALL];
	struct weft_random random;
	unsigned int good = 0;

	weft_random_seed(&random, nth_seed(1));
	for (unsigned int round = 0; round < 2000; round++) {
		for (unsigned int i = 0; i < SMALL; i++) {
			uint64_t value = weft_random_below(&random, 3), end = i + weft_random_below(&random, 4);

			all[i] = weft_random_below(&random, 2) ? PUT(value, i, end) : GET(value, i, end);
		}
		good += is_linearizable(all, SMALL);
		CU_ASSERT_EQUAL(is_linearizable(all, SMALL), some_order_fits(all, (1u << SMALL) - 1, 0));
	}
	CU_ASSERT(good > 200 && good < 1800);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_read_sees_a_write_that_has_returned_or_been_seen),
		SUITE_CASE(of_two_swaps_exactly_one_wins),
		SUITE_CASE(an_unanswered_write_happens_late_or_never_but_not_twice),
		SUITE_CASE(it_agrees_with_trying_all_orders),
	};

	return suite_main("linearizable", cases, SUITE_COUNT(cases), argc, argv);
}
