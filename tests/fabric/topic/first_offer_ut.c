/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where a subscription starts if a weftd restarts around its first offer, on a simulated cluster (request_sim.h).
 */
#include "request_sim.h"
#include "suite.h"

#include <CUnit/CUnit.h>

/* A subscriber on host 2 makes the publisher of host 1 send to its weftd. */
static struct topic_subscription bystander;

static void restart(unsigned int host)
{
	sim_kill(host);
	run_for(SHORT_NS);
	sim_start(host);
}

/* The feed of host 1 is busy, and each of its messages is owed once its session has the pattern. */
static unsigned int kill_after_subscribing(unsigned int host, unsigned int steps)
{
	unsigned int owed = 0;

	subscribe();
	for (unsigned int step = 0; step < 20; step++) {
		if (step == steps)
			sim_kill(host);
		owed += !weft_list_empty(&publishers[1]->readers);
		publish(1);
		run_for(SIM_STEP_NS);
	}
	return owed;
}

static void open_with_feed(void)
{
	open_cluster(3, 0);
	publish(1);
	run_for(SHORT_NS);
}

static void a_restart_before_the_first_offer_has_arrived_loses_nothing(void)
{
	for (unsigned int host = 0; host < 2; host++)
		for (unsigned int steps = 0; steps < 8; steps++) {
			unsigned int owed;

			open_with_feed();
			owed = kill_after_subscribing(host, steps);
			sim_start(host);
			run_for(2 * TOPIC_GRACE_NS);
			CU_ASSERT(replies == owed && !reports);
			close_cluster();
		}
}

/* The new weftd of host 0 finds its session only after host 1 has repeated the offer for its predecessor. */
static void an_offer_from_a_host_that_is_unaware_of_the_restart_loses_nothing(void)
{
	for (unsigned int steps = 0; steps < 8; steps++) {
		unsigned int owed;

		open_with_feed();
		owed = kill_after_subscribing(0, steps);
		sim.hosts[1].delays_events = true;
		sim.delays_interest = SIM_TO_BRIDGE;
		sim_start(0);
		run_for(1000 * SIM_MS);
		sim.hosts[1].delays_events = false;
		sim.delays_interest = SIM_NO_HOP;
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT(replies == owed && !reports);
		close_cluster();
	}
}

static void a_subscription_after_a_restart_gets_no_earlier_messages(void)
{
	for (unsigned int host = 0; host < 2; host++) {
		open_cluster(3, 0);
		request_with_delay(SIM_NO_HOP);
		restart(host);
		publish(1);
		run_for(2 * TOPIC_GRACE_NS);
		unsubscribe();
		run_for(SHORT_NS);
		publish(1);
		subscribe();
		run_for(SHORT_NS);
		CU_ASSERT(replies == 3 && !reports);
		close_cluster();
	}
}

static struct topic_reader *first_reader(struct topic_core *core, uint64_t id)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);

	return stream && !weft_list_empty(&stream->readers) ? TOPIC_READER(stream->readers.next) : NULL;
}

static void publish_for_bystander(unsigned int count)
{
	for (unsigned int i = 0; i < count; i++) {
		publish(1);
		run_for(SIM_STEP_NS);
		while (weft__topic_take(SESSION(2), &bystander))
			;
	}
}

static void open_with_bystander(unsigned int depth, uint32_t history)
{
	open_cluster(3, 0);
	publishers[1]->history = history;
	bystander = (struct topic_subscription){.pattern = "reply", .depth = depth};
	CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(2), &bystander));
	run_for(SHORT_NS);
	publish_for_bystander(1);
	run_for(SHORT_NS);
}

static void close_with_bystander(void)
{
	weft__topic_unsubscribe(SESSION(2), &bystander);
	close_cluster();
}

static void killing_a_hung_weftd_revives_no_messages_from_before_a_subscription(void)
{
	for (uint32_t history = 0; history <= 10; history += 10) {
		open_with_bystander(100, history);
		sim_pause(1, 61000 * SIM_MS);
		publish_for_bystander(100);
		run_for(60000 * SIM_MS);
		subscribe();
		run_for(SHORT_NS);
		restart(1);
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT(!replies && !reports);
		close_with_bystander();
	}
}

static void a_second_restart_revives_no_messages_from_before_a_subscription(void)
{
	for (uint32_t history = 0; history <= 10; history += 10)
		for (unsigned int steps = 0; steps < 8; steps++) {
			open_with_bystander(0, history);
			restart(1);
			run_for(2000 * SIM_MS);
			publish_for_bystander(100);
			run_for(2000 * SIM_MS);
			subscribe();
			run_for(steps * SIM_STEP_NS);
			restart(0);
			run_for(2 * TOPIC_GRACE_NS);
			CU_ASSERT(!replies && !reports);
			close_with_bystander();
		}
}

/* Host 1 has a reader for host 0 if that weftd is killed late enough, and owes it the messages from its start. */
static void a_second_restart_before_the_first_offer_has_arrived_loses_nothing(void)
{
	for (unsigned int steps = 0; steps < 8; steps++) {
		unsigned int owed = 0;

		open_with_bystander(0, 0);
		restart(1);
		run_for(2000 * SIM_MS);
		publish_for_bystander(10);
		run_for(2000 * SIM_MS);
		subscribe();
		for (unsigned int step = 0; step < 20; step++) {
			struct topic_core *core = &sim.hosts[1].bridge->core;
			const struct topic_host *host = weft__topic_host_find(&sim.hosts[1].hosts,
									      weft_overlay_sim_id(sim.overlay, 0));

			if (step == steps)
				sim_kill(0);
			owed += weft__topic_reader_find(weft__topic_stream_find(core, publishers[1]->id),
							&host->peer) != NULL;
			publish_for_bystander(1);
		}
		sim.delays_interest = SIM_TO_BRIDGE;
		sim_start(0);
		run_for(1000 * SIM_MS);
		sim.delays_interest = SIM_NO_HOP;
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT(replies >= owed && replies <= 20 && !reports);
		close_with_bystander();
	}
}

/* The session has finished the stream, and its new weftd is not told the end while it recovers. */
static void offers_and_seeks_do_not_answer_each_other_endlessly(void)
{
	for (unsigned int steps = 0; steps < 8; steps++) {
		unsigned int offers = 0;
		uint64_t id;

		open_cluster(3, 0);
		id = publishers[1]->id;
		subscribe();
		run_for(SHORT_NS);
		publish(1);
		weft__topic_publisher_close(SESSION(1), publishers[1]);
		run_for(steps * SIM_STEP_NS);
		restart(0);
		sim.hosts[0].stays_incomplete = true;
		run_for(SHORT_NS);
		weft__topic_peer_resync(&sim.hosts[0].bridge->core, &sim.hosts[0].to_session.peer);
		for (unsigned int step = 0; step < 400; step++) {
			const struct topic_reader *reader;

			run_for(SIM_STEP_NS);
			reader = first_reader(&sim.hosts[0].bridge->core, id);
			offers += reader && reader->offered_ns == sim.now_ns;
		}
		CU_ASSERT(offers < 20);
		close_cluster();
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_restart_before_the_first_offer_has_arrived_loses_nothing),
		SUITE_CASE(an_offer_from_a_host_that_is_unaware_of_the_restart_loses_nothing),
		SUITE_CASE(a_subscription_after_a_restart_gets_no_earlier_messages),
		SUITE_CASE(killing_a_hung_weftd_revives_no_messages_from_before_a_subscription),
		SUITE_CASE(a_second_restart_revives_no_messages_from_before_a_subscription),
		SUITE_CASE(a_second_restart_before_the_first_offer_has_arrived_loses_nothing),
		SUITE_CASE(offers_and_seeks_do_not_answer_each_other_endlessly),
	};

	return suite_main("first offers", cases, SUITE_COUNT(cases), argc, argv);
}
