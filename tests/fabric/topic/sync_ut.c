/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Confirming subscriptions, on a simulated cluster (request_sim.h). The servers publish without a request, as if one had reached
 * them by another route.
 */
#include "request_sim.h"
#include "suite.h"
#include "topic/sync.h"

#include <CUnit/CUnit.h>

#define LIMIT_NS (TOPIC_GRACE_NS + 2 * TOPIC_SYNC_MARGIN_NS + 2 * TOPIC_HEARTBEAT_NS)

static void begin(void)
{
	weft__topic_sync_cancel(&inbox);
	CU_ASSERT_FATAL(weft__topic_sync_begin(CLIENT, &inbox));
}

static bool finishes_within(uint64_t duration_ns)
{
	for (uint64_t end_ns = sim.now_ns + duration_ns;
	     inbox.sync->state != TOPIC_SYNC_FINISHED && sim.now_ns < end_ns;)
		run_for(SIM_STEP_NS);
	return inbox.sync->state == TOPIC_SYNC_FINISHED;
}

static bool succeeds_within(uint64_t duration_ns)
{
	return finishes_within(duration_ns) && inbox.sync->result == TOPIC_SYNC_OK;
}

static bool fails_within(uint64_t duration_ns)
{
	return finishes_within(duration_ns) && inbox.sync->result == TOPIC_SYNC_FAILED;
}

static void publish_everywhere(void)
{
	for (unsigned int host = 1; host < sim.host_count; host++)
		publish(host);
}

/* The name that host 0 has for host 1. */
static const char *name_of_server(void)
{
	return weft__topic_host_find(&sim.hosts[0].hosts, weft_overlay_sim_id(sim.overlay, 1))->name;
}

static void it_waits_for_the_interest_on_each_hop(void)
{
	for (unsigned int hosts = 3; hosts <= 12; hosts += 9)
		for (enum sim_hop hop = SIM_TO_BRIDGE; hop <= SIM_TO_SESSION; hop++) {
			open_cluster(hosts, 0);
			sim.delays_interest = hop;
			subscribe();
			begin();
			CU_ASSERT(!finishes_within(2 * TOPIC_BARRIER_NS));
			sim.delays_interest = SIM_NO_HOP;
			CU_ASSERT(succeeds_within(SHORT_NS));
			publish_everywhere();
			run_for(SHORT_NS);
			CU_ASSERT(replies == hosts - 1 && !reports);
			close_cluster();
		}
}

/* As weftd's roster does, it also names the hosts that a restarted bridge has yet to meet. */
static void add_roster(struct topic_core *core, struct topic_sync *sync)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at)->member)
			weft__topic_sync_add_peer(sync, TOPIC_PEER(at));
	if (core->host_count < sim.host_count - 1)
		weft__topic_sync_add_unmet(sync, "unmet", false);
}

static void it_outlasts_an_outage_within_the_grace_time(void)
{
	for (unsigned int round = 0; round < 4 * 6; round++) {
		unsigned int host = round & 1, restarts = round & 2, steps = round / 4;

		open_cluster(3, 0);
		subscribe();
		begin();
		run_for(steps * SIM_STEP_NS);
		if (restarts)
			sim_kill(host);
		else
			sim_pause(host, 2000 * SIM_MS);
		(void)finishes_within(2000 * SIM_MS);
		if (restarts)
			sim_start(host);
		sim.hosts[host].bridge->core.syncs.add_hosts = add_roster;
		CU_ASSERT(succeeds_within(LIMIT_NS));
		publish_everywhere();
		run_for(2 * TOPIC_GRACE_NS);
		CU_ASSERT_EQUAL(replies, 2);
		close_cluster();
	}
}

static void a_dead_host_fails_it(void)
{
	open_cluster(3, 0);
	sim_kill(1);
	subscribe();
	begin();
	CU_ASSERT(!finishes_within(TOPIC_GRACE_NS));
	CU_ASSERT(fails_within(LIMIT_NS - TOPIC_GRACE_NS));
	CU_ASSERT_STRING_EQUAL(inbox.sync->blocker.host, name_of_server());
	run_for(2 * TOPIC_GRACE_NS);
	begin();
	CU_ASSERT(fails_within(SHORT_NS));
	close_cluster();
}

static void a_host_that_expires_during_the_request_fails_it(void)
{
	struct weft_overlay_member member = {.id = 1, .name = "other", .addresses = "", .state = WEFT_OVERLAY_ALIVE};

	open_cluster(3, 0);
	weft__topic_hosts_update(&sim.hosts[0].hosts, &member);
	member.state = WEFT_OVERLAY_DEAD;
	member.reason = WEFT_OVERLAY_EXPIRED;
	weft__topic_hosts_update(&sim.hosts[0].hosts, &member);
	run_for(SHORT_NS);
	subscribe();
	begin();
	CU_ASSERT(fails_within(LIMIT_NS));
	CU_ASSERT_STRING_EQUAL(inbox.sync->blocker.host, "other");
	CU_ASSERT_PTR_NULL(weft__topic_host_find(&sim.hosts[0].hosts, member.id));
	close_cluster();
}

static enum { UNMET_UNREACHABLE, UNMET_GONE, UNMET_REMOVED } unmet;

static void add_hosts(struct topic_core *core, struct topic_sync *sync)
{
	add_roster(core, sync);
	if (unmet != UNMET_REMOVED)
		weft__topic_sync_add_unmet(sync, "unmet", unmet == UNMET_GONE);
}

static void a_host_of_the_roster_counts_although_weftd_has_not_met_it(void)
{
	open_cluster(3, 0);
	sim.hosts[0].bridge->core.syncs.add_hosts = add_hosts;
	subscribe();
	for (int is_gone = 0; is_gone <= 1; is_gone++) {
		unmet = is_gone ? UNMET_GONE : UNMET_UNREACHABLE;
		begin();
		CU_ASSERT_EQUAL(finishes_within(SHORT_NS), is_gone);
		CU_ASSERT(fails_within(LIMIT_NS));
		CU_ASSERT_STRING_EQUAL(inbox.sync->blocker.host, "unmet");
	}
	unmet = UNMET_UNREACHABLE;
	begin();
	run_for(SHORT_NS);
	unmet = UNMET_REMOVED;
	CU_ASSERT(succeeds_within(SHORT_NS));
	close_cluster();
}

static void add_all_but_host_1(struct topic_core *core, struct topic_sync *sync)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at)->member && TOPIC_PEER(at)->member != name_of_server())
			weft__topic_sync_add_peer(sync, TOPIC_PEER(at));
}

static void it_waits_for_a_dead_host_only_while_the_roster_lists_it(void)
{
	open_cluster(3, 0);
	sim.hosts[0].bridge->core.syncs.add_hosts = add_roster;
	sim_kill(1);
	subscribe();
	begin();
	CU_ASSERT(!finishes_within(2500 * SIM_MS));
	sim.hosts[0].bridge->core.syncs.add_hosts = add_all_but_host_1;
	CU_ASSERT(succeeds_within(1500 * SIM_MS));
	close_cluster();
}

static void it_fails_without_its_own_weftd(void)
{
	open_cluster(3, 0);
	sim_kill(0);
	subscribe();
	begin();
	CU_ASSERT(fails_within(LIMIT_NS) && !*inbox.sync->blocker.host);
	close_cluster();
}

static void a_weftd_that_may_not_know_all_publishers_fails_it(void)
{
	open_cluster(3, 0);
	subscribe();
	sim.hosts[0].bridge->core.is_starting = true;
	begin();
	CU_ASSERT(fails_within(LIMIT_NS) && !*inbox.sync->blocker.host);
	sim.hosts[0].bridge->core.is_starting = false;
	sim.hosts[1].stays_incomplete = sim.hosts[1].bridge->core.is_incomplete = true;
	begin();
	CU_ASSERT(fails_within(LIMIT_NS));
	CU_ASSERT_STRING_EQUAL(inbox.sync->blocker.host, name_of_server());
	begin();
	sim.hosts[1].stays_incomplete = false;
	CU_ASSERT(succeeds_within(SHORT_NS));
	close_cluster();
}

static void a_failure_that_nobody_has_taken_expires_once(void)
{
	open_cluster(3, 0);
	subscribe();
	sim.hosts[0].bridge->core.is_starting = true;
	begin();
	CU_ASSERT(fails_within(LIMIT_NS));
	sim.hosts[0].bridge->core.is_starting = false;
	CU_ASSERT(weft__topic_sync_begin(CLIENT, &inbox) && fails_within(0));
	run_for(2000 * SIM_MS);
	CU_ASSERT(weft__topic_sync_begin(CLIENT, &inbox) && succeeds_within(SHORT_NS));
	sim.hosts[0].bridge->core.is_starting = true;
	begin();
	for (int is_second = 0; is_second <= 1; is_second++) {
		run_for(LIMIT_NS + 2000 * SIM_MS);
		CU_ASSERT(weft__topic_sync_begin(CLIENT, &inbox) && fails_within(0) == is_second);
	}
	close_cluster();
}

static void a_session_with_a_full_socket_gets_a_wildcard_until_it_has_caught_up(void)
{
	struct topic_subscription other = {.pattern = "other"};
	const struct weft_topic_message *message;
	struct topic_peer *bridge = &sim.hosts[1].to_bridge.peer;
	struct topic_stream *stream;

	open_cluster(3, 0);
	sim.delays_interest = SIM_TO_SESSION;
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &other) && weft__topic_sync_begin(CLIENT, &other));
	run_for(SHORT_NS);
	CU_ASSERT(other.sync->state == TOPIC_SYNC_FINISHED && other.sync->result == TOPIC_SYNC_OK);
	CU_ASSERT(weft__topic_peer_wants(SESSION(1), bridge, "unwanted"));
	CU_ASSERT_FATAL(weft__topic_publisher_open(SESSION(1), "other", &stream) == 0);
	CU_ASSERT(weft__topic_publish(SESSION(1), stream, "x", 1, NULL) == 0);
	weft__topic_publisher_close(SESSION(1), stream);
	run_for(SHORT_NS);
	message = weft__topic_take(CLIENT, &other);
	CU_ASSERT(message && !message->missed);
	sim.delays_interest = SIM_NO_HOP;
	run_for(SHORT_NS);
	CU_ASSERT(weft__topic_peer_wants(SESSION(1), bridge, "other"));
	CU_ASSERT(!weft__topic_peer_wants(SESSION(1), bridge, "unwanted"));
	weft__topic_unsubscribe(CLIENT, &other);
	subscribe();
	close_cluster();
}

static int allow_all(const struct weft_access_request *request, void *user)
{
	(void)request, (void)user;
	return 0;
}

/* The session would offer its local topics to weftd, whose rules may deny them. */
static void a_weftd_with_rules_sends_no_wildcard(void)
{
	struct topic_subscription other = {.pattern = "other"};

	open_cluster(3, 0);
	sim.hosts[1].bridge->core.authorize = allow_all;
	sim.delays_interest = SIM_TO_SESSION;
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &other) && weft__topic_sync_begin(CLIENT, &other));
	run_for(SHORT_NS);
	CU_ASSERT(other.sync->state != TOPIC_SYNC_FINISHED);
	CU_ASSERT(!weft__topic_peer_wants(SESSION(1), &sim.hosts[1].to_bridge.peer, "unwanted"));
	sim.delays_interest = SIM_NO_HOP;
	run_for(SHORT_NS);
	CU_ASSERT(other.sync->state == TOPIC_SYNC_FINISHED && other.sync->result == TOPIC_SYNC_OK);
	weft__topic_unsubscribe(CLIENT, &other);
	subscribe();
	close_cluster();
}

static void ignore_start(struct topic_core *core, uint64_t number)
{
	(void)core, (void)number;
}

static void it_waits_for_the_shards(void)
{
	for (unsigned int host = 0; host < 2; host++) {
		struct topic_syncs *syncs;

		open_cluster(3, 0);
		syncs = &sim.hosts[host].bridge->core.syncs;
		syncs->on_start = ignore_start;
		subscribe();
		begin();
		CU_ASSERT(!finishes_within(SHORT_NS));
		syncs->reached_by_shards = syncs->started;
		CU_ASSERT(succeeds_within(SHORT_NS));
		close_cluster();
	}
}

static unsigned int count_requests(const struct topic_core *core)
{
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &core->syncs.requests)
		count++;
	return count;
}

static void requests_beyond_the_limits_are_confirmed_later(void)
{
	enum { HOSTS = TOPIC_SYNC_PEERS_MAX / TOPIC_SYNC_OWN_MAX + 1, EACH = TOPIC_SYNC_OWN_MAX + 1 };
	static struct topic_subscription many[HOSTS][EACH];

	_Static_assert(HOSTS <= SIM_HOSTS_MAX, "the simulation has that many");
	open_cluster(HOSTS, 0);
	sim.hosts[0].stays_incomplete = sim.hosts[0].bridge->core.is_incomplete = true;
	for (unsigned int host = 0; host < HOSTS; host++)
		for (struct topic_subscription *each = many[host]; each < many[host] + EACH; each++) {
			*each = (struct topic_subscription){.pattern = "many"};
			CU_ASSERT_FATAL(weft__topic_subscribe(SESSION(host), each) &&
					weft__topic_sync_begin(SESSION(host), each));
		}
	run_for(3 * SHORT_NS);
	CU_ASSERT_EQUAL(count_requests(&sim.hosts[0].bridge->core), TOPIC_SYNC_PEERS_MAX);
	CU_ASSERT_EQUAL(many[1][EACH - 1].sync->state, TOPIC_SYNC_QUEUED);
	sim.hosts[0].stays_incomplete = false;
	run_for(LIMIT_NS);
	for (unsigned int host = 0; host < HOSTS; host++)
		for (struct topic_subscription *each = many[host]; each < many[host] + EACH; each++) {
			CU_ASSERT(each->sync->state == TOPIC_SYNC_FINISHED && each->sync->result == TOPIC_SYNC_OK);
			weft__topic_unsubscribe(SESSION(host), each);
		}
	subscribe();
	close_cluster();
}

static void cancelled_requests_give_way_to_others(void)
{
	open_cluster(3, 0);
	subscribe();
	sim.hosts[0].bridge->core.is_starting = true;
	for (unsigned int i = 0; i <= TOPIC_SYNC_PEERS_MAX; i++) {
		begin();
		run_for(SIM_STEP_NS);
	}
	CU_ASSERT_EQUAL(count_requests(&sim.hosts[0].bridge->core), TOPIC_SYNC_PEERS_MAX);
	CU_ASSERT_FATAL(weft__topic_sync_begin(SESSION(1), &requests[1]));
	run_for(SHORT_NS);
	CU_ASSERT(requests[1].sync->state == TOPIC_SYNC_FINISHED && requests[1].sync->result == TOPIC_SYNC_OK);
	sim.hosts[0].bridge->core.is_starting = false;
	CU_ASSERT(succeeds_within(LIMIT_NS));
	close_cluster();
}

/* If every request could be evicted, those that take long would displace each other and none would finish. */
static void the_oldest_requests_are_not_evicted(void)
{
	const struct topic_core *bridge;
	uint64_t oldest_id;

	open_cluster(3, 0);
	bridge = &sim.hosts[0].bridge->core;
	subscribe();
	sim.hosts[0].bridge->core.is_starting = true;
	begin();
	run_for(2 * SIM_STEP_NS);
	CU_ASSERT_EQUAL_FATAL(count_requests(bridge), 1);
	oldest_id = WEFT_CONTAINER_OF(bridge->syncs.requests.next, struct topic_sync, link)->requester_id;
	for (unsigned int i = 0; i < 2 * TOPIC_SYNC_PEERS_MAX; i++) {
		begin();
		weft__topic_poll(CLIENT);
	}
	run_for(2 * SIM_STEP_NS);
	CU_ASSERT_EQUAL_FATAL(count_requests(bridge), TOPIC_SYNC_PEERS_MAX);
	CU_ASSERT_EQUAL(WEFT_CONTAINER_OF(bridge->syncs.requests.next, struct topic_sync, link)->requester_id,
			oldest_id);
	close_cluster();
}

/* As when weftd evicts it while the session's socket is full. */
static void a_request_that_weftd_drops_without_a_reply_is_repeated(void)
{
	struct sim_host *host = &sim.hosts[0];

	open_cluster(3, 0);
	subscribe();
	host->bridge->core.is_starting = true;
	begin();
	run_for(SHORT_NS);
	CU_ASSERT_EQUAL(count_requests(&host->bridge->core), 1);
	weft__topic_sync_on_move(&host->bridge->core, &host->to_session.peer, NULL);
	CU_ASSERT_EQUAL(count_requests(&host->bridge->core), 0);
	host->bridge->core.is_starting = false;
	CU_ASSERT(succeeds_within(2 * TOPIC_HEARTBEAT_NS));
	close_cluster();
}

static void closing_the_subscriber_at_any_moment_leaves_no_request(void)
{
	open_cluster(3, 0);
	for (unsigned int steps = 0; steps < 8; steps++) {
		subscribe();
		begin();
		run_for(steps * SIM_STEP_NS);
		unsubscribe();
	}
	run_for(LIMIT_NS);
	for (unsigned int host = 0; host < sim.host_count; host++)
		CU_ASSERT(!count_requests(SESSION(host)) && !count_requests(&sim.hosts[host].bridge->core));
	subscribe();
	close_cluster();
}

static void nothing_is_missed_after_a_success_whatever_was_delayed(void)
{
	unsigned int successes = 0;

	open_cluster(4, 0);
	for (unsigned int round = 0; round < 60; round++) {
		sim.delays_interest = (enum sim_hop)weft_random_below(&sim.random, SIM_TO_SESSION + 1);
		subscribe();
		begin();
		run_for(weft_random_below(&sim.random, 6) * SIM_STEP_NS);
		sim_pause((unsigned int)weft_random_below(&sim.random, 4),
			  weft_random_below(&sim.random, 500) * SIM_MS);
		(void)finishes_within(weft_random_below(&sim.random, 2000) * SIM_MS);
		if (inbox.sync->state != TOPIC_SYNC_FINISHED)
			sim.delays_interest = SIM_NO_HOP;
		successes += succeeds_within(LIMIT_NS);
		publish_everywhere();
		sim.delays_interest = SIM_NO_HOP;
		run_for(2000 * SIM_MS);
		CU_ASSERT_FATAL(successes == round + 1 && replies == 3 * successes && !reports);
		unsubscribe();
		run_for(2000 * SIM_MS);
	}
	subscribe();
	close_cluster();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(it_waits_for_the_interest_on_each_hop),
		SUITE_CASE(it_outlasts_an_outage_within_the_grace_time),
		SUITE_CASE(a_dead_host_fails_it),
		SUITE_CASE(a_host_that_expires_during_the_request_fails_it),
		SUITE_CASE(a_host_of_the_roster_counts_although_weftd_has_not_met_it),
		SUITE_CASE(it_waits_for_a_dead_host_only_while_the_roster_lists_it),
		SUITE_CASE(it_fails_without_its_own_weftd),
		SUITE_CASE(a_weftd_that_may_not_know_all_publishers_fails_it),
		SUITE_CASE(a_failure_that_nobody_has_taken_expires_once),
		SUITE_CASE(a_session_with_a_full_socket_gets_a_wildcard_until_it_has_caught_up),
		SUITE_CASE(a_weftd_with_rules_sends_no_wildcard),
		SUITE_CASE(it_waits_for_the_shards),
		SUITE_CASE(requests_beyond_the_limits_are_confirmed_later),
		SUITE_CASE(cancelled_requests_give_way_to_others),
		SUITE_CASE(the_oldest_requests_are_not_evicted),
		SUITE_CASE(a_request_that_weftd_drops_without_a_reply_is_repeated),
		SUITE_CASE(closing_the_subscriber_at_any_moment_leaves_no_request),
		SUITE_CASE(nothing_is_missed_after_a_success_whatever_was_delayed),
	};

	return suite_main("confirming subscriptions", cases, SUITE_COUNT(cases), argc, argv);
}
