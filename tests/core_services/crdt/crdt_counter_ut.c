/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Counters over weeks of virtual time, and at their limits.
 */
#include "replicas.h"
#include "suite.h"

/* Leaves counters no room, with 200 entries. */
static void fill_store(void)
{
	static char value[WEFT_STATE_VALUE_MAX];

	memset(value, 'v', sizeof value - 1);
	for (int i = 0; i < 200; i++)
		put(0, WEFT_STATE_MAP, "map", (char[]){(char)(i + 1), 0}, value);
	heal();
}

static void pass_weeks(unsigned int count)
{
	for (; count; count--) {
		net.now_ns += CRDT_RETENTION_NS;
		run(300);
	}
}

/* Each side continues a total that the other knows, and starts a new one. The sum is 1111 + 22. */
static void increment_during_a_partition_of(unsigned int weeks)
{
	increment(0, 2);
	increment(2, 20);
	heal();
	partition();
	for (unsigned int host = 0, amount = 1; host < 4; host++, amount *= 10)
		increment(host, amount);
	run(300);
	pass_weeks(weeks);
	heal();
	pass_weeks(2);
}

static void increments_count_however_late_they_arrive(void)
{
	reset(suite_seed());
	increment_during_a_partition_of(60);
	for (unsigned int host = 0; host < HOSTS; host++) {
		CU_ASSERT_STRING_EQUAL(show(host, "counter", WEFT_STATE_ALL), "1133");
		CU_ASSERT_STRING_EQUAL(replicas[host].late_counter, "");
	}
}

static void increments_that_miss_a_fold_are_reported(void)
{
	unsigned int reports = 0;

	reset(suite_seed());
	fill_store();
	increment_during_a_partition_of(3);
	for (unsigned int host = 0; host < HOSTS; host++)
		reports += strcmp(replicas[host].late_counter, "counter") == 0;
	CU_ASSERT(reports > 0);
}

static void a_counter_with_too_many_shares_folds_only_its_oldest(void)
{
	reset(suite_seed());
	for (unsigned int i = 0; i < CRDT_SHARES_MAX + 8; i++) {
		net.now_ns += i % 100 ? 0 : CRDT_RETENTION_NS;
		replicas[0].id = i + 1;
		increment(0, 1);
	}
	for (int i = 0; i < 3; i++)
		weft__crdt_compact(at(0));
	CU_ASSERT_EQUAL(replicas[0].store.entries.count, CRDT_SHARES_MAX + 8 - 100 + 1);
	CU_ASSERT_EQUAL(strtoll(show(0, "counter", WEFT_STATE_ALL), NULL, 10), CRDT_SHARES_MAX + 8);
	CU_ASSERT_STRING_EQUAL(replicas[0].late_counter, "");
}

static void the_shares_of_departed_replicas_are_folded_and_counts_stay(void)
{
	reset(suite_seed());
	fill_store();
	for (unsigned int day = 0; day < 120; day++) {
		unsigned int host = day % HOSTS;

		restart(host);
		for (int i = 0; i < 1000 && !replicas[host].has_caught_up; i++) /* or the register's writes conflict */
			run(10);
		increment(host, 2);
		increment(draw(HOSTS), 1);
		put(host, WEFT_STATE_REGISTER, "register", "", "x");
		run(150);
		if (day % 10 < 5) /* so that both sides fold */
			partition();
		net.now_ns += DAY_NS;
		run(150);
		memset(net.side, 0, sizeof net.side);
		run(300);
		CU_ASSERT_EQUAL_FATAL(strtoll(show(draw(HOSTS), "counter", WEFT_STATE_ALL), NULL, 10), 3LL * (day + 1));
	}
	pass_weeks(4);
	CU_ASSERT_STRING_EQUAL(show(0, "counter", WEFT_STATE_ALL), "360");
	CU_ASSERT_EQUAL(replicas[0].store.entries.count, 200 + 2);
}

static void a_counter_refuses_to_overflow_and_saturates_after_a_merge(void)
{
	struct weft_state_item item = {"counter", "", .count = 1, .type = WEFT_STATE_COUNTER};

	reset(suite_seed());
	fill_store();
	increment(0, INT64_MAX);
	increment(1, 5);
	CU_ASSERT_EQUAL(weft__crdt_write(at(0), &item), -WEFT_ERANGE);
	pass_weeks(4); /* folding must not wrap it either */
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
		SUITE_CASE(increments_that_miss_a_fold_are_reported),
		SUITE_CASE(a_counter_with_too_many_shares_folds_only_its_oldest),
		SUITE_CASE(the_shares_of_departed_replicas_are_folded_and_counts_stay),
		SUITE_CASE(a_counter_refuses_to_overflow_and_saturates_after_a_merge),
	};

	return suite_main("crdt_counter", cases, SUITE_COUNT(cases), argc, argv);
}
