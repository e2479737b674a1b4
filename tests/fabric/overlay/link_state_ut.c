/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Control messages over existing links, in a simulated cluster.
 */
#include "membership_cluster.h"
#include "overlay/membership/state.h"
#include "overlay/routing/private.h"
#include "overlay/simulator/simulator.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define HOSTS 100u
#define MANY_HOSTS 300u

static struct {
	unsigned int received[HOSTS], undelivered;
	unsigned int new_links;                 /* that routed frames open to members that are not neighbours */
	bool is_linked[MANY_HOSTS][MANY_HOSTS]; /* a link stays open for 30 s after any frame */
	unsigned int link_state_frames, record_frames, announcements;
} seen;

static int count_frame(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
		       unsigned int iov_count)
{
	const struct weft__overlay_sim_host *host = user;
	unsigned int type = ((const uint8_t *)iov[0].iov_base)[1];
	ptrdiff_t one = host - cluster.sim->hosts;
	ptrdiff_t other = weft__overlay_sim_host_by_id(cluster.sim, to) - cluster.sim->hosts;
	struct weft_overlay_member member;

	if (type >= OVERLAY_TYPES_ROUTING && !seen.is_linked[one][other])
		seen.new_links += !weft__membership_find(host->overlay.membership, to, &member) || !member.is_neighbour;
	seen.is_linked[one][other] = seen.is_linked[other][one] = true;
	seen.link_state_frames += type == OVERLAY_TYPES_ROUTING + 7;
	seen.record_frames += type == OVERLAY_TYPES_MEMBERSHIP + 3;
	seen.announcements += type == OVERLAY_TYPES_BROADCAST + 1;
	return weft__overlay_sim_send(user, to, class, iov, iov_count);
}

static void on_message(unsigned int host, const struct weft_overlay_message *message, void *user)
{
	(void)user;
	CU_ASSERT(message->len_bytes == 1 &&
		  (message->is_broadcast || *(const uint8_t *)message->data == seen.received[host]));
	seen.received[host]++;
}

static void on_undelivered(unsigned int host, uint64_t member, uint64_t count, void *user)
{
	(void)host, (void)member, (void)user;
	seen.undelivered += (unsigned int)count;
}

static void start(unsigned int host, bool has_link_state)
{
	cluster.sim->has_link_state = has_link_state;
	cluster_start(host, host ? 0 : 1);
	cluster.sim->hosts[host].overlay.context.io.send = count_frame;
}

/* Every nth host is of a version without link state; 0: none is. */
static void form(unsigned int count, unsigned int nth)
{
	cluster_open(HOSTS, "hyparview", suite_seed());
	cluster.sim->opts.on_message = on_message;
	cluster.sim->opts.on_undelivered = on_undelivered;
	for (unsigned int host = 0; host < count; host++)
		start(host, !nth || host % nth != nth - 1);
	CU_ASSERT_FATAL(cluster_reaches(cluster_is_stable, 10 * SECOND));
	cluster_run(3 * SECOND);
	memset(&seen, 0, sizeof seen);
}

static void send_to(unsigned int from, unsigned int to, uint8_t number)
{
	struct weft__overlay_sim_host *host = &cluster.sim->hosts[from];

	CU_ASSERT_EQUAL(weft__router_send_control(weft__overlay_sim_input_begin(host)->router,
						  weft_overlay_sim_id(cluster.sim, to), 1, &number, 1),
			0);
	weft__overlay_sim_input_end(host);
}

static void send_to_all(uint8_t number)
{
	for (unsigned int to = 1; to < HOSTS; to++)
		if (weft_overlay_sim_is_running(cluster.sim, to))
			send_to(0, to, number);
}

static bool have_all_received(unsigned int count)
{
	for (unsigned int host = 1; host < HOSTS; host++)
		if (weft_overlay_sim_is_running(cluster.sim, host) && seen.received[host] != count)
			return false;
	return !seen.undelivered;
}

static void rounds_reach_all_members_without_a_new_link_or_idle_traffic(void)
{
	form(HOSTS, 0);
	for (uint8_t round = 0; round < 3; round++) {
		send_to_all(round);
		cluster_run(10 * MS);
		CU_ASSERT(have_all_received(round + 1u));
		cluster_run(10 * SECOND);
	}
	CU_ASSERT_EQUAL(seen.new_links, 0);
	CU_ASSERT_EQUAL(seen.link_state_frames, 0);
	cluster_close();
}

static bool knows_newcomer(void)
{
	return weft_overlay_sim_state(cluster.sim, 50, HOSTS - 1) == WEFT_OVERLAY_ALIVE;
}

static void a_message_waits_for_the_links_of_a_member_that_has_just_joined(void)
{
	form(HOSTS - 1, 0);
	start(HOSTS - 1, true);
	CU_ASSERT_FATAL(cluster_reaches(knows_newcomer, SECOND));
	send_to(50, HOSTS - 1, 0);
	cluster_run(SECOND);
	CU_ASSERT_EQUAL(seen.received[HOSTS - 1], 1);
	CU_ASSERT_EQUAL(seen.new_links, 0);
	CU_ASSERT(seen.link_state_frames < 30 * HOSTS);
	cluster_close();
}

static bool are_all_lists_flooded(void)
{
	for (unsigned int host = 0; host < HOSTS; host++)
		if (cluster.sim->hosts[host].overlay.router->links.is_due)
			return false;
	return true;
}

static void a_restarted_member_replaces_the_links_of_its_predecessor(void)
{
	form(HOSTS, 0);
	for (unsigned int host = 0; host < HOSTS; host += 5) {
		weft_overlay_sim_kill(cluster.sim, host);
		start(host, true);
		cluster_run(SECOND);
	}
	CU_ASSERT_FATAL(cluster_reaches(cluster_is_stable, 10 * SECOND));
	cluster_run(3 * SECOND);
	CU_ASSERT_FATAL(cluster_reaches(are_all_lists_flooded, 20 * SECOND)); /* each hop may hold a list for seconds */
	memset(&seen, 0, sizeof seen);
	send_to_all(0);
	cluster_run(10 * MS);
	CU_ASSERT(have_all_received(1));
	CU_ASSERT_EQUAL(seen.new_links, 0);
	cluster_close();
}

static void silent_relays_delay_messages_by_less_than_their_detection(void)
{
	form(HOSTS, 0);
	for (unsigned int host = 1; host < HOSTS; host++)
		if (cluster_are_neighbours(0, host))
			weft_overlay_sim_kill(cluster.sim, host);
	send_to_all(0);
	send_to_all(1);
	cluster_run(600 * MS);
	CU_ASSERT(have_all_received(2));
	cluster_close();
}

static void members_without_link_state_are_reached_and_get_none(void)
{
	form(HOSTS, 2);
	send_to_all(0);
	cluster_run(SECOND);
	CU_ASSERT(have_all_received(1));
	CU_ASSERT_EQUAL(cluster.sim->hosts[1].overlay.context.stats.relayed, 0);
	cluster_close();
}

static void an_ordinary_message_takes_a_direct_link_and_keeps_its_order(void)
{
	unsigned int far = 1;

	form(HOSTS, 0);
	while (cluster_are_neighbours(0, far))
		far++;
	send_to(0, far, 0);
	CU_ASSERT_EQUAL(weft_overlay_sim_send(cluster.sim, 0, far, &(uint8_t){1}, 1), 0);
	send_to(0, far, 2);
	cluster_run(SECOND);
	CU_ASSERT_EQUAL(seen.received[far], 3);
	CU_ASSERT(seen.new_links > 0);
	cluster_close();
}

/* All hosts get the CPU only now and then, as on an oversubscribed machine. */
static void run_overloaded(uint64_t duration_ns)
{
	struct weft_random random;

	weft_random_seed(&random, suite_seed() + weft_overlay_sim_now(cluster.sim));
	for (uint64_t ns = 0; ns < duration_ns; ns += 10 * MS) {
		for (unsigned int host = 0; host < HOSTS; host++)
			if (cluster.sim->hosts[host].paused_until_ns <= cluster.sim->now_ns)
				weft_overlay_sim_pause(cluster.sim, host,
						       (100 + weft_random_below(&random, 700)) * MS + 5 * MS);
		cluster_run(10 * MS);
	}
}

static void late_messages_of_an_overloaded_cluster_open_few_links(void)
{
	form(HOSTS, 0);
	run_overloaded(5 * SECOND);
	CU_ASSERT(weft__membership_is_overloaded(cluster.sim->hosts[0].overlay.membership));
	memset(&seen, 0, sizeof seen);
	send_to_all(0);
	run_overloaded(6 * SECOND);
	CU_ASSERT(seen.new_links < HOSTS / 5);
	cluster_run(20 * SECOND);
	CU_ASSERT(have_all_received(1));
	CU_ASSERT(!weft__membership_is_overloaded(cluster.sim->hosts[0].overlay.membership));
	cluster_close();
}

static void one_slow_neighbour_is_not_taken_for_overload(void)
{
	bool is_overloaded = false;

	form(HOSTS, 0);
	for (unsigned int step = 0; step < 500; step++) {
		if (step % 25 == 0)
			weft_overlay_sim_pause(cluster.sim, 0, 200 * MS);
		cluster_run(10 * MS);
		for (unsigned int host = 1; host < HOSTS; host++)
			is_overloaded |= weft__membership_is_overloaded(cluster.sim->hosts[host].overlay.membership);
	}
	CU_ASSERT(!is_overloaded);
	cluster_close();
}

static void a_run_of_joins_is_flooded_in_batches(void)
{
	form(HOSTS / 2, 0);
	for (unsigned int host = HOSTS / 2; host < HOSTS; host++) {
		start(host, true);
		cluster_run(200 * MS);
	}
	CU_ASSERT(cluster_reaches(cluster_is_stable, 10 * SECOND));
	printf("%u records, %u lists ", seen.record_frames, seen.link_state_frames);
	/* Fewer frames per member and join than a member has neighbours. */
	CU_ASSERT(seen.link_state_frames < 2 * HOSTS * HOSTS / 2);
	CU_ASSERT(seen.record_frames < 3 * HOSTS * HOSTS / 2);
	cluster_close();
}

/* Rounds of a second bring both holds to their limit of 4 s, and the lists of so many members do not fit into one batch. */
static void the_longest_holds_and_full_batches_lose_no_join_and_no_list(void)
{
	const unsigned int hosts = MANY_HOSTS, late = 20;
	uint64_t longest_joins_ns = 0, longest_lists_ns = 0;
	const struct weft__overlay *first;
	unsigned int unknown = 0;

	cluster_open(hosts, "hyparview", suite_seed());
	cluster.sim->opts.probe_interval_ns = 500 * MS;
	first = &cluster.sim->hosts[0].overlay;
	for (unsigned int host = 0; host < hosts; host++) {
		start(host, true);
		if (host < hosts - late)
			continue;
		cluster_run(SECOND);
		longest_joins_ns = MAX(longest_joins_ns, first->membership->joins.hold_ns);
		longest_lists_ns = MAX(longest_lists_ns, first->router->links.batches.hold_ns);
	}
	CU_ASSERT(longest_joins_ns == 4 * SECOND && longest_lists_ns == 4 * SECOND);
	cluster_run(40 * SECOND);
	CU_ASSERT(cluster_agrees());
	for (unsigned int host = 0; host < hosts; host++)
		for (unsigned int other = 0; other < hosts; other++) {
			const struct weft__overlay_context *context = &cluster.sim->hosts[other].overlay.context;

			unknown += !weft__router_has_link_state(cluster.sim->hosts[host].overlay.router, context->id,
								context->boot_id);
		}
	CU_ASSERT_EQUAL(unknown, 0);
	cluster_close();
}

static void a_run_of_first_broadcasts_is_announced_in_batches(void)
{
	form(HOSTS, 0);
	for (unsigned int host = 0; host < HOSTS; host++) {
		CU_ASSERT_EQUAL(weft_overlay_sim_broadcast(cluster.sim, host, "", 1), 0);
		cluster_run(30 * MS);
		if (host == 0)
			CU_ASSERT(have_all_received(1));
	}
	cluster_run(3 * SECOND);
	CU_ASSERT(have_all_received(HOSTS - 1));
	printf("%u announcements ", seen.announcements);
	CU_ASSERT(seen.announcements < 2 * HOSTS * HOSTS); /* alone, each costs a member one for each neighbour */
	cluster_close();
}

static void only_members_that_have_shown_it_count_as_having_link_state(void)
{
	const struct weft__router *router;

	form(HOSTS, 10);
	router = cluster.sim->hosts[0].overlay.router;
	for (unsigned int host = 1; host < HOSTS; host++) {
		const struct weft__overlay_context *other = &cluster.sim->hosts[host].overlay.context;

		CU_ASSERT_EQUAL(weft__router_has_link_state(router, other->id, other->boot_id), host % 10 != 9);
		CU_ASSERT(cluster_are_neighbours(0, host) ||
			  !weft__router_has_link_state(router, other->id, other->boot_id + 1));
	}
	cluster_close();
}

static void suspect_falsely(unsigned int host)
{
	struct weft__overlay_sim_host *accuser = &cluster.sim->hosts[HOSTS - 1];
	struct weft__membership *m = weft__overlay_sim_input_begin(accuser)->membership;

	weft__members_declare(m, weft__directory_slot(m->directory, weft_overlay_sim_id(cluster.sim, host)),
			      WEFT_OVERLAY_SUSPECT);
	weft__overlay_sim_input_end(accuser);
	weft_overlay_sim_pause(cluster.sim, host, 200 * MS);
	cluster_run(SECOND);
}

static unsigned int count_overloaded(unsigned int hosts)
{
	unsigned int count = 0;

	for (unsigned int host = 0; host < hosts; host++)
		count += weft__membership_is_overloaded(cluster.sim->hosts[host].overlay.membership);
	return count;
}

static void false_suspicions_of_two_members_slow_the_cluster_for_a_while(void)
{
	form(HOSTS, 0);
	suspect_falsely(1);
	suspect_falsely(1);
	CU_ASSERT(count_overloaded(HOSTS) <= 1);
	suspect_falsely(2);
	cluster_run(12 * SECOND);
	CU_ASSERT(count_overloaded(HOSTS) >= HOSTS - 2);
	cluster_run(10 * SECOND);
	CU_ASSERT_EQUAL(count_overloaded(HOSTS), 0);
	cluster_close();
}

static void overload_lasts_while_the_owner_has_no_leader(void)
{
	struct weft__membership *m;

	form(HOSTS, 0);
	m = cluster.sim->hosts[0].overlay.membership;
	m->is_unconfirmed = true;
	cluster_run(SECOND);
	CU_ASSERT(!weft__membership_is_overloaded(m));
	suspect_falsely(1);
	cluster_run(40 * SECOND);
	CU_ASSERT(weft__membership_is_overloaded(m));
	m->is_unconfirmed = false;
	cluster_run(20 * SECOND);
	CU_ASSERT(!weft__membership_is_overloaded(m));
	cluster_close();
}

static void an_overloaded_member_replaces_a_failed_direct_link_with_existing_ones(void)
{
	struct weft__overlay_sim_host *host;
	unsigned int far = 3;

	form(HOSTS, 0);
	suspect_falsely(1);
	suspect_falsely(2);
	while (cluster_are_neighbours(0, far))
		far++;
	weft_overlay_sim_pause(cluster.sim, far, 200 * MS);
	CU_ASSERT_EQUAL(weft_overlay_sim_send(cluster.sim, 0, far, &(uint8_t){0}, 1), 0);
	memset(&seen, 0, sizeof seen);
	host = &cluster.sim->hosts[0];
	weft__router_link_down(weft__overlay_sim_input_begin(host)->router, weft_overlay_sim_id(cluster.sim, far));
	weft__overlay_sim_input_end(host);
	cluster_run(50 * MS);
	CU_ASSERT_EQUAL(weft_overlay_sim_send(cluster.sim, 0, far, &(uint8_t){1}, 1), 0);
	cluster_run(100 * MS);
	CU_ASSERT_EQUAL(seen.new_links, 0);
	cluster_run(SECOND);
	CU_ASSERT_EQUAL(seen.received[far], 2);
	cluster_close();
}

/* Only a change of links makes a router look for expired records. */
static size_t count_records_after(uint64_t duration_ns)
{
	struct weft__overlay_sim_host *host = &cluster.sim->hosts[0];

	cluster_run(duration_ns);
	weft__link_state_changed(weft__overlay_sim_input_begin(host)->router);
	weft__overlay_sim_input_end(host);
	cluster_run(SECOND);
	return host->overlay.router->links.by_id.count;
}

static void only_the_records_of_unknown_members_expire_after_a_minute(void)
{
	const unsigned int count = 20;
	uint8_t record[17] = {[0] = 1, [11] = 1}; /* an id, a version, and no neighbours */
	struct weft__overlay_frame frame = {.body = {record, sizeof record, false}};
	struct weft__overlay_sim_host *host;

	form(count, 0);
	host = &cluster.sim->hosts[0];
	cluster_run(10 * SECOND);
	CU_ASSERT(weft__link_state_receive(weft__overlay_sim_input_begin(host)->router, &frame));
	weft__overlay_sim_input_end(host);
	CU_ASSERT_EQUAL(count_records_after(55 * SECOND), count + 1);
	CU_ASSERT_EQUAL(count_records_after(61 * SECOND), count);
	memset(seen.received, 0, sizeof seen.received);
	for (unsigned int to = 1; to < count; to++)
		send_to(0, to, 0);
	cluster_run(SECOND);
	for (unsigned int to = 1; to < count; to++)
		CU_ASSERT_EQUAL(seen.received[to], 1);
	cluster_close();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(rounds_reach_all_members_without_a_new_link_or_idle_traffic),
		SUITE_CASE(a_message_waits_for_the_links_of_a_member_that_has_just_joined),
		SUITE_CASE(a_restarted_member_replaces_the_links_of_its_predecessor),
		SUITE_CASE(silent_relays_delay_messages_by_less_than_their_detection),
		SUITE_CASE(members_without_link_state_are_reached_and_get_none),
		SUITE_CASE(an_ordinary_message_takes_a_direct_link_and_keeps_its_order),
		SUITE_CASE(late_messages_of_an_overloaded_cluster_open_few_links),
		SUITE_CASE(one_slow_neighbour_is_not_taken_for_overload),
		SUITE_CASE(a_run_of_joins_is_flooded_in_batches),
		SUITE_CASE(the_longest_holds_and_full_batches_lose_no_join_and_no_list),
		SUITE_CASE(a_run_of_first_broadcasts_is_announced_in_batches),
		SUITE_CASE(only_members_that_have_shown_it_count_as_having_link_state),
		SUITE_CASE(false_suspicions_of_two_members_slow_the_cluster_for_a_while),
		SUITE_CASE(overload_lasts_while_the_owner_has_no_leader),
		SUITE_CASE(an_overloaded_member_replaces_a_failed_direct_link_with_existing_ones),
		SUITE_CASE(only_the_records_of_unknown_members_expire_after_a_minute),
	};

	return suite_main("link state", cases, SUITE_COUNT(cases), argc, argv);
}
