/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests that follow a subscription whose interest is delayed, on a simulated cluster (request_sim.h).
 */
#include "request_sim.h"
#include "suite.h"
#include "topic/barrier.h"
#include "topic/loss.h"

#include <CUnit/CUnit.h>

static void a_request_waits_for_the_subscription_on_each_hop(void)
{
	for (unsigned int hosts = 3; hosts <= 12; hosts += 9)
		for (enum sim_hop hop = SIM_TO_BRIDGE; hop <= SIM_TO_SESSION; hop++) {
			open_cluster(hosts, 0);
			request_with_delay(hop);
			CU_ASSERT_EQUAL(served, 0);
			sim.delays_interest = SIM_NO_HOP;
			run_for(SHORT_NS);
			CU_ASSERT(replies == hosts - 1 && !reports);
			CU_ASSERT_EQUAL(sim.broadcasts > 0, hosts == 12);
			close_cluster();
		}
}

static void earlier_messages_pass_and_later_ones_wait_only_until_the_limit(void)
{
	open_cluster(3, 0);
	publish(0);
	request_with_delay(SIM_TO_BRIDGE);
	CU_ASSERT_EQUAL(served, 2);
	unsubscribe();
	request_with_delay(SIM_TO_BRIDGE);
	run_for(SHORT_NS + SHORT_NS / 2);
	CU_ASSERT_EQUAL(served, 4);
	run_for(SHORT_NS);
	CU_ASSERT_EQUAL(served, 6);
	close_cluster();
}

static void a_pause_of_the_waiting_weftd_does_not_use_up_the_wait(void)
{
	open_cluster(3, 0);
	request_with_delay(SIM_TO_BRIDGE);
	sim_pause(0, TOPIC_BARRIER_NS);
	run_for(TOPIC_BARRIER_NS + SHORT_NS);
	CU_ASSERT_EQUAL(served, 0);
	sim.delays_interest = SIM_NO_HOP;
	run_for(3 * TOPIC_BARRIER_NS);
	CU_ASSERT(replies == 2 && !reports);
	close_cluster();
}

static void streams_that_favour_latency_wait_briefly(void)
{
	for (int has_priority = 0; has_priority <= 1; has_priority++)
		for (enum sim_hop hop = SIM_TO_BRIDGE; hop <= SIM_TO_SESSION; hop++) {
			open_with_options(3, 0, has_priority ? TOPIC_OFFER_PRIORITY : 0,
					  has_priority ? 0 : TOPIC_BARRIER_NS);
			sim.delays_interest = hop;
			subscribe();
			publish(0);
			run_for(TOPIC_BARRIER_SHORT_NS);
			CU_ASSERT_EQUAL(served, 0);
			run_for(2 * TOPIC_BARRIER_SHORT_NS);
			CU_ASSERT_EQUAL(served, 2);
			close_cluster();
		}
}

static void the_wait_does_not_count_against_a_limit_on_blocking(void)
{
	for (enum sim_hop hop = SIM_TO_BRIDGE; hop <= SIM_TO_SESSION; hop++) {
		open_with_options(3, 0, 0, 3 * SIM_STEP_NS);
		sim.delays_interest = hop;
		subscribe();
		publish(0);
		for (unsigned int step = 0; step < 40; step++) {
			run_for(SIM_STEP_NS);
			WEFT_LIST_FOR_EACH(at, &requests[1].readers)
				CU_ASSERT(!WEFT_CONTAINER_OF(at, struct topic_reader, in_subscription)->is_overrun);
		}
		CU_ASSERT_EQUAL(served, 2);
		close_cluster();
	}
}

static void a_subscriber_of_the_latest_message_waits_until_there_is_another(void)
{
	open_cluster(3, 1);
	request_with_delay(SIM_TO_HOST);
	CU_ASSERT_EQUAL(served, 0);
	publish(0);
	run_for(SHORT_NS);
	CU_ASSERT_EQUAL(served, 2);
	close_cluster();
}

static void closing_the_publisher_does_not_end_the_wait(void)
{
	for (unsigned int depth = 0; depth <= 2; depth++)
		for (enum sim_hop hop = SIM_TO_BRIDGE; hop <= SIM_TO_SESSION; hop++) {
			open_cluster(3, depth);
			request_with_delay(hop);
			weft__topic_publisher_close(CLIENT, publishers[0]);
			run_for(SHORT_NS);
			sim.delays_interest = SIM_NO_HOP;
			run_for(SHORT_NS);
			CU_ASSERT(replies == 2 && !reports);
			close_cluster();
		}
}

static void the_message_of_a_closed_publisher_arrives_although_the_interest_never_does(void)
{
	for (enum sim_hop hop = SIM_TO_BRIDGE; hop <= SIM_TO_SESSION; hop++) {
		open_cluster(3, 1);
		sim.delays_interest = hop;
		subscribe();
		publish(0);
		weft__topic_publisher_close(CLIENT, publishers[0]);
		run_for(TOPIC_BARRIER_NS + SHORT_NS);
		CU_ASSERT(served == 2 && !CLIENT->has_undelivered);
		close_cluster();
	}
}

/* The request leaves at the start of the outage or near its end. The interest is delayed when it ends. */
static void request_during_outage(unsigned int host, bool restarts, uint64_t age_ns, enum sim_hop hop)
{
	const uint64_t outage_ns = 2 * TOPIC_BARRIER_NS;

	open_cluster(3, 0);
	if (restarts)
		sim_kill(host);
	else
		sim_pause(host, outage_ns);
	subscribe();
	run_for(age_ns);
	publish(0);
	run_for(outage_ns - age_ns);
	sim.delays_interest = hop;
	if (restarts)
		sim_start(host);
	run_for(SHORT_NS);
	sim.delays_interest = SIM_NO_HOP;
	run_for(2 * TOPIC_GRACE_NS);
	CU_ASSERT_EQUAL(replies, 2);
	close_cluster();
}

static void a_request_stays_behind_its_subscription_through_an_outage(void)
{
	for (unsigned int host = 0; host < 2; host++)
		for (enum sim_hop hop = SIM_NO_HOP; hop <= SIM_TO_SESSION; hop++)
			for (int restarts = 0; restarts <= 1; restarts++) {
				request_during_outage(host, restarts, 0, hop);
				request_during_outage(host, restarts, TOPIC_BARRIER_NS + SHORT_NS, hop);
			}
}

static void an_old_subscription_delays_nothing(void)
{
	open_cluster(3, 0);
	sim.delays_interest = SIM_TO_BRIDGE;
	subscribe();
	run_for(TOPIC_DETECTION_NS + TOPIC_GRACE_NS + SHORT_NS);
	publish(0);
	run_for(SHORT_NS);
	CU_ASSERT_EQUAL(served, 2);
	close_cluster();
}

static void a_dropping_subscriber_waits_only_for_a_short_backlog(void)
{
	open_cluster(3, 100);
	request_with_delay(SIM_TO_HOST);
	CU_ASSERT_EQUAL(served, 0);
	for (unsigned int i = 1; i < TOPIC_BARRIER_BACKLOG; i++)
		publish(0);
	run_for(SHORT_NS);
	CU_ASSERT_EQUAL(served, 2 * TOPIC_BARRIER_BACKLOG);
	close_cluster();
}

static void a_close_that_the_next_offer_overtakes_is_ignored(void)
{
	open_cluster(3, 0);
	request_with_delay(SIM_NO_HOP);
	sim.delays_closes = true;
	unsubscribe();
	run_for(SHORT_NS);
	subscribe();
	run_for(2 * SHORT_NS);
	sim.delays_closes = false;
	run_for(SHORT_NS);
	publish(0);
	run_for(2000 * SIM_MS);
	CU_ASSERT(replies == 4 && !reports);
	close_cluster();
}

static void subscribing_again_at_any_moment_loses_and_reports_nothing(void)
{
	open_cluster(3, 0);
	subscribe();
	for (unsigned int round = 1; round <= 100; round++) {
		unsubscribe();
		run_for(weft_random_below(&sim.random, 8) * SIM_STEP_NS);
		request_with_delay(SIM_NO_HOP);
		CU_ASSERT(replies == 2 * round && !reports);
	}
	close_cluster();
}

static void a_stream_that_is_not_offered_again_is_reported(void)
{
	open_cluster(3, 0);
	request_with_delay(SIM_NO_HOP);
	unsubscribe();
	sim.delays_interest = SIM_TO_BRIDGE;
	subscribe();
	run_for(SHORT_NS);
	CU_ASSERT_EQUAL(reports, 0);
	run_for(TOPIC_DETECTION_NS);
	CU_ASSERT_EQUAL(reports, 2);
	close_cluster();
}

/* Otherwise a later subscription would join it, and be told of lost contact at its old deadline. */
static void a_withdrawn_stream_ends_with_its_last_reader(void)
{
	const struct topic_stream *stream;

	open_cluster(3, 0);
	request_with_delay(SIM_NO_HOP);
	unsubscribe();
	run_for(SIM_STEP_NS);
	sim.delays_interest = SIM_TO_HOST;
	subscribe();
	run_for(SHORT_NS);
	stream = weft__topic_stream_find(&sim.hosts[0].bridge->core, publishers[1]->id);
	CU_ASSERT_FATAL(stream && stream->state == TOPIC_STREAM_WITHDRAWN);
	unsubscribe();
	sim_step();
	CU_ASSERT_PTR_NULL(weft__topic_stream_find(&sim.hosts[0].bridge->core, publishers[1]->id));
	sim.delays_interest = SIM_NO_HOP;
	subscribe();
	close_cluster();
}

static void a_partition_right_after_subscribing_again_is_not_reported(void)
{
	for (unsigned int steps = 0; steps < 6; steps++) {
		open_cluster(3, 0);
		request_with_delay(SIM_NO_HOP);
		unsubscribe();
		run_for(2 * SIM_STEP_NS);
		sim.delays_interest = SIM_TO_HOST;
		subscribe();
		run_for(steps * SIM_STEP_NS);
		weft_overlay_sim_partition(sim.overlay, 0, 1);
		run_for(TOPIC_GRACE_NS);
		weft_overlay_sim_partition(sim.overlay, 0, 0);
		sim.delays_interest = SIM_NO_HOP;
		publish(0);
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT(replies == 4 && !reports);
		close_cluster();
	}
}

static void a_request_waits_although_its_barrier_is_lost(void)
{
	open_cluster(3, 0);
	sim.drops_barriers = true;
	request_with_delay(SIM_TO_HOST);
	CU_ASSERT_EQUAL(served, 0);
	sim.delays_interest = SIM_NO_HOP;
	run_for(SHORT_NS);
	CU_ASSERT(replies == 2 && !reports);
	close_cluster();
}

static void lost_frames_do_not_make_a_message_wait_without_a_new_subscription(void)
{
	open_cluster(3, 0);
	subscribe();
	run_for(TOPIC_DETECTION_NS + TOPIC_GRACE_NS + SHORT_NS);
	sim.drops_barriers = true;
	publish(0);
	run_for(SHORT_NS);
	CU_ASSERT(replies == 2 && !reports);
	close_cluster();
}

static void lost_frames_do_not_make_later_hops_wait(void)
{
	struct topic_subscription other = {.pattern = "other"};

	open_cluster(3, 0);
	subscribe();
	run_for(TOPIC_DETECTION_NS + TOPIC_GRACE_NS + SHORT_NS);
	sim.delays_interest = SIM_TO_SESSION;
	CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
	run_for(SHORT_NS);
	sim.drops_barriers = true;
	publish(0);
	run_for(SHORT_NS);
	CU_ASSERT_EQUAL(served, 2);
	weft__topic_unsubscribe(SESSION(2), &other);
	close_cluster();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_request_waits_for_the_subscription_on_each_hop),
		SUITE_CASE(earlier_messages_pass_and_later_ones_wait_only_until_the_limit),
		SUITE_CASE(a_pause_of_the_waiting_weftd_does_not_use_up_the_wait),
		SUITE_CASE(streams_that_favour_latency_wait_briefly),
		SUITE_CASE(the_wait_does_not_count_against_a_limit_on_blocking),
		SUITE_CASE(a_subscriber_of_the_latest_message_waits_until_there_is_another),
		SUITE_CASE(closing_the_publisher_does_not_end_the_wait),
		SUITE_CASE(the_message_of_a_closed_publisher_arrives_although_the_interest_never_does),
		SUITE_CASE(a_request_stays_behind_its_subscription_through_an_outage),
		SUITE_CASE(an_old_subscription_delays_nothing),
		SUITE_CASE(a_dropping_subscriber_waits_only_for_a_short_backlog),
		SUITE_CASE(a_close_that_the_next_offer_overtakes_is_ignored),
		SUITE_CASE(subscribing_again_at_any_moment_loses_and_reports_nothing),
		SUITE_CASE(a_stream_that_is_not_offered_again_is_reported),
		SUITE_CASE(a_withdrawn_stream_ends_with_its_last_reader),
		SUITE_CASE(a_partition_right_after_subscribing_again_is_not_reported),
		SUITE_CASE(a_request_waits_although_its_barrier_is_lost),
		SUITE_CASE(lost_frames_do_not_make_a_message_wait_without_a_new_subscription),
		SUITE_CASE(lost_frames_do_not_make_later_hops_wait),
	};

	return suite_main("barriers", cases, SUITE_COUNT(cases), argc, argv);
}
