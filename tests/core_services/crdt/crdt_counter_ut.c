/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counters over weeks of virtual time, and at their limits.
 */
#include "replicas.h"
#include "suite.h"

static void fill_store(void)
{
	static char value[WEFT_STATE_VALUE_MAX];
	unsigned int count = 0;
	char key[16];

	memset(value, 'v', sizeof value);
	for (size_t len_bytes = sizeof value - 1; len_bytes; len_bytes /= 2) {
		value[len_bytes] = '\0';
		do
			snprintf(key, sizeof key, "%u", count++);
		while (try_write(0, WEFT_STATE_MAP, "map", key, value) == 0);
	}
	heal();
}

static void pass_weeks(unsigned int count)
{
	for (; count; count--) {
		net.now_ns += CRDT_RETENTION_NS;
		run(300);
	}
}

static void increments_count_however_late_they_arrive(void)
{
	reset(suite_seed());
	increment(0, 2);
	increment(2, 20);
	heal();
	partition();
	for (unsigned int host = 0, amount = 1; host < 4; host++, amount *= 10)
		increment(host, amount);
	pass_weeks(60);
	heal();
	for (unsigned int host = 0; host < HOSTS; host++)
		CU_ASSERT_STRING_EQUAL(show(host, "counter", WEFT_STATE_ALL), "1133");
}

static void a_full_store_refuses_a_new_share_and_loses_no_increment(void)
{
	const struct weft_state_item item = {"counter", "", .count = 1, .type = WEFT_STATE_COUNTER};

	reset(suite_seed());
	increment(0, 2);
	increment(2, 20);
	heal();
	fill_store();
	partition();
	for (int week = 0; week < 4; week++) {
		increment(0, 100);
		increment(2, 1000);
		pass_weeks(1);
	}
	CU_ASSERT_EQUAL(weft__crdt_write(at(1), &item), -WEFT_EQUOTA);
	heal();
	CU_ASSERT_STRING_EQUAL(show(1, "counter", WEFT_STATE_ALL), "4422");
	CU_ASSERT_EQUAL(weft__crdt_remove(at(1), "counter", ""), 0);
	increment(1, 4422);
}

static void write_as_version_0_1(const char *value, uint64_t epoch, int64_t amount)
{
	const struct weft_state_item item = {
		"counter", "", value, strlen(value), amount, "old", .type = WEFT_STATE_COUNTER};
	union crdt_record_buffer buffer;

	CU_ASSERT_EQUAL_FATAL(weft__crdt_encode(&item, &buffer), 0);
	buffer.record.epoch = epoch;
	CU_ASSERT_EQUAL(weft__crdt_commit(at(4), &buffer.record), 0);
}

static void a_base_of_version_0_1_hides_only_the_totals_of_that_version(void)
{
	uint64_t epoch;

	reset(suite_seed());
	epoch = at(0)->time.wall_ns / CRDT_RETENTION_NS;
	increment(0, 1);
	write_as_version_0_1("", epoch, 10);
	write_as_version_0_1("base", epoch + 1, 10);
	write_as_version_0_1("", epoch + 1, 100);
	write_as_version_0_1("", epoch + 2, 1000);
	heal();
	CU_ASSERT_STRING_EQUAL(show(1, "counter", WEFT_STATE_ALL), "1111");
}

static void a_counter_refuses_to_overflow_and_saturates_after_a_merge(void)
{
	struct weft_state_item item = {"counter", "", .count = 1, .type = WEFT_STATE_COUNTER};

	reset(suite_seed());
	increment(0, INT64_MAX);
	increment(1, 5);
	CU_ASSERT_EQUAL(weft__crdt_write(at(0), &item), -WEFT_ERANGE);
	run(300);
	CU_ASSERT_EQUAL(replicas[2].overflows, 1);
	CU_ASSERT_STRING_EQUAL(show(2, "counter", WEFT_STATE_ALL), "9223372036854775807");
	CU_ASSERT_EQUAL(weft__crdt_write(at(2), &item), -WEFT_ERANGE);
	increment(2, -INT64_MAX);
	CU_ASSERT_STRING_EQUAL(show(2, "counter", WEFT_STATE_ALL), "5");
	run(200);
	CU_ASSERT_EQUAL(replicas[2].overflows, 0);
	item.count = -2; /* the sum would fit, but not this host's share */
	CU_ASSERT_EQUAL(weft__crdt_write(at(2), &item), -WEFT_ERANGE);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(increments_count_however_late_they_arrive),
		SUITE_CASE(a_full_store_refuses_a_new_share_and_loses_no_increment),
		SUITE_CASE(a_base_of_version_0_1_hides_only_the_totals_of_that_version),
		SUITE_CASE(a_counter_refuses_to_overflow_and_saturates_after_a_merge),
	};

	return suite_main("crdt_counter", cases, SUITE_COUNT(cases), argc, argv);
}
