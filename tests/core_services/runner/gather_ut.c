/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Proves, with a model of a disk that does one write at a time, that gathering helps clients that come back and hardly harms others.
 */
#include "runner/gather.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <weft/hash.h>

#define STEP_NS UINT64_C(4000) /* in which one client can ask */
#define SYNC_NS (100 * STEP_NS)
#define RUN_NS (5000 * SYNC_NS)

struct load {
	unsigned int clients;        /* that ask again when they are answered */
	unsigned int stranger_steps; /* between two others, on average; 0: there are none */
};

/* The mean time until an answer. */
static double latency_steps(struct load load, bool gathering)
{
	unsigned int thinking = load.clients, unsent = 0, queued = 0, writing = 0;
	uint64_t written_ns = 0, waited = 0, answers = 0;
	struct gather gather = {0};

	for (uint64_t now_ns = STEP_NS; now_ns < RUN_NS; now_ns += STEP_NS) {
		unsent += thinking || (load.stranger_steps && weft_hash_u64(now_ns) % load.stranger_steps == 0);
		thinking -= thinking > 0;
		if (!gathering || !weft__gather_holds(&gather, unsent, queued + writing, SYNC_NS, now_ns)) {
			queued += unsent;
			unsent = 0;
		}
		if (writing && now_ns >= written_ns) {
			weft__gather_note_answer(&gather, now_ns);
			thinking += load.clients ? writing : 0;
			answers += writing;
			writing = 0;
		}
		if (!writing) {
			writing = queued;
			queued = 0;
			written_ns = now_ns + SYNC_NS;
		}
		waited += unsent + queued + writing;
	}
	return (double)waited / (double)answers;
}

static double slowdown(struct load load)
{
	return latency_steps(load, true) / latency_steps(load, false);
}

static void clients_that_come_back_wait_for_one_write_instead_of_two(void)
{
	CU_ASSERT(slowdown((struct load){.clients = 4}) < 0.6);
	CU_ASSERT(slowdown((struct load){.clients = 16}) < 0.7);
	CU_ASSERT(slowdown((struct load){.clients = 64}) < 0.9);
}

static void clients_that_take_longer_than_a_write_are_seldom_waited_for(void)
{
	CU_ASSERT(slowdown((struct load){.clients = 220}) < 1.05);
}

static void a_client_alone_never_waits(void)
{
	CU_ASSERT(slowdown((struct load){.clients = 1}) <= 1);
}

static void those_that_come_at_random_are_seldom_waited_for(void)
{
	for (unsigned int steps = 2; steps <= 512; steps *= 2)
		CU_ASSERT(slowdown((struct load){.stranger_steps = steps}) < 1.05);
}

static struct gather after_a_crowd(uint64_t commit_ns)
{
	struct gather gather = {0};

	CU_ASSERT_FALSE(weft__gather_holds(&gather, 10, 0, SYNC_NS, RUN_NS - commit_ns));
	weft__gather_note_answer(&gather, RUN_NS);
	return gather;
}

static void the_wait_has_an_end_whatever_the_disk(void)
{
	struct gather gather = after_a_crowd(RUN_NS / 2);

	CU_ASSERT_TRUE(weft__gather_holds(&gather, 1, 0, RUN_NS, RUN_NS));
	CU_ASSERT_EQUAL(gather.deadline_ns, RUN_NS + GATHER_MAX_NS);
	CU_ASSERT_FALSE(weft__gather_holds(&gather, 2, 0, RUN_NS, RUN_NS + GATHER_MAX_NS));
	CU_ASSERT_EQUAL(gather.deadline_ns, 0);
}

static void a_disk_that_no_commit_waits_for_makes_no_wait_longer(void)
{
	struct gather gather = after_a_crowd(SYNC_NS);

	CU_ASSERT_TRUE(weft__gather_holds(&gather, 1, 0, 25 * SYNC_NS, RUN_NS));
	CU_ASSERT_FALSE(weft__gather_holds(&gather, 1, 0, 25 * SYNC_NS, RUN_NS + 3 * SYNC_NS));
}

static void nobody_waits_for_a_crowd_of_long_ago_or_without_a_disk(void)
{
	struct gather gather = after_a_crowd(SYNC_NS);

	CU_ASSERT_FALSE(weft__gather_holds(&gather, 1, 0, SYNC_NS, 2 * RUN_NS));
	gather = after_a_crowd(SYNC_NS);
	CU_ASSERT_TRUE(weft__gather_holds(&gather, 1, 0, SYNC_NS, RUN_NS));
	CU_ASSERT_FALSE(weft__gather_holds(&gather, 1, 0, 0, RUN_NS));
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(clients_that_come_back_wait_for_one_write_instead_of_two),
		SUITE_CASE(clients_that_take_longer_than_a_write_are_seldom_waited_for),
		SUITE_CASE(a_client_alone_never_waits),
		SUITE_CASE(those_that_come_at_random_are_seldom_waited_for),
		SUITE_CASE(the_wait_has_an_end_whatever_the_disk),
		SUITE_CASE(a_disk_that_no_commit_waits_for_makes_no_wait_longer),
		SUITE_CASE(nobody_waits_for_a_crowd_of_long_ago_or_without_a_disk),
	};

	return suite_main("gather", cases, SUITE_COUNT(cases), argc, argv);
}
