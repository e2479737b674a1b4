/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The end of a required subscriber on another host, on a simulated cluster (request_sim.h).
 */
#include "request_sim.h"
#include "suite.h"

#include <CUnit/CUnit.h>

#define SETTLE_NS (2000 * SIM_MS)

static void subscribe_required(void)
{
	inbox = (struct topic_subscription){.pattern = "reply", .is_required = true};
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &inbox));
	weft__topic_poll(CLIENT);
}

/* A dropping subscriber stays if it has a depth. */
static void open_with_required_subscriber(struct topic_subscription *other)
{
	open_cluster(3, 0);
	CU_ASSERT_FATAL(!other->depth || weft__topic_subscribe(CLIENT, other));
	subscribe_required();
	run_for(SETTLE_NS);
	publish(1);
	run_for(SETTLE_NS);
	CU_ASSERT_EQUAL(replies, 1);
}

static void finish(struct topic_subscription *other)
{
	if (other->depth)
		weft__topic_unsubscribe(CLIENT, other);
	if (!*inbox.pattern)
		subscribe();
	close_cluster();
}

static void messages_on_their_way_are_reported_however_late_the_removal_is(void)
{
	for (unsigned int run = 0; run < 2 * 2 * 4; run++) {
		struct topic_subscription other = {.pattern = "reply", .depth = run & 1};
		bool is_behind = run & 2;

		open_with_required_subscriber(&other);
		sim.delays_interest = (enum sim_hop)(run / 4);
		if (is_behind)
			publish(1);
		unsubscribe();
		run_for(SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_behind ? 2 : 0);
		sim.delays_interest = SIM_NO_HOP;
		run_for(SETTLE_NS);
		publish(1);
		run_for(SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_behind ? 2 : 0);
		finish(&other);
	}
}

static void a_publisher_whose_offer_was_on_its_way_is_told_too(void)
{
	for (enum sim_hop hop = SIM_NO_HOP; hop <= SIM_TO_SESSION; hop++) {
		struct topic_subscription other = {0};
		struct topic_stream *stream;

		open_with_required_subscriber(&other);
		sim.delays_interest = hop;
		CU_ASSERT_FATAL(weft__topic_publisher_open(SESSION(1), "reply", &stream) == 0);
		CU_ASSERT(weft__topic_publish(SESSION(1), stream, "x", 1, NULL) == 0);
		unsubscribe();
		run_for(SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(stream), 1);
		weft__topic_publisher_close(SESSION(1), stream);
		sim.delays_interest = SIM_NO_HOP;
		finish(&other);
	}
}

static void closing_right_after_the_last_message_is_no_loss(void)
{
	for (unsigned int run = 0; run < 2 * 4; run++) {
		struct topic_subscription other = {.pattern = "reply", .depth = run & 1};

		open_with_required_subscriber(&other);
		for (unsigned int i = 0; i < 3; i++)
			publish(1);
		while (replies < 4 && sim.now_ns < 60000 * SIM_MS)
			run_for(SIM_STEP_NS);
		run_for(run / 2 * SIM_STEP_NS);
		unsubscribe();
		run_for(SETTLE_NS);
		CU_ASSERT(replies == 4 && weft__topic_stream_owed(publishers[1]) == 0);
		finish(&other);
	}
}

static void a_removal_waits_for_the_last_acknowledgement(void)
{
	for (unsigned int run = 0; run < 2; run++) {
		struct topic_subscription other = {0};
		bool is_stuck = run;

		open_with_required_subscriber(&other);
		sim.delays_acks = true;
		publish(1);
		run_for(100 * SIM_MS);
		unsubscribe();
		run_for(is_stuck ? SETTLE_NS : 100 * SIM_MS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_stuck ? 2 : 0);
		sim.delays_acks = false;
		run_for(SETTLE_NS);
		CU_ASSERT(replies == 2 && weft_list_empty(&publishers[1]->readers));
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_stuck ? 2 : 0);
		finish(&other);
	}
}

static void a_restart_of_either_weftd_is_not_taken_for_its_end(void)
{
	for (unsigned int run = 0; run < 2 * 2; run++) {
		struct topic_subscription other = {0};

		open_with_required_subscriber(&other);
		sim_kill(run & 1);
		publish(1);
		run_for(100 * SIM_MS);
		sim.delays_interest = run & 2 ? SIM_TO_HOST : SIM_NO_HOP;
		sim_start(run & 1);
		run_for(500 * SIM_MS);
		sim.delays_interest = SIM_NO_HOP;
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT(replies == 2 && weft__topic_stream_owed(publishers[1]) == 0);
		finish(&other);
	}
}

static void an_earlier_end_is_not_blamed_on_a_new_subscriber(void)
{
	for (unsigned int run = 0; run < 2 * 8; run++) {
		struct topic_subscription other = {.pattern = "reply", .depth = run & 1};

		open_with_required_subscriber(&other);
		unsubscribe();
		run_for(SETTLE_NS);
		for (unsigned int step = 0; step < 20; step++) {
			if (step == 8 + run / 2)
				subscribe_required();
			publish(1);
			run_for(SIM_STEP_NS);
		}
		run_for(SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), 0);
		finish(&other);
	}
}

/* A second required subscriber, in the first one's session or on another host. */
static struct topic_subscription second;
static unsigned int second_host;

static void run_with_second(uint64_t duration_ns)
{
	for (uint64_t end_ns = sim.now_ns + duration_ns; sim.now_ns < end_ns; run_for(SIM_STEP_NS))
		while (weft__topic_take(SESSION(second_host), &second))
			continue;
}

static void open_with_two(unsigned int host)
{
	open_cluster(3, 0);
	second = (struct topic_subscription){.pattern = "reply", .is_required = true};
	second_host = host;
	CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(host), &second));
	subscribe_required();
	run_with_second(SETTLE_NS);
	publish(1);
	run_with_second(SETTLE_NS);
	CU_ASSERT_EQUAL(replies, 1);
}

static void finish_with_two(void)
{
	weft__topic_unsubscribe(SESSION(second_host), &second);
	finish(&(struct topic_subscription){0});
}

/* The next one ends at the same message, so only the count tells the two apart. */
static void replace_first(void)
{
	unsubscribe();
	run_with_second(SETTLE_NS);
	subscribe_required();
	run_with_second(SETTLE_NS);
}

static void a_remaining_subscriber_does_not_hide_the_end_of_another(void)
{
	for (unsigned int run = 0; run < 2 * 2 * 2 * 4; run++) {
		bool is_behind = run & 2;

		open_with_two(run & 1 ? 2 : 0);
		if (run & 4)
			replace_first();
		sim.delays_interest = (enum sim_hop)(run / 8);
		if (is_behind)
			publish(1);
		unsubscribe();
		run_with_second(SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_behind ? 2 : 0);
		sim.delays_interest = SIM_NO_HOP;
		run_with_second(SETTLE_NS);
		publish(1);
		run_with_second(SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_behind ? 2 : 0);
		finish_with_two();
	}
}

static void a_slow_subscriber_does_not_turn_the_end_of_another_into_a_loss(void)
{
	open_with_two(0);
	publish(1);
	run_for(SETTLE_NS);
	unsubscribe();
	run_for(SETTLE_NS);
	CU_ASSERT(replies == 2 && weft__topic_stream_owed(publishers[1]) == 0);
	finish_with_two();
}

static void a_restart_neither_repeats_nor_hides_an_end(void)
{
	for (unsigned int run = 0; run < 2 * 2 * 2 * 2 * 2; run++) {
		bool ends = run & 2, is_published = run & 4;
		unsigned int restarted = run & 1;

		open_with_two(run & 8 ? 2 : 0);
		replace_first();
		sim_kill(restarted);
		if (is_published)
			publish(1);
		run_with_second(100 * SIM_MS);
		if (ends)
			unsubscribe();
		sim.delays_interest = run & 16 ? SIM_TO_HOST : SIM_NO_HOP;
		sim_start(restarted);
		run_with_second(500 * SIM_MS);
		sim.delays_interest = SIM_NO_HOP;
		run_with_second(2 * TOPIC_GRACE_NS);
		publish(1);
		run_with_second(SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), ends && is_published ? 2 : 0);
		finish_with_two();
	}
}

static void a_new_subscriber_does_not_stand_in_for_a_required_one_after_a_restart(void)
{
	struct topic_subscription other = {.pattern = "reply", .depth = 1};

	open_with_two(0);
	replace_first();
	sim_kill(0);
	publish(1);
	unsubscribe();
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &other));
	sim.hosts[0].stays_incomplete = true;
	sim_start(0);
	run_with_second(SETTLE_NS);
	sim.hosts[0].stays_incomplete = false;
	run_with_second(2 * TOPIC_GRACE_NS);
	CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), 2);
	weft__topic_unsubscribe(CLIENT, &other);
	finish_with_two();
}

static void nor_does_it_for_the_only_one(void)
{
	struct topic_subscription none = {0}, other = {.pattern = "reply", .depth = 1};

	open_with_required_subscriber(&none);
	sim_kill(1);
	publish(1);
	unsubscribe();
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &other));
	sim.hosts[1].stays_incomplete = true;
	sim_start(1);
	run_for(SETTLE_NS);
	sim.hosts[1].stays_incomplete = false;
	run_for(2 * TOPIC_GRACE_NS);
	CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), 2);
	finish(&other);
}

static void step_with_second(bool takes, uint64_t duration_ns)
{
	for (uint64_t end_ns = sim.now_ns + duration_ns; sim.now_ns < end_ns; sim_step())
		while (takes && weft__topic_take(CLIENT, &second))
			continue;
}

/* The first subscriber takes nothing, so both restarts find the same message unacknowledged. */
static void a_subscriber_that_joins_around_restarts_is_no_loss(void)
{
	for (unsigned int run = 0; run < 2 * 2; run++) {
		struct topic_subscription none = {0};

		open_with_required_subscriber(&none);
		second = (struct topic_subscription){.pattern = "reply", .is_required = true};
		second_host = 0;
		for (unsigned int round = 0; round < 2; round++) {
			publish(1);
			step_with_second(round, SETTLE_NS);
			sim_kill(run & 1);
			step_with_second(round, 100 * SIM_MS);
			CU_ASSERT_FATAL(round || run & 2 || weft__topic_subscribe(CLIENT, &second));
			sim_start(run & 1);
			step_with_second(round, 2 * TOPIC_GRACE_NS);
			CU_ASSERT_FATAL(round || !(run & 2) || weft__topic_subscribe(CLIENT, &second));
			step_with_second(true, SETTLE_NS);
		}
		run_with_second(SETTLE_NS);
		CU_ASSERT(replies == 3 && weft__topic_stream_owed(publishers[1]) == 0);
		finish_with_two();
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(messages_on_their_way_are_reported_however_late_the_removal_is),
		SUITE_CASE(a_publisher_whose_offer_was_on_its_way_is_told_too),
		SUITE_CASE(closing_right_after_the_last_message_is_no_loss),
		SUITE_CASE(a_removal_waits_for_the_last_acknowledgement),
		SUITE_CASE(a_restart_of_either_weftd_is_not_taken_for_its_end),
		SUITE_CASE(an_earlier_end_is_not_blamed_on_a_new_subscriber),
		SUITE_CASE(a_remaining_subscriber_does_not_hide_the_end_of_another),
		SUITE_CASE(a_slow_subscriber_does_not_turn_the_end_of_another_into_a_loss),
		SUITE_CASE(a_restart_neither_repeats_nor_hides_an_end),
		SUITE_CASE(a_new_subscriber_does_not_stand_in_for_a_required_one_after_a_restart),
		SUITE_CASE(nor_does_it_for_the_only_one),
		SUITE_CASE(a_subscriber_that_joins_around_restarts_is_no_loss),
	};

	return suite_main("required subscribers", cases, SUITE_COUNT(cases), argc, argv);
}
