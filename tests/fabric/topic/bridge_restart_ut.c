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

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(an_acknowledgement_that_the_end_of_the_recovery_overtakes_does_not_count),
		SUITE_CASE(nor_does_it_behind_a_repeated_seek),
		SUITE_CASE(a_subscriber_that_has_ended_meanwhile_does_not_hold_the_publisher),
	};

	return suite_main("recovery of a bridge", cases, SUITE_COUNT(cases), argc, argv);
}
