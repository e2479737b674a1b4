/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much of a queue's time a bulk sender gets beside leaves that send small packets. The sender always has eight bursts on loan,
 * and time is virtual.
 */
#include "member/switch_private.h"
#include "suite.h"

#include <CUnit/Basic.h>

#define TURN_NS 1000u
#define BURST_NS 20000u
#define SPAN_NS 100000000u
#define WINDOW 8u
#define SMALL_MAX 14u

static struct weft_switch_queue queue;
static struct switch_line bulk, small[SMALL_MAX];
static unsigned int on_loan;

static void release(struct weft_path *path, uint32_t loan_id)
{
	(void)path;
	(void)loan_id;
	CU_ASSERT_TRUE_FATAL(on_loan > 0);
	on_loan--;
}

static void begin(void)
{
	static struct weft_port port = {.release = release};

	memset(&queue, 0, sizeof queue);
	queue.port = &port;
	queue.pacing.round = 2;
	bulk = (struct switch_line){.queue = &queue};
	for (unsigned int i = 0; i < SMALL_MAX; i++)
		small[i] = bulk;
	on_loan = 0;
}

/* In percent, while each of so many leaves sends a small packet at that interval. */
static unsigned int bulk_share(unsigned int senders, uint64_t interval_ns)
{
	uint64_t bulk_ns = 0, due_ns = 0;

	begin();
	for (uint64_t now_ns = 0; now_ns < SPAN_NS;) {
		uint64_t turn_ns = on_loan < WINDOW ? BURST_NS : TURN_NS;
		bool is_pacing = queue.pacing.count;

		for (unsigned int i = 0; now_ns >= due_ns && i < senders; i++)
			switch_pacing_count_small(&small[i]);
		due_ns += now_ns >= due_ns ? interval_ns : 0;
		if (on_loan < WINDOW) {
			on_loan++;
			bulk_ns += BURST_NS;
			weft__switch_pace(&bulk, 0, BURST_NS);
			switch_pacing_count_small(&bulk);
		}
		if (is_pacing)
			weft__switch_pacing_turn(&queue, turn_ns);
		now_ns += turn_ns;
	}
	return (unsigned int)(100 * bulk_ns / SPAN_NS);
}

static void bulk_gets_its_equal_share_beside_busy_leaves(void)
{
	unsigned int beside_one = bulk_share(1, 20000), beside_all = bulk_share(SMALL_MAX, 100000);

	CU_ASSERT_TRUE(beside_one >= 45 && beside_one <= 55);
	CU_ASSERT_TRUE(beside_all >= 6 && beside_all <= 8);
}

static void bulk_keeps_the_queue_beside_heartbeats_and_its_own_acks(void)
{
	CU_ASSERT_TRUE(bulk_share(0, SPAN_NS) >= 99);
	CU_ASSERT_TRUE(bulk_share(2, 10000000) >= 98);
}

static void loans_beyond_the_limit_return_at_once_and_those_of_an_ended_leaf_never(void)
{
	begin();
	switch_pacing_count_small(&small[0]);
	for (unsigned int i = 0; i < SWITCH_HELD + 3; i++) {
		on_loan++;
		weft__switch_pace(&bulk, i, BURST_NS);
	}
	CU_ASSERT_EQUAL(on_loan, SWITCH_HELD);
	weft__switch_pacing_forget(&bulk);
	for (unsigned int turns = 0; queue.pacing.count && turns < 1000; turns++)
		weft__switch_pacing_turn(&queue, TURN_NS);
	CU_ASSERT_EQUAL(queue.pacing.count, 0);
	CU_ASSERT_EQUAL(on_loan, SWITCH_HELD);
}

static void leaves_that_have_ended_hold_up_nothing(void)
{
	begin();
	for (unsigned int i = 0; i < 1000; i++) {
		small[0] = bulk;
		switch_pacing_count_small(&small[0]);
		weft__switch_pacing_forget(&small[0]);
	}
	on_loan++;
	weft__switch_pace(&bulk, 0, BURST_NS);
	CU_ASSERT_EQUAL(on_loan, 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(bulk_gets_its_equal_share_beside_busy_leaves),
		SUITE_CASE(bulk_keeps_the_queue_beside_heartbeats_and_its_own_acks),
		SUITE_CASE(loans_beyond_the_limit_return_at_once_and_those_of_an_ended_leaf_never),
		SUITE_CASE(leaves_that_have_ended_hold_up_nothing),
	};

	return suite_main("switch pacing", cases, SUITE_COUNT(cases), argc, argv);
}
