/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Routing in the simulator, where all times are virtual, and the log that holds its messages.
 */
#include "scenario.h"
#include "suite.h"

#include "overlay/message_log.h"
#include "overlay/simulator/simulator.h"

#include <string.h>
#include <weft/errors.h>
#include <weft/random.h>

#define LARGE WEFT_OVERLAY_MESSAGE_MAX
#define DIAMOND "static:h0+h1,h0+h2,h1+h3,h2+h3"

static bool has_all(unsigned int from, unsigned int to)
{
	const struct flow *flow = &scenario.hosts[to].messages[from];

	return flow->delivered == scenario.hosts[from].sent_to[to] && !flow->missed &&
	       !scenario.hosts[from].undelivered;
}

static void set_latency(unsigned int a, unsigned int b, uint64_t latency_ns)
{
	CU_ASSERT_EQUAL(weft_overlay_sim_set_latency(scenario.sim, a, b, latency_ns), 0);
}

/* The first hop of the route, after it has been in use for duration_ns. */
static unsigned int first_hop_after(unsigned int from, unsigned int to, uint64_t duration_ns)
{
	for (uint64_t elapsed_ns = 0; elapsed_ns < duration_ns; elapsed_ns += 100 * MS) {
		CU_ASSERT_EQUAL(scenario_send(from, to, 100), 0);
		scenario_run(100 * MS);
	}
	CU_ASSERT_EQUAL(scenario_ping(from, to), 0);
	return scenario.hops[0];
}

static void the_log_keeps_its_messages_and_stops_growing(void)
{
	struct weft__message_log log = {0};
	struct weft_random random;
	unsigned int moves = 0, errors = 0;

	weft_random_seed(&random, suite_seed());
	for (unsigned int i = 0; i < 100000; i++) {
		size_t len_bytes = weft_random_below(&random, 3) ? weft_random_below(&random, 300) : 0;
		size_t allocated_bytes = weft__log_allocated_bytes(&log);

		memset(weft__log_append(&log, len_bytes, i % 256, i), (int)(i % 256), len_bytes);
		moves += allocated_bytes != weft__log_allocated_bytes(&log);
		while (weft__log_bytes_from(&log, 0) > (i < 99000 ? 4000 : 400)) {
			const struct weft__log_entry *entry = weft__log_entry(&log, log.first);

			errors += entry->time_ns != (int64_t)log.first;
			for (size_t at = 0; at < entry->len_bytes; at++)
				errors += log.data[entry->offset + at] != entry->tag;
			weft__log_advance(&log, log.first + 1);
		}
		if (i == 99500)
			weft__log_shrink(&log);
	}
	CU_ASSERT(errors == 0 && moves < 40 && weft__log_allocated_bytes(&log) < 4000);
	weft__log_clear(&log);
}

static void messages_go_straight_where_the_topology_allows(void)
{
	scenario_open(25, 24, "hyparview");
	for (unsigned int to = 1; to < 24; to++)
		CU_ASSERT(scenario_burst(0, to, 8 + to, 5) == 5 && scenario_burst(to, 0, 8, 5) == 5);
	scenario_stream(0, 1, LARGE, 200);
	scenario_run(100 * MS);
	for (unsigned int to = 1; to < 24; to++)
		CU_ASSERT(has_all(0, to) && has_all(to, 0));
	CU_ASSERT(SCENARIO_TOTAL(route_discoveries) + SCENARIO_TOTAL(relayed) + SCENARIO_TOTAL(retransmitted) == 0);
	set_latency(0, 9, 3 * MS);
	CU_ASSERT(scenario_ping(0, 9) == 0 && scenario.route.hop_count == 1 && scenario.hops[0] == 9);
	CU_ASSERT(scenario.route.rtt_ns >= 6 * MS && scenario.route.rtt_ns < 7 * MS);
	CU_ASSERT_EQUAL(scenario_send(0, 1, LARGE + 1), -WEFT_EMSGSIZE);
	CU_ASSERT_EQUAL(scenario_send(0, 0, 8), -WEFT_EUNREACHABLE);
	CU_ASSERT_EQUAL(scenario_ping(0, 24), -WEFT_EUNREACHABLE);
	scenario_close();
}

static void a_slow_direct_link_carries_each_message_once(void)
{
	scenario_open(3, 3, "mesh");
	scenario.sim->ns_per_byte = 8000; /* 1 Mbit/s: one message takes longer than the first timeout */
	CU_ASSERT_EQUAL(scenario_burst(0, 1, LARGE, 16), 16);
	scenario_run(10000 * MS);
	CU_ASSERT(has_all(0, 1) && SCENARIO_TOTAL(route_discoveries) > 0);
	CU_ASSERT_EQUAL(SCENARIO_TOTAL(retransmitted), 0);
	scenario_close();
}

static void fill_windows(void *user)
{
	(void)user;
	scenario_burst(0, 3, LARGE, 100 - (unsigned int)scenario.hosts[0].sent_to[3]);
	scenario_burst(0, ALL, LARGE, 200 - (unsigned int)scenario.hosts[0].broadcast_count);
}

static void on_writable_alone_keeps_a_sender_going(void)
{
	scenario_open(4, 4, DIAMOND);
	scenario.sim->hosts[0].overlay.context.io.on_writable = fill_windows;
	fill_windows(NULL);
	CU_ASSERT(scenario.hosts[0].sent_to[3] < 20 && scenario.hosts[0].broadcast_count < 20);
	scenario_run(50 * MS);
	CU_ASSERT(scenario.hosts[0].sent_to[3] == 100 && has_all(0, 3));
	CU_ASSERT(scenario.hosts[0].broadcast_count == 200 && scenario_complete(0) == 3);
	scenario_close();
}

static void a_line_of_64_routes_from_end_to_end(void)
{
	scenario_open(64, 64, scenario_line(64, false));
	scenario_stream(0, 63, LARGE, 30);
	scenario_stream(63, 0, 100, 30);
	scenario_run(200 * MS);
	CU_ASSERT(has_all(0, 63) && has_all(63, 0));
	CU_ASSERT(scenario_ping(0, 63) == 0 && scenario.route.hop_count == 63);
	for (unsigned int i = 0; i < 63; i++)
		CU_ASSERT_EQUAL(scenario.hops[i], i + 1);
	scenario_close();
}

static void a_ring_is_rerouted_when_a_relay_dies_or_a_link_breaks(void)
{
	for (int is_death = 0; is_death < 2; is_death++) {
		scenario_open(16, 16, scenario_line(16, true));
		CU_ASSERT_EQUAL(first_hop_after(0, 3, 100 * MS), 1);
		scenario_stream(0, 3, LARGE, 30);
		if (is_death)
			weft_overlay_sim_kill(scenario.sim, 2);
		else
			scenario_cut(1, 2);
		CU_ASSERT(scenario_stream(0, 3, LARGE, 60) < 500 * MS);
		scenario_run(100 * MS);
		CU_ASSERT(has_all(0, 3) && SCENARIO_TOTAL(retransmitted) > 0);
		CU_ASSERT(scenario_ping(0, 3) == 0 && scenario.route.hop_count == 13);
		scenario_close();
	}
}

static void the_route_follows_latency(void)
{
	scenario_open(4, 4, DIAMOND);
	set_latency(1, 3, 5 * MS);
	CU_ASSERT_EQUAL(first_hop_after(0, 3, 100 * MS), 2);
	set_latency(1, 3, MS / 10);
	set_latency(0, 2, 5 * MS);
	CU_ASSERT_EQUAL(first_hop_after(0, 3, 20000 * MS), 1);
	CU_ASSERT(has_all(0, 3));
	scenario_close();
}

static void the_route_avoids_a_busy_relay_but_not_its_own_load(void)
{
	scenario_open(6, 6, DIAMOND ",h4+h1,h1+h5");
	set_latency(0, 2, 4 * MS / 10);
	scenario_run(3000 * MS); /* the first round trips that the membership measures include a handshake */
	CU_ASSERT_EQUAL(first_hop_after(0, 3, 100 * MS), 1);
	scenario_run(3500 * MS);
	for (int i = 0; i < 2600; i++) {
		scenario_burst(0, 3, LARGE, 1);
		scenario_run(MS);
	}
	CU_ASSERT_EQUAL(first_hop_after(0, 3, 0), 1);
	scenario_run(6000 * MS);
	scenario_stream(4, 5, LARGE, 1500);
	CU_ASSERT_EQUAL(first_hop_after(0, 3, 100 * MS), 2);
	CU_ASSERT(has_all(0, 3) && has_all(4, 5));
	scenario_close();
}

static void two_members_without_a_link_talk_through_a_third_until_it_is_back(void)
{
	const char *topologies[] = {"mesh", "hyparview"};

	for (unsigned int t = 0; t < SUITE_COUNT(topologies); t++) {
		scenario_open(12, 12, topologies[t]);
		scenario_cut(4, 7);
		CU_ASSERT(scenario_ping(7, 4) == 0 && scenario.route.hop_count == 2);
		CU_ASSERT(first_hop_after(4, 7, 10000 * MS) != 7 && has_all(4, 7));
		set_latency(4, 7, 0);
		CU_ASSERT(first_hop_after(4, 7, 7000 * MS) == 7 && has_all(4, 7));
		scenario_close();
	}
}

static void a_switch_changes_the_route(void)
{
	scenario_open(6, 6, "mesh");
	CU_ASSERT_EQUAL(first_hop_after(3, 4, 100 * MS), 4);
	CU_ASSERT_EQUAL(weft_overlay_sim_switch(scenario.sim, 0, "client-server:h1"), 0);
	CU_ASSERT_EQUAL(first_hop_after(3, 4, 3000 * MS), 1);
	CU_ASSERT_EQUAL(weft_overlay_sim_switch(scenario.sim, 0, "hyparview"), 0);
	CU_ASSERT(first_hop_after(3, 4, 1000 * MS) == 4 && has_all(3, 4));
	scenario_close();
}

static void many_senders_share_a_congested_relay(void)
{
	scenario_open(12, 12, "client-server:h0");
	set_latency(0, 1, 5 * MS);
	for (int i = 0; i < 4000; i++) {
		for (unsigned int from = 2; from < 12; from++)
			scenario_burst(from, 1, LARGE, 40 - (unsigned int)scenario.hosts[from].sent_to[1]);
		scenario_run(MS);
	}
	for (unsigned int from = 2; from < 12; from++)
		CU_ASSERT(has_all(from, 1) && scenario.hosts[from].sent_to[1] == 40);
	scenario_close();
}

static void either_end_may_restart(void)
{
	scenario_open(4, 4, DIAMOND);
	scenario_stream(0, 3, 100, 5);
	scenario_run(100 * MS);
	weft_overlay_sim_kill(scenario.sim, 3);
	scenario_stream(0, 3, 100, 2);
	scenario_start(3, 1);
	scenario_run(2000 * MS);
	CU_ASSERT(scenario.hosts[0].undelivered == 2 && scenario.hosts[3].messages[0].delivered == 0);
	scenario_stream(0, 3, 100, 4);
	scenario_run(1000 * MS);
	CU_ASSERT(scenario.hosts[3].messages[0].delivered == 4 && scenario.hosts[3].messages[0].missed == 0);

	weft_overlay_sim_kill(scenario.sim, 0);
	scenario_start(0, 1);
	scenario_run(2000 * MS);
	scenario_stream(0, 3, 100, 3);
	scenario_run(1000 * MS);
	CU_ASSERT(has_all(0, 3));
	scenario_close();
}

static void both_ends_are_told_of_a_loss_and_go_on_after_a_recovery(void)
{
	const struct flow *flow;
	unsigned int accepted;

	scenario_open(5, 5, "mesh");
	flow = &scenario.hosts[4].messages[0];
	scenario_stream(0, 4, 100, 5);
	scenario_run(100 * MS);
	weft_overlay_sim_partition(scenario.sim, 4, 1);
	accepted = scenario_burst(0, 4, LARGE, 100);
	CU_ASSERT_EQUAL(scenario_send(0, 4, 8), -WEFT_EAGAIN);
	CU_ASSERT_EQUAL(scenario_ping(0, 4), -WEFT_EUNREACHABLE);
	scenario_run(8000 * MS);
	CU_ASSERT_EQUAL(scenario.hosts[0].undelivered, accepted);
	CU_ASSERT_EQUAL(scenario_send(0, 4, 8), -WEFT_EUNREACHABLE);
	weft_overlay_sim_partition(scenario.sim, 4, 0);
	scenario_run(15000 * MS);
	scenario_stream(0, 4, 100, 3);
	scenario_stream(4, 0, 100, 3);
	scenario_run(1000 * MS);
	CU_ASSERT(flow->delivered == 8 && flow->missed == accepted && has_all(4, 0));
	scenario_close();
}

static void a_member_without_a_route_is_given_up(void)
{
	scenario_open(4, 4, scenario_line(4, false));
	scenario_cut(1, 2);
	scenario_stream(0, 3, 100, 3);
	CU_ASSERT_EQUAL(scenario_ping(0, 3), -WEFT_EUNREACHABLE);
	scenario_run(16000 * MS);
	CU_ASSERT_EQUAL(scenario.hosts[0].undelivered, 3);
	scenario_close();
}

static void leaving_waits_for_messages_and_acknowledgements(void)
{
	scenario_open(4, 4, DIAMOND);
	CU_ASSERT_EQUAL(scenario_burst(0, 3, LARGE, 10), 10);
	weft_overlay_sim_leave(scenario.sim, 0);
	scenario_run(500 * MS);
	CU_ASSERT(!weft_overlay_sim_is_running(scenario.sim, 0) && has_all(0, 3));
	scenario_stream(1, 3, 100, 1);
	for (int i = 0; i < 1000 && !has_all(1, 3); i++)
		scenario_run(MS / 100);
	weft_overlay_sim_leave(scenario.sim, 3);
	scenario_run(2000 * MS);
	CU_ASSERT(has_all(1, 3));
	scenario_close();
}

static int resend_error;

static void resend(uint64_t member, uint64_t count, void *user)
{
	(void)user;
	scenario.hosts[0].undelivered += count;
	resend_error = weft__router_send(scenario.sim->hosts[0].overlay.router, member, 0, "", 0);
}

static void leaving_reports_what_was_not_acknowledged(void)
{
	scenario_open(4, 4, DIAMOND);
	scenario.sim->hosts[0].overlay.context.io.on_undelivered = resend;
	weft_overlay_sim_partition(scenario.sim, 0, 1);
	CU_ASSERT_EQUAL(scenario_burst(0, 3, 100, 5), 5);
	weft_overlay_sim_leave(scenario.sim, 0);
	scenario_run(3000 * MS);
	CU_ASSERT(!weft_overlay_sim_is_running(scenario.sim, 0));
	CU_ASSERT_EQUAL(scenario.hosts[0].undelivered, 5);
	CU_ASSERT_EQUAL(resend_error, -WEFT_EUNREACHABLE);
	scenario_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_log_keeps_its_messages_and_stops_growing),
		SUITE_CASE(messages_go_straight_where_the_topology_allows),
		SUITE_CASE(a_slow_direct_link_carries_each_message_once),
		SUITE_CASE(on_writable_alone_keeps_a_sender_going),
		SUITE_CASE(a_line_of_64_routes_from_end_to_end),
		SUITE_CASE(a_ring_is_rerouted_when_a_relay_dies_or_a_link_breaks),
		SUITE_CASE(the_route_follows_latency),
		SUITE_CASE(the_route_avoids_a_busy_relay_but_not_its_own_load),
		SUITE_CASE(two_members_without_a_link_talk_through_a_third_until_it_is_back),
		SUITE_CASE(a_switch_changes_the_route),
		SUITE_CASE(many_senders_share_a_congested_relay),
		SUITE_CASE(either_end_may_restart),
		SUITE_CASE(both_ends_are_told_of_a_loss_and_go_on_after_a_recovery),
		SUITE_CASE(a_member_without_a_route_is_given_up),
		SUITE_CASE(leaving_waits_for_messages_and_acknowledgements),
		SUITE_CASE(leaving_reports_what_was_not_acknowledged),
	};

	return suite_main("overlay routing", cases, SUITE_COUNT(cases), argc, argv);
}
