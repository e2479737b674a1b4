/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves that numbers, sizes, durations and lists are read with the right values, and that errors show what is valid.
 */
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define SECOND_NS UINT64_C(1000000000)
#define REFUSED UINT64_C(0xdead) /* the result is written only on success */
#define JOINED_BYTES 64

struct row {
	const char *text;
	uint64_t value;
};

static int parse_seconds(const char *text, uint64_t min, uint64_t max, uint64_t *out)
{
	return weft_parse_duration(text, SECOND_NS, min, max, out);
}

static void check(int (*parse)(const char *, uint64_t, uint64_t, uint64_t *), const struct row *rows, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		uint64_t value = REFUSED;
		int rc = parse(rows[i].text, 0, UINT64_MAX, &value);

		if (value != rows[i].value)
			printf("\"%s\" gives %llu\n", rows[i].text, (unsigned long long)value);
		CU_ASSERT_EQUAL(value, rows[i].value);
		CU_ASSERT_EQUAL(rc, rows[i].value == REFUSED ? -WEFT_EINVAL : 0);
	}
}

static void numbers_are_whole_and_decimal(void)
{
	/* clang-format off */
	static const struct row rows[] = {
		{"0", 0}, {"010", 10}, {" 7\r\n", 7}, {"18446744073709551615", UINT64_MAX},
		{"18446744073709551616", REFUSED}, {"", REFUSED}, {"-1", REFUSED}, {"1.0", REFUSED}, {"1 2", REFUSED},
		{"0x10", REFUSED}, {"1K", REFUSED},
	};
	/* clang-format on */

	check(weft_parse_number, rows, SUITE_COUNT(rows));
}

static void sizes_have_binary_and_decimal_units(void)
{
	/* clang-format off */
	static const struct row rows[] = {
		{"0", 0}, {"010", 10}, {"12B", 12}, {"4K", 4096}, {"+4k", 4096}, {"4kB", 4000}, {"1.1K", 1126},
		{"512M", 512 << 20}, {"512m", 512 << 20}, {"512Mi", 512 << 20}, {" 512 MiB\n", 512 << 20},
		{"1GB", 1000000000}, {"1.5G", 3 << 29}, {"2T", UINT64_C(2) << 40}, {"18446744073709551615", UINT64_MAX},
		{"18446744073709551616", REFUSED}, {"16777216T", REFUSED}, {"1e9999", REFUSED}, {"", REFUSED},
		{"M", REFUSED}, {"-1", REFUSED}, {"1.5", REFUSED}, {"1.000", REFUSED}, {"1,5G", REFUSED},
		{"1G1M", REFUSED}, {"1Mbit", REFUSED}, {"inf", REFUSED}, {"0x1B", REFUSED}, {"1 2", REFUSED},
	};
	/* clang-format on */

	check(weft_parse_size, rows, SUITE_COUNT(rows));
}

static void durations_have_fractions_and_several_units(void)
{
	/* clang-format off */
	static const struct row rows[] = {
		{"0", 0}, {"5", 5 * SECOND_NS}, {".5", 500000000}, {"5.", 5 * SECOND_NS}, {"+1e-3s", 1000000},
		{"0x10", 16 * SECOND_NS}, {"7ns", 7}, {"7us", 7000}, {"7\u00b5s", 7000}, {"250ms", 250000000},
		{"0.29s", 290000000}, {"1.5s", 1500000000}, {"1m30s", 90 * SECOND_NS}, {" 1 min 30 sec ", 90 * SECOND_NS},
		{"1d1h", 90000 * SECOND_NS}, {"9223372036854ms", UINT64_C(9223372036854000000)},
		{"", REFUSED}, {"s", REFUSED}, {".", REFUSED}, {"-1s", REFUSED}, {"1m30", REFUSED}, {"1m-30s", REFUSED},
		{"1M", REFUSED}, {"1,5s", REFUSED}, {"1.2.3", REFUSED}, {"nan", REFUSED}, {"213504d", REFUSED},
	};
	/* clang-format on */
	uint64_t value = REFUSED;

	check(parse_seconds, rows, SUITE_COUNT(rows));
	CU_ASSERT_EQUAL(weft_parse_duration("5", 0, 0, UINT64_MAX, &value), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_parse_duration("0", 0, 0, UINT64_MAX, &value), 0);
	CU_ASSERT_EQUAL(value, 0);
}

static void errors_show_the_forms_or_the_limit(void)
{
	uint64_t value;

	CU_ASSERT_EQUAL(weft_parse_size("lots", 0, 1, &value), -WEFT_EINVAL);
	CU_ASSERT_STRING_EQUAL(weft_last_error(), "\"lots\" is not a size such as 4096, 64K, 512MiB, 1.5G or 1GB");
	CU_ASSERT_EQUAL(weft_parse_size("8MB", 8 << 20, 8 << 20, &value), -WEFT_EINVAL);
	CU_ASSERT_STRING_EQUAL(weft_last_error(), "\"8MB\" is too small: the minimum is 8MiB");
	CU_ASSERT_EQUAL(weft_parse_size("8M", 8 << 20, 8 << 20, &value), 0);
	CU_ASSERT_EQUAL(parse_seconds("61m", 0, 3600 * SECOND_NS, &value), -WEFT_EINVAL);
	CU_ASSERT_STRING_EQUAL(weft_last_error(), "\"61m\" is too large: the maximum is 1h");
	CU_ASSERT_EQUAL(weft_parse_number("8", 1, 7, &value), -WEFT_EINVAL);
	CU_ASSERT_STRING_EQUAL(weft_last_error(), "\"8\" is not a whole number from 1 to 7");
}

static int join(void *arg, char *item)
{
	char *joined = arg;
	size_t len = strlen(joined);

	snprintf(joined + len, JOINED_BYTES - len, "<%s>", item);
	return strcmp(item, "stop") == 0 ? -WEFT_ECANCELED : 0;
}

static void lists_lose_white_space_and_empty_items(void)
{
	char joined[JOINED_BYTES] = "";

	CU_ASSERT_EQUAL(weft_parse_list(NULL, ',', join, joined), 0);
	CU_ASSERT_EQUAL(weft_parse_list(" a, b c\t,, ,d+e,\n", ',', join, joined), 0);
	CU_ASSERT_EQUAL(weft_parse_list("f + stop + g", '+', join, joined), -WEFT_ECANCELED);
	CU_ASSERT_STRING_EQUAL(joined, "<a><b c><d+e><f><stop>");
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(numbers_are_whole_and_decimal),
		SUITE_CASE(sizes_have_binary_and_decimal_units),
		SUITE_CASE(durations_have_fractions_and_several_units),
		SUITE_CASE(errors_show_the_forms_or_the_limit),
		SUITE_CASE(lists_lose_white_space_and_empty_items),
	};

	return suite_main("parse", cases, SUITE_COUNT(cases), argc, argv);
}
