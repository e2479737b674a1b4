/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Required subscribers that open, close and die around the restart of a weftd, on a simulated cluster (request_sim.h). Host 1
 * publishes, and host 0 has the subscribers.
 */
#include "request_sim.h"
#include "suite.h"
#include "topic/required.h"

#include <CUnit/CUnit.h>

#define SETTLE_NS (2000 * SIM_MS)

enum subscriber { SLOW, STAYING, THIRD, FOURTH, SUBSCRIBER_COUNT };

static struct topic_subscription subscriptions[SUBSCRIBER_COUNT];
static bool is_slow_taking;

static void run(uint64_t duration_ns)
{
	for (uint64_t end_ns = sim.now_ns + duration_ns; sim.now_ns < end_ns; sim_step())
		for (enum subscriber i = is_slow_taking ? SLOW : STAYING; i < SUBSCRIBER_COUNT; i++)
			while (*subscriptions[i].pattern && weft__topic_take(CLIENT, &subscriptions[i]))
				continue;
}

static void join(enum subscriber subscriber, bool is_required)
{
	subscriptions[subscriber] = (struct topic_subscription){.pattern = "reply", .is_required = is_required};
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &subscriptions[subscriber]));
	weft__topic_poll(CLIENT);
}

static void leave(enum subscriber subscriber)
{
	weft__topic_unsubscribe(CLIENT, &subscriptions[subscriber]);
	*subscriptions[subscriber].pattern = '\0';
	weft__topic_poll(CLIENT);
}

/* Like the end of its process, this leaves the session nothing to tell the next bridge. */
static void die(enum subscriber subscriber)
{
	subscriptions[subscriber].is_required = false;
	WEFT_LIST_FOR_EACH(at, &subscriptions[subscriber].readers)
		WEFT_CONTAINER_OF(at, struct topic_reader, in_subscription)->is_required = false;
	leave(subscriber);
}

/* The slow subscriber has not taken message 2, so later subscribers start after it. */
static void set_up(bool is_staying_required)
{
	open_cluster(3, 0);
	join(SLOW, true);
	join(STAYING, is_staying_required);
	is_slow_taking = true;
	run(SETTLE_NS);
	publish(1);
	run(SETTLE_NS);
	is_slow_taking = false;
	publish(1);
	run(SETTLE_NS);
}

static void restart_incomplete(unsigned int host, uint64_t duration_ns)
{
	sim.hosts[host].stays_incomplete = true;
	sim_start(host);
	run(duration_ns);
}

static void tear_down(void)
{
	for (enum subscriber i = SLOW; i < SUBSCRIBER_COUNT; i++)
		if (*subscriptions[i].pattern)
			leave(i);
	subscribe();
	close_cluster();
}

/* Completes the recovery, and returns the first message that the publisher takes for lost. */
static uint64_t finish(void)
{
	uint64_t owed;

	sim.hosts[0].stays_incomplete = sim.hosts[1].stays_incomplete = false;
	run(2 * TOPIC_GRACE_NS);
	is_slow_taking = true;
	run(SETTLE_NS);
	owed = weft__topic_stream_owed(publishers[1]);
	tear_down();
	return owed;
}

static void a_subscriber_that_skips_messages_replaces_none_in_any_recovery(void)
{
	enum { PLAIN, TWICE, OVERDUE, BOTH, REOPENED, RECOVERY_COUNT };

	for (unsigned int i = 0; i < 2 * RECOVERY_COUNT; i++) {
		unsigned int recovery = i / 2;
		bool dies = i & 1;

		set_up(true);
		sim_kill(0);
		if (recovery == BOTH)
			sim_kill(1);
		if (dies)
			die(SLOW);
		run(100 * SIM_MS);
		join(THIRD, true);
		if (recovery == BOTH)
			sim_start(1);
		restart_incomplete(0, recovery == OVERDUE ? 2 * TOPIC_GRACE_NS : SETTLE_NS);
		if (recovery == TWICE) {
			sim_kill(0);
			restart_incomplete(0, SETTLE_NS);
		} else if (recovery == REOPENED) {
			leave(THIRD);
			join(THIRD, true);
			run(SETTLE_NS);
		}
		CU_ASSERT_EQUAL(finish(), dies ? 2 : 0);
	}
}

/* The weftds die at each step of a confirmation. */
static void a_death_is_reported_whenever_another_subscriber_opens_or_closes(void)
{
	for (unsigned int i = 0; i < 2 * 2 * 12; i++) {
		set_up(true);
		join(THIRD, true);
		if (i & 2) {
			run(SETTLE_NS);
			leave(THIRD);
		}
		run(i / 4 * SIM_STEP_NS);
		sim_kill(0);
		if (i & 1)
			sim_kill(1);
		die(SLOW);
		sim_start(0);
		if (i & 1)
			sim_start(1);
		CU_ASSERT(finish() >= 2);
	}
}

static void subscribers_that_close_around_a_restart_are_no_loss_and_hide_none(void)
{
	enum { JUST_BEFORE, IN_OUTAGE, IN_RECOVERY, MOMENT_COUNT };

	for (unsigned int i = 0; i < 3 * MOMENT_COUNT; i++) {
		unsigned int moment = i / 3, restarted = i % 3 == 2;
		bool dies = i % 3 == 1;

		set_up(true);
		join(THIRD, true);
		join(FOURTH, true);
		run(SETTLE_NS);
		for (unsigned int now = JUST_BEFORE; now < MOMENT_COUNT; now++) {
			if (now == IN_OUTAGE)
				sim_kill(restarted);
			if (now == IN_OUTAGE && dies)
				die(SLOW);
			if (now == IN_RECOVERY)
				restart_incomplete(restarted, SETTLE_NS);
			if (now == moment) {
				leave(THIRD);
				leave(FOURTH);
			}
			run(now == JUST_BEFORE ? 0 : SETTLE_NS);
		}
		CU_ASSERT_EQUAL(finish(), dies ? 2 : 0);
	}
}

static void earlier_subscribers_that_came_and_went_are_no_loss(void)
{
	for (unsigned int i = 0; i < 2 * 5; i++) {
		set_up(true);
		for (unsigned int round = 0; round < 20; round++) {
			join(THIRD, true);
			run(SIM_STEP_NS << i / 2);
			leave(THIRD);
		}
		run(SETTLE_NS);
		sim_kill(i & 1);
		sim_start(i & 1);
		CU_ASSERT_EQUAL(finish(), 0);
	}
}

static void another_blocking_subscriber_repairs_no_death_after_the_grace_time(void)
{
	set_up(false);
	sim_kill(0);
	die(SLOW);
	restart_incomplete(0, 2 * TOPIC_GRACE_NS);
	CU_ASSERT_EQUAL(finish(), 2);
}

static void messages_that_follow_a_close_in_the_recovery_are_no_loss(void)
{
	struct topic_subscription other = {.pattern = "reply", .is_required = true};

	set_up(true);
	CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
	is_slow_taking = true;
	run(SETTLE_NS);
	sim_kill(1);
	sim_pause(2, 1500 * SIM_MS);
	sim_start(1);
	run(700 * SIM_MS);
	leave(STAYING);
	run(300 * SIM_MS);
	publish(1);
	run(SETTLE_NS);
	CU_ASSERT(weft__topic_take(SESSION(2), &other) != NULL);
	run(SETTLE_NS);
	CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), 0);
	weft__topic_unsubscribe(SESSION(2), &other);
	tear_down();
}

/* The count is unknown while host 2 does not answer. */
static void a_close_beside_a_subscriber_that_has_not_answered_hides_no_later_death(void)
{
	for (unsigned int dies = 0; dies < 2; dies++) {
		struct topic_subscription other = {.pattern = "reply", .is_required = true};

		set_up(true);
		join(THIRD, true);
		run(SETTLE_NS);
		CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
		sim.delays_acks = true;
		run(100 * SIM_MS);
		sim_pause(2, 500 * SIM_MS);
		sim.delays_acks = false;
		leave(THIRD);
		run(200 * SIM_MS);
		CU_ASSERT_EQUAL(weft__topic_required_count(publishers[1]), TOPIC_REQUIRED_UNKNOWN);
		sim_kill(0);
		sim_kill(1);
		if (dies)
			die(SLOW);
		sim_start(0);
		sim_start(1);
		run(2 * TOPIC_GRACE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), dies ? 2 : 0);
		weft__topic_unsubscribe(SESSION(2), &other);
		tear_down();
	}
}

/* The slow subscriber's message stays unacknowledged, so that the one on host 2 can replace none. */
static void a_subscriber_that_opens_while_another_does_not_answer_is_counted(void)
{
	for (unsigned int dies = 0; dies < 2; dies++) {
		struct topic_subscription other = {.pattern = "reply", .is_required = true};

		set_up(true);
		CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
		sim.delays_acks = true;
		run(100 * SIM_MS);
		sim_pause(2, 900 * SIM_MS);
		sim.delays_acks = false;
		join(THIRD, true);
		run(600 * SIM_MS);
		sim_kill(0);
		sim_kill(1);
		publish(1);
		if (dies)
			die(THIRD);
		sim_start(0);
		sim_start(1);
		run(2 * TOPIC_GRACE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), dies ? 2 : 0);
		weft__topic_unsubscribe(SESSION(2), &other);
		tear_down();
	}
}

static void a_later_end_that_is_reported_first_hides_none_from_the_outage(void)
{
	for (unsigned int is_behind = 0; is_behind < 2; is_behind++) {
		struct topic_subscription other = {.pattern = "reply", .is_required = true}, staying = other;

		set_up(true);
		CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other) &&
				weft__topic_subscribe(SESSION(2), &staying));
		is_slow_taking = true;
		run(SETTLE_NS);
		sim_kill(1);
		publish(1);
		if (is_behind)
			leave(STAYING);
		run(100 * SIM_MS);
		sim_pause(0, 1500 * SIM_MS);
		sim_start(1);
		run(700 * SIM_MS);
		CU_ASSERT(weft__topic_take(SESSION(2), &other) && !weft__topic_take(SESSION(2), &other));
		CU_ASSERT(weft__topic_take(SESSION(2), &staying) && !weft__topic_take(SESSION(2), &staying));
		weft__topic_unsubscribe(SESSION(2), &other);
		run(2 * TOPIC_GRACE_NS);
		CU_ASSERT_EQUAL(weft__topic_stream_owed(publishers[1]), is_behind ? 3 : 0);
		weft__topic_unsubscribe(SESSION(2), &staying);
		tear_down();
	}
}

static uint64_t final_owed;

static void note_finished(struct topic_core *core, struct topic_stream *stream)
{
	(void)core;
	final_owed = stream->owed;
}

static void a_subscriber_that_finishes_at_once_is_found_once_after_each_restart(void)
{
	for (unsigned int i = 0; i < 3 * 3; i++) {
		const unsigned int restarted[] = {i % 3, i / 3};
		struct topic_subscription other = {.pattern = "reply", .is_required = true};

		set_up(true);
		final_owed = UINT64_MAX;
		SESSION(1)->on_finished = note_finished;
		weft__topic_publisher_close(SESSION(1), publishers[1]);
		run(SETTLE_NS);
		CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &other));
		run(SETTLE_NS);
		for (unsigned int round = 0; round < 2; round++) {
			sim_kill(restarted[round]);
			sim_start(restarted[round]);
			run(2 * TOPIC_GRACE_NS);
			CU_ASSERT_EQUAL(weft__topic_required_count(publishers[1]), 3);
		}
		is_slow_taking = true;
		run(2 * TOPIC_GRACE_NS);
		CU_ASSERT_EQUAL(final_owed, 0);
		weft__topic_unsubscribe(SESSION(2), &other);
		tear_down();
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_subscriber_that_skips_messages_replaces_none_in_any_recovery),
		SUITE_CASE(a_death_is_reported_whenever_another_subscriber_opens_or_closes),
		SUITE_CASE(subscribers_that_close_around_a_restart_are_no_loss_and_hide_none),
		SUITE_CASE(earlier_subscribers_that_came_and_went_are_no_loss),
		SUITE_CASE(another_blocking_subscriber_repairs_no_death_after_the_grace_time),
		SUITE_CASE(messages_that_follow_a_close_in_the_recovery_are_no_loss),
		SUITE_CASE(a_close_beside_a_subscriber_that_has_not_answered_hides_no_later_death),
		SUITE_CASE(a_subscriber_that_opens_while_another_does_not_answer_is_counted),
		SUITE_CASE(a_later_end_that_is_reported_first_hides_none_from_the_outage),
		SUITE_CASE(a_subscriber_that_finishes_at_once_is_found_once_after_each_restart),
	};

	return suite_main("required subscribers across restarts", cases, SUITE_COUNT(cases), argc, argv);
}
