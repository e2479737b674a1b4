/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A publisher whose weftd restarts, on a simulated cluster (request_sim.h).
 */
#include "request_sim.h"
#include "suite.h"

#include <CUnit/CUnit.h>

#define SETTLE_NS (2000 * SIM_MS)
#define HEARTBEATS_NS (3 * TOPIC_HEARTBEAT_NS)

/* No subscriber takes a message meanwhile. */
static void idle_for(uint64_t duration_ns)
{
	for (uint64_t end_ns = sim.now_ns + duration_ns; sim.now_ns < end_ns;)
		sim_step();
}

static void restart_with_a_message_waiting(bool repeats_seek)
{
	open_cluster(3, 0);
	subscribe();
	run_for(SETTLE_NS);
	publish(1);
	run_for(SETTLE_NS);
	sim_kill(1);
	publish(1);
	sim.delays_interest = SIM_TO_HOST;
	sim.delays_local_acks = repeats_seek;
	sim_start(1);
	idle_for(2 * HEARTBEATS_NS);
	sim.local_acks = repeats_seek;
}

static void overtake_acknowledgements(bool repeats_seek)
{
	restart_with_a_message_waiting(repeats_seek);
	sim.delays_local_acks = true;
	idle_for(HEARTBEATS_NS);
	sim.delays_interest = SIM_NO_HOP;
	idle_for(HEARTBEATS_NS);
	CU_ASSERT(!topic_is_recovering(&sim.hosts[1].to_bridge.peer));
	for (unsigned int i = 0; i < 20; i++) {
		sim.local_acks = 1;
		sim_step();
		CU_ASSERT(weft__topic_stream_acked(publishers[1], true) <= 2);
	}
	sim.delays_local_acks = false;
	run_for(SETTLE_NS);
	CU_ASSERT(replies == 2 && !reports && weft__topic_stream_acked(publishers[1], true) == 3);
	close_cluster();
}

static void an_acknowledgement_that_the_end_of_the_recovery_overtakes_does_not_count(void)
{
	overtake_acknowledgements(false);
}

static void nor_does_it_behind_a_repeated_seek(void)
{
	overtake_acknowledgements(true);
}

static void a_subscriber_that_has_ended_meanwhile_does_not_hold_the_publisher(void)
{
	struct topic_subscription other = {.pattern = "reply"};

	open_cluster(3, 0);
	subscribe();
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &other));
	run_for(SETTLE_NS);
	sim_kill(1);
	weft__topic_unsubscribe(CLIENT, &other);
	publish(1);
	sim_start(1);
	run_for(SETTLE_NS);
	CU_ASSERT(replies == 1 && weft__topic_stream_acked(publishers[1], true) == 2);
	CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), 0);
	close_cluster();
}

/* The number of subscribers is only a lower bound if one has not answered, or if the publisher opens in a recovery. */
static void a_host_that_was_counted_is_missed_although_the_number_was_not_final(void)
{
	for (unsigned int i = 0; i < 2 * 2; i++) {
		struct topic_subscription other = {.pattern = "reply", .depth = 8}, silent = {.pattern = "reply"};
		bool opens_in_recovery = i & 1, is_missing = i & 2;
		struct topic_stream *stream;

		open_cluster(4, 0);
		subscribe();
		CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
		run_for(SETTLE_NS);
		stream = publishers[1];
		if (opens_in_recovery) {
			sim_kill(1);
			sim.hosts[1].stays_incomplete = true;
			sim_start(1);
			run_for(SETTLE_NS / 2);
			CU_ASSERT_FATAL(weft__topic_publisher_open(SESSION(1), "reply", &stream) == 0);
		} else {
			sim.delays_acks = true;
			CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(3), &silent));
		}
		run_for(SETTLE_NS / 4);
		CU_ASSERT_EQUAL(weft__topic_stream_subscribers(stream), 2);
		sim_kill(1);
		sim.delays_acks = false;
		if (!opens_in_recovery)
			weft__topic_unsubscribe(SESSION(3), &silent);
		sim.hosts[1].stays_incomplete = true;
		if (is_missing)
			sim_pause(0, 3 * TOPIC_GRACE_NS);
		CU_ASSERT(weft__topic_publish(SESSION(1), stream, "x", 1, NULL) == 0);
		sim_start(1);
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT_EQUAL(replies, !is_missing);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(stream) != 0, is_missing);
		weft__topic_unsubscribe(SESSION(2), &other);
		close_cluster();
	}
}

static void a_host_that_is_found_late_and_lost_again_is_owed_the_messages_of_the_outage(void)
{
	struct topic_subscription other = {.pattern = "reply", .depth = 8};

	open_cluster(3, 0);
	subscribe();
	CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
	run_for(SETTLE_NS);
	sim_kill(1);
	publish(1);
	sim_pause(0, SETTLE_NS / 2);
	sim_start(1);
	idle_for(SETTLE_NS);
	sim_kill(0);
	idle_for(3 * TOPIC_GRACE_NS);
	CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), 1);
	sim_start(0);
	weft__topic_unsubscribe(SESSION(2), &other);
	close_cluster();
}

/* Host 0 is gone before the first restart, and returns with it, so the session's digest of hosts lacks it. */
static void a_host_that_came_during_a_recovery_is_missed_after_the_next_restart(void)
{
	struct topic_subscription other = {.pattern = "reply"};

	open_cluster(3, 0);
	CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
	sim_kill(0);
	run_for(3 * TOPIC_GRACE_NS);
	sim_kill(1);
	sim_start(0);
	subscribe();
	sim.hosts[1].stays_incomplete = true;
	sim_start(1);
	run_for(SETTLE_NS);
	sim.hosts[1].stays_incomplete = false;
	run_for(2 * TOPIC_GRACE_NS);
	CU_ASSERT_EQUAL(weft__topic_stream_subscribers(publishers[1]), 2);
	sim_kill(1);
	sim_kill(0);
	publish(1);
	sim_start(1);
	for (unsigned int round = 0; round < 40; round++) { /* beyond the time for a repair */
		run_for(TOPIC_GRACE_NS / 2);
		while (weft__topic_take(SESSION(2), &other))
			continue;
		CU_ASSERT(weft__topic_stream_owed(publishers[1]) || weft__topic_stream_acked(publishers[1], true) <= 1);
	}
	sim_start(0);
	weft__topic_unsubscribe(SESSION(2), &other);
	close_cluster();
}

/* The publisher's weftd dies at each step of the recovery of host 2, and its successor does not reach host 0. */
static void the_recovery_of_one_host_does_not_lower_the_count_for_another(void)
{
	for (unsigned int steps = 0; steps < 40; steps++) {
		struct topic_subscription other = {.pattern = "reply"};

		open_cluster(3, 0);
		subscribe();
		CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
		run_for(SETTLE_NS);
		sim_kill(2);
		sim.delays_acks = true;
		sim_start(2);
		run_for(steps * (4 * SIM_STEP_NS));
		CU_ASSERT_EQUAL(weft__topic_stream_subscribers(publishers[1]), 2);
		sim_kill(1);
		sim.delays_acks = false;
		sim_pause(0, 3 * TOPIC_GRACE_NS);
		publish(1);
		sim_start(1);
		run_for(SETTLE_NS);
		while (weft__topic_take(SESSION(2), &other))
			continue;
		run_for(2 * TOPIC_GRACE_NS - SETTLE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), 1);
		weft__topic_unsubscribe(SESSION(2), &other);
		close_cluster();
	}
}

/* Host 2 leaves after the idle publisher's last acknowledgement. */
static void an_earlier_change_of_hosts_does_not_make_an_end_a_loss(void)
{
	struct topic_subscription other = {.pattern = "reply"};

	open_cluster(3, 0);
	subscribe();
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &other));
	run_for(SETTLE_NS);
	sim_kill(2);
	run_for(3 * TOPIC_GRACE_NS);
	sim_kill(1);
	weft__topic_unsubscribe(CLIENT, &other);
	publish(1);
	sim_start(1);
	run_for(SETTLE_NS);
	CU_ASSERT(weft__topic_stream_acked(publishers[1], true) == 2 && !weft__topic_stream_owed(publishers[1]));
	sim_start(2);
	close_cluster();
}

enum newcomer_case { OPENS_IN_THE_OUTAGE, OPENS_UNSEEN_BEFORE_IT, BOTH_BRIDGES_RESTART, NEWCOMER_CASES };

/* Host 2 gains a subscriber, and the publisher's weftd returns without reaching host 0 if is_missing, or else host 3. */
static void restart_with_a_new_subscriber(enum newcomer_case variant, unsigned int depth, bool is_missing)
{
	struct topic_subscription other = {.pattern = "reply", .depth = depth};

	open_cluster(4, 0);
	subscribe();
	run_for(SETTLE_NS);
	sim.delays_local_acks = variant == OPENS_UNSEEN_BEFORE_IT;
	if (variant != OPENS_UNSEEN_BEFORE_IT)
		sim_kill(1);
	CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
	run_for(HEARTBEATS_NS);
	sim_kill(1);
	sim.delays_local_acks = false;
	sim_pause(is_missing ? 0 : 3, 4 * TOPIC_GRACE_NS);
	publish(1);
	if (variant == BOTH_BRIDGES_RESTART) {
		sim_kill(2);
		sim_start(2);
	}
	sim_start(1);
	for (unsigned int round = 0; round < 8; round++) {
		run_for(TOPIC_GRACE_NS / 4);
		while (weft__topic_take(SESSION(2), &other))
			continue;
	}
	CU_ASSERT_EQUAL(replies, !is_missing);
	CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_missing);
	CU_ASSERT(is_missing || weft__topic_stream_acked(publishers[1], true) == 2);
	weft__topic_unsubscribe(SESSION(2), &other);
	close_cluster();
}

static void a_new_subscriber_does_not_stand_in_for_an_unreachable_one(void)
{
	for (unsigned int i = 0; i < 2 * NEWCOMER_CASES; i++)
		restart_with_a_new_subscriber(i / 2, i % 2 * 8, true);
}

static void nor_does_it_make_the_loss_of_an_unrelated_host_a_failure(void)
{
	for (unsigned int i = 0; i < 2 * NEWCOMER_CASES; i++)
		restart_with_a_new_subscriber(i / 2, i % 2 * 8, false);
}

/* Another session id stands for a new session, which the restarted weftd of host 0 finds while the old one is stopped. */
static void nor_does_it_stand_in_for_a_stopped_one_on_its_host(void)
{
	for (unsigned int restarts = 1; restarts <= 2; restarts++) {
		open_cluster(3, 0);
		subscribe();
		run_for(SETTLE_NS);
		sim_kill(0);
		CLIENT->session_id += 2;
		sim.hosts[0].stays_incomplete = true;
		publish(1);
		if (restarts == 2) {
			sim_kill(1);
			sim_start(1);
		}
		sim_start(0);
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT(weft__topic_stream_owed(publishers[1]) != 0);
		close_cluster();
	}
}

/* The hosts differ after the restart also if none is missing, because host 3 comes back then. */
static void a_publisher_that_opens_in_the_outage_misses_a_host_although_another_answers(void)
{
	for (unsigned int is_missing = 0; is_missing < 2; is_missing++) {
		struct topic_subscription other = {.pattern = "reply", .depth = 8};
		struct topic_stream *stream;

		open_cluster(4, 0);
		subscribe();
		CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
		sim_kill(3);
		run_for(3 * TOPIC_GRACE_NS);
		sim_kill(1);
		if (is_missing)
			sim_kill(0);
		CU_ASSERT_FATAL(weft__topic_publisher_open(SESSION(1), "reply", &stream) == 0);
		CU_ASSERT(weft__topic_publish(SESSION(1), stream, "x", 1, NULL) == 0);
		sim_start(3);
		run_for(SETTLE_NS / 2);
		sim_start(1);
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT_EQUAL(replies, !is_missing);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(stream), is_missing);
		run_for(TOPIC_SLOW_RECOVERY_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(stream), is_missing);
		if (is_missing)
			sim_start(0);
		weft__topic_unsubscribe(SESSION(2), &other);
		close_cluster();
	}
}

static void a_host_that_an_earlier_recovery_gave_up_is_not_missed_again(void)
{
	struct topic_stream *stream;

	open_cluster(3, 0);
	subscribe();
	run_for(SETTLE_NS);
	sim_kill(1);
	sim_kill(2);
	sim_start(1);
	run_for(2 * TOPIC_GRACE_NS + TOPIC_SLOW_RECOVERY_NS);
	sim_kill(1);
	CU_ASSERT_FATAL(weft__topic_publisher_open(SESSION(1), "reply", &stream) == 0);
	CU_ASSERT(weft__topic_publish(SESSION(1), stream, "x", 1, NULL) == 0);
	sim_start(1);
	run_for(2 * TOPIC_GRACE_NS);
	CU_ASSERT(replies == 1 && !weft__topic_stream_owed(stream));
	sim_start(2);
	close_cluster();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(an_acknowledgement_that_the_end_of_the_recovery_overtakes_does_not_count),
		SUITE_CASE(nor_does_it_behind_a_repeated_seek),
		SUITE_CASE(a_subscriber_that_has_ended_meanwhile_does_not_hold_the_publisher),
		SUITE_CASE(a_host_that_was_counted_is_missed_although_the_number_was_not_final),
		SUITE_CASE(a_host_that_is_found_late_and_lost_again_is_owed_the_messages_of_the_outage),
		SUITE_CASE(a_host_that_came_during_a_recovery_is_missed_after_the_next_restart),
		SUITE_CASE(the_recovery_of_one_host_does_not_lower_the_count_for_another),
		SUITE_CASE(an_earlier_change_of_hosts_does_not_make_an_end_a_loss),
		SUITE_CASE(a_new_subscriber_does_not_stand_in_for_an_unreachable_one),
		SUITE_CASE(nor_does_it_make_the_loss_of_an_unrelated_host_a_failure),
		SUITE_CASE(nor_does_it_stand_in_for_a_stopped_one_on_its_host),
		SUITE_CASE(a_publisher_that_opens_in_the_outage_misses_a_host_although_another_answers),
		SUITE_CASE(a_host_that_an_earlier_recovery_gave_up_is_not_missed_again),
	};

	return suite_main("recovery of a bridge", cases, SUITE_COUNT(cases), argc, argv);
}
