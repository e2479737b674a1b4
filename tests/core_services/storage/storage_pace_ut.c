/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When a disk counts as slow.
 */
#include "storage/pace.h"
#include "suite.h"

#include <CUnit/CUnit.h>

#define MS UINT64_C(1000000)

static void one_hiccup_is_not_slow_and_one_quick_write_not_well(void)
{
	struct pace pace = {0};

	for (unsigned int i = 1; i <= 40; i++) {
		weft__pace_note(&pace, i % 4 ? 900 * MS : MS, 4096);
		CU_ASSERT(!pace.slow);
	}
	for (unsigned int i = 0; i < 4; i++)
		weft__pace_note(&pace, 100 * MS, 4096);
	for (unsigned int i = 1; i <= 48; i++) {
		CU_ASSERT(pace.slow);
		weft__pace_note(&pace, i % 8 || i > 40 ? MS : 100 * MS, 4096);
	}
	CU_ASSERT(!pace.slow);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(one_hiccup_is_not_slow_and_one_quick_write_not_well),
	};

	return suite_main("pace", cases, SUITE_COUNT(cases), argc, argv);
}
