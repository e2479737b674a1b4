/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Membership, relays, links and services of the mesh.
 */
#include "suite.h"
#include "world.h"

#include <weft_internal/mesh_services.h>

static struct weft_sim_stats network_stats(void)
{
	struct weft_sim_stats stats;

	weft_sim_describe(weft_simulation_network(world.simulation), &stats);
	return stats;
}

static uint64_t trace_of_a_run(void)
{
	uint64_t trace;

	open_world(8, "h0");
	close_host(&world.hosts[3]);
	WITHIN(20 * SECOND, all_see(7));
	trace = network_stats().trace;
	close_world();
	return trace;
}

static void the_same_seed_gives_the_same_run(void)
{
	uint64_t first = trace_of_a_run();

	CU_ASSERT_EQUAL(trace_of_a_run(), first);
}

static void a_member_that_leaves_is_told_from_one_that_dies(void)
{
	open_world(4, "sim:h0");
	WITHIN(5 * SECOND, weft_mesh_leave(world.hosts[3].mesh) == 0);
	close_host(&world.hosts[3]);
	WITHIN(5 * SECOND, all_see(3));
	CU_ASSERT_EQUAL(world.hosts[1].last_reason, WEFT_OVERLAY_SHUT_DOWN);
	close_host(&world.hosts[2]);
	WITHIN(20 * SECOND, all_see(2) && world.hosts[1].last_reason == WEFT_OVERLAY_TIMED_OUT);
	open_mesh(open_node(2), "h1");
	WITHIN(20 * SECOND, all_see(3));
	CU_ASSERT_EQUAL(world.hosts[1].last_reason, WEFT_OVERLAY_RESTARTED);
	CU_ASSERT_EQUAL(world.hosts[1].join_in_callback, -WEFT_EINVAL);
	close_world();
}

/* Sends large messages as fast as they are taken. target 0: broadcasts. */
static void flood(struct host *from, uint64_t target, uint32_t count)
{
	static uint32_t message[WEFT_OVERLAY_MESSAGE_MAX / sizeof(uint32_t)];

	for (message[0] = 0; message[0] < count;) {
		uint32_t writable = from->writable;
		int rc = target ? weft_mesh_send(from->mesh, target, SERVICE, message, sizeof message)
				: weft_mesh_broadcast(from->mesh, SERVICE, message, sizeof message);

		CU_ASSERT_TRUE_FATAL(rc == 0 || rc == -WEFT_EAGAIN);
		if (rc == 0)
			message[0]++;
		else
			WITHIN(20 * SECOND, from->writable != writable);
	}
	CU_ASSERT_TRUE(from->writable > 0);
}

static void full_queues_push_back_and_lose_no_broadcast(void)
{
	open_world(3, "h0");
	run(SECOND);
	flood(&world.hosts[0], 0, 200);
	WITHIN(20 * SECOND, world.hosts[1].received == 200 && world.hosts[2].received == 200);
	close_world();
}

static void messages_are_relayed_around_a_cut_link(void)
{
	struct host *from = &world.hosts[1];

	open_world(3, "h0");
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h1", "h2", true));
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h2", "h1", true));
	flood(from, weft_overlay_id("h2"), 200);
	WITHIN(20 * SECOND, world.hosts[2].received == 200);
	OK(weft_mesh_ping(from->mesh, weft_overlay_id("h2"), SERVICE, 77));
	WITHIN(20 * SECOND, from->route.cookie == 77);
	CU_ASSERT_EQUAL(from->route.status, 0);
	CU_ASSERT_EQUAL(from->route.hop_count, 2);
	CU_ASSERT_TRUE(all_see(3));
	close_world();
}

static void links_that_are_not_used_are_closed(void)
{
	struct weft_node_stats stats;

	open_world(8, "h0");
	OK(weft_mesh_switch(world.hosts[0].mesh, "mesh", 0));
	run(3 * SECOND);
	weft_node_describe(world.hosts[5].node, &stats);
	CU_ASSERT_TRUE(stats.links >= 7);
	OK(weft_mesh_switch(world.hosts[0].mesh, "client-server:h0", 0));
	run(60 * SECOND);
	weft_node_describe(world.hosts[5].node, &stats);
	CU_ASSERT_TRUE(stats.links <= 2); /* one in each direction */
	CU_ASSERT_TRUE(all_see(8));
	close_world();
}

static void a_member_replies_on_the_link_that_it_was_reached_by(void)
{
	struct weft_node_stats stats;

	open_world(2, "h0");
	run(20 * SECOND);
	weft_node_describe(world.hosts[0].node, &stats);
	CU_ASSERT_EQUAL(stats.links, 1);
	close_world();
}

static void members_that_connect_at_once_keep_one_link(void)
{
	struct weft_node_stats stats;

	open_world(0, NULL);
	for (unsigned int i = 0; i < 8; i++) {
		struct host *host = open_node(i);

		(void)snprintf(host->advertise, sizeof host->advertise, "sim:h%u", i);
		open_mesh(host, "h0");
	}
	WITHIN(10 * SECOND, all_see(8));
	OK(weft_mesh_switch(world.hosts[0].mesh, "mesh", 0));
	run(20 * SECOND);
	for (unsigned int i = 1; i < 8; i++) {
		weft_node_describe(world.hosts[i].node, &stats);
		CU_ASSERT_EQUAL(stats.links, 7);
	}
	flood(&world.hosts[7], 0, 200);
	for (unsigned int i = 0; i < 7; i++)
		WITHIN(20 * SECOND, world.hosts[i].received == 200);
	close_world();
}

static unsigned int links_of(const struct host *host)
{
	struct weft_node_stats stats;

	weft_node_describe(host->node, &stats);
	return stats.links;
}

/* From the last host. */
static void send_to_others(unsigned int service, uint32_t number, size_t len_bytes)
{
	const uint32_t message[1024] = {number};

	for (unsigned int i = 0; i < HOSTS_MAX - 1; i++)
		OK(weft_mesh_send(world.hosts[HOSTS_MAX - 1].mesh, weft_overlay_id(world.hosts[i].name), service,
				  message, len_bytes));
}

static void among_33_members_short_messages_open_no_link_and_keep_their_order(void)
{
	static const unsigned int services[] = {WEFT__MESH_CACHE, WEFT__MESH_EVENTS};
	const struct host *from = &world.hosts[HOSTS_MAX - 1];

	for (const unsigned int *service = services; service < services + SUITE_COUNT(services); service++) {
		open_world(HOSTS_MAX, "h0");
		for (struct host *host = world.hosts; host < from; host++)
			OK(weft_mesh_serve(host->mesh, *service,
					   &(struct weft_mesh_service){.size = sizeof(struct weft_mesh_service),
								       .on_message = on_message,
								       .user = host}));
		run(5 * SECOND);
		send_to_others(*service, 0, 2048);
		run(SECOND);
		CU_ASSERT(links_of(from) < HOSTS_MAX / 2);
		for (uint32_t number = 1; number <= 3; number++)
			send_to_others(*service, number, 2048 + (number == 2));
		run(SECOND);
		CU_ASSERT(links_of(from) >= HOSTS_MAX - 1);
		for (const struct host *host = world.hosts; host < from; host++)
			CU_ASSERT_EQUAL(host->received, 4);
		close_world();
	}
}

static void a_seed_without_an_overlay_is_rarely_tried(void)
{
	uint64_t before;

	open_world(1, "h1");
	open_node(1);
	run(120 * SECOND);
	CU_ASSERT_EQUAL(weft_mesh_link_error(world.hosts[0].mesh, weft_overlay_id("h1")), -WEFT_ENOENT);
	before = network_stats().sent;
	run(60 * SECOND);
	CU_ASSERT_TRUE(network_stats().sent - before <= 20);
	open_mesh(&world.hosts[1], "h0");
	WITHIN(SECOND, all_see(2));
	close_world();
}

struct inbox {
	unsigned int count, service;
	size_t len_bytes;
	char first;
};

static void keep_message(const struct weft_overlay_message *message, void *user)
{
	struct inbox *inbox = user;

	*inbox = (struct inbox){inbox->count + 1, message->service, message->len_bytes, *(const char *)message->data};
}

static void serve_inbox(unsigned int host, unsigned int number, struct inbox *inbox)
{
	const struct weft_mesh_service service = {.size = sizeof service, .on_message = keep_message, .user = inbox};

	OK(weft_mesh_serve(world.hosts[host].mesh, number, &service));
}

static void extended_services_reach_only_members_that_have_them(void)
{
	static const char data[WEFT__MESH_EXTENDED_MESSAGE_MAX + 1] = "x";
	const unsigned int number = WEFT__MESH_FIRST_EXTENDED + WEFT__MESH_EXTENDED_COUNT - 1;
	struct inbox extended = {0}, carrier = {0}, other = {0};
	struct weft_overlay_stats stats;
	struct weft_mesh *mesh;

	open_world(3, "h0");
	WITHIN(10 * SECOND, all_see(3));
	mesh = world.hosts[0].mesh;
	serve_inbox(1, number, &extended);
	serve_inbox(1, number - 1, &other);
	serve_inbox(2, WEFT__MESH_MEMBERS, &carrier);
	OK(weft_mesh_send(mesh, weft_overlay_id("h1"), number, data, sizeof data - 1));
	WITHIN(SECOND, extended.count == 1);
	CU_ASSERT_TRUE(extended.service == number && extended.len_bytes == sizeof data - 1 && extended.first == 'x');
	OK(weft_mesh_broadcast(mesh, number, "y", 1));
	OK(weft_mesh_broadcast(mesh, WEFT__MESH_MEMBERS, "{}", 2));
	WITHIN(SECOND, extended.count == 2 && carrier.first == '{');
	CU_ASSERT_TRUE(extended.first == 'y' && carrier.count == 1 && other.count == 0);
	weft_mesh_stats(world.hosts[2].mesh, &stats, sizeof stats);
	CU_ASSERT_EQUAL(stats.malformed, 0);
	CU_ASSERT_EQUAL(weft_mesh_broadcast(mesh, number, data, sizeof data), -WEFT_EMSGSIZE);
	CU_ASSERT_EQUAL(weft_mesh_broadcast(mesh, number + 1, "", 0), -WEFT_EINVAL);
	close_world();
}

static void count_host(const struct weft_mesh_host *host, void *counts)
{
	((unsigned int *)counts)[host->state]++;
}

static bool has_roster(unsigned int reachable, unsigned int unreachable, unsigned int gone)
{
	unsigned int counts[WEFT_MESH_GONE + 1] = {0};

	weft_mesh_roster(world.hosts[0].mesh, count_host, counts);
	return counts[WEFT_MESH_REACHABLE] == reachable && counts[WEFT_MESH_UNREACHABLE] == unreachable &&
	       counts[WEFT_MESH_GONE] == gone;
}

static void the_roster_keeps_named_hosts_whatever_their_state(void)
{
	static const char *const names[] = {"h0", "h1", "unseen", ""};

	open_world(3, "h0");
	CU_ASSERT_EQUAL(weft_mesh_set_roster(world.hosts[0].mesh, names, 4, 10 * SECOND), -WEFT_EINVAL);
	OK(weft_mesh_set_roster(world.hosts[0].mesh, names, 3, 10 * SECOND));
	CU_ASSERT(has_roster(3, 1, 0));
	close_host(&world.hosts[1]);
	close_host(&world.hosts[2]);
	WITHIN(9 * SECOND, has_roster(1, 3, 0));
	WITHIN(20 * SECOND, has_roster(1, 0, 2)); /* h2 is not named */
	run(700 * SECOND);                        /* the member table has forgotten both */
	CU_ASSERT(has_roster(1, 0, 2));
	open_mesh(open_node(1), "h0");
	WITHIN(10 * SECOND, has_roster(2, 0, 1));
	OK(weft_mesh_set_roster(world.hosts[0].mesh, names, 2, 10 * SECOND));
	CU_ASSERT(has_roster(2, 0, 0));
	close_world();
}

static void count_missed(const struct weft_overlay_message *message, void *missed)
{
	CU_ASSERT_EQUAL(message->len_bytes, 0);
	*(uint64_t *)missed += message->missed;
}

static void topics_hear_of_a_lost_broadcast_from_that_of_another_service(void)
{
	uint64_t missed = 0;
	const struct weft_mesh_service topics = {.size = sizeof topics, .on_message = count_missed, .user = &missed};
	struct inbox other = {0};

	open_world(2, "h0");
	OK(weft_mesh_serve(world.hosts[1].mesh, WEFT__MESH_TOPICS, &topics));
	serve_inbox(1, SERVICE + 1, &other);
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h0", "h1", true));
	OK(weft_mesh_broadcast(world.hosts[0].mesh, WEFT__MESH_TOPICS, "interest", 8));
	OK(weft_mesh_broadcast(world.hosts[0].mesh, SERVICE + 1, "x", 1));
	run(60 * SECOND); /* the history keeps only the last one */
	OK(weft_sim_cut(weft_simulation_network(world.simulation), "h0", "h1", false));
	WITHIN(120 * SECOND, other.count == 1);
	CU_ASSERT_EQUAL(missed, 1);
	close_world();
}

static void note_origin_of_loss(const struct weft_overlay_message *message, void *origin)
{
	if (message->missed)
		*(uint64_t *)origin = message->origin;
}

static void topics_hear_of_a_loss_when_an_exclusion_ends(void)
{
	uint64_t ids[] = {weft_overlay_id("h1"), weft_overlay_id("h2")}, origin = 0;
	const struct weft_mesh_service topics = {.size = sizeof topics,
						 .on_message = note_origin_of_loss,
						 .user = &origin};

	open_world(3, "h0");
	OK(weft_mesh_serve(world.hosts[0].mesh, WEFT__MESH_TOPICS, &topics));
	OK(weft_mesh_exclude(world.hosts[0].mesh, ids, 1));
	OK(weft_mesh_exclude(world.hosts[0].mesh, ids, 2));
	CU_ASSERT_EQUAL(origin, 0);
	OK(weft_mesh_exclude(world.hosts[0].mesh, ids, 1));
	CU_ASSERT_EQUAL(origin, ids[1]);
	close_world();
}

static void wrong_calls_are_refused(void)
{
	static const char *const seeds[] = {"", "=udp:10.0.0.1:1", "a b", "a=nonsense", "nonsense:1"};
	const struct weft_mesh_service service = {.size = sizeof service};
	struct host *host = &world.hosts[0];
	struct weft_mesh *second = NULL;

	open_world(1, "h0");
	for (size_t i = 0; i < sizeof seeds / sizeof *seeds; i++)
		CU_ASSERT_TRUE(weft_mesh_join(host->mesh, seeds[i]) < 0);
	CU_ASSERT_EQUAL(weft_mesh_open(host->node, host->worker, NULL, &second), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_mesh_open(host->node, weft_node_worker(host->node, 0), NULL, &second), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(weft_mesh_serve(host->mesh, SERVICE, &service), -WEFT_EEXIST);
	CU_ASSERT_EQUAL(weft_mesh_serve(host->mesh, WEFT_OVERLAY_SERVICES, &service), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_mesh_send(host->mesh, weft_overlay_id("nobody"), SERVICE, "", 0), -WEFT_EUNREACHABLE);
	CU_ASSERT_EQUAL(weft_mesh_switch(host->mesh, "ring", 0), -WEFT_EINVAL);
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_same_seed_gives_the_same_run),
		SUITE_CASE(a_member_that_leaves_is_told_from_one_that_dies),
		SUITE_CASE(full_queues_push_back_and_lose_no_broadcast),
		SUITE_CASE(messages_are_relayed_around_a_cut_link),
		SUITE_CASE(links_that_are_not_used_are_closed),
		SUITE_CASE(a_member_replies_on_the_link_that_it_was_reached_by),
		SUITE_CASE(members_that_connect_at_once_keep_one_link),
		SUITE_CASE(among_33_members_short_messages_open_no_link_and_keep_their_order),
		SUITE_CASE(a_seed_without_an_overlay_is_rarely_tried),
		SUITE_CASE(extended_services_reach_only_members_that_have_them),
		SUITE_CASE(the_roster_keeps_named_hosts_whatever_their_state),
		SUITE_CASE(topics_hear_of_a_lost_broadcast_from_that_of_another_service),
		SUITE_CASE(topics_hear_of_a_loss_when_an_exclusion_ends),
		SUITE_CASE(wrong_calls_are_refused),
	};

	return suite_main("mesh", cases, SUITE_COUNT(cases), argc, argv);
}
