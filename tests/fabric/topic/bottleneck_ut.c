/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What an origin does when its link or its worker is the bottleneck: it builds trees, and aggregates blocks.
 */
#include "suite.h"
#include "tree_world.h"

static void a_few_hosts_get_trees_only_from_an_origin_that_is_the_bottleneck(void)
{
	const struct topic_link_state states[] = {{.busy_percent = 60},
						  {.busy_percent = 95},
						  {.backlog = TOPIC_BACKLOG},
						  {.backlog = TOPIC_BACKLOG_UNKNOWN}};

	for (unsigned int i = 0; i < SUITE_COUNT(states); i++) {
		begin(4, ALL_HOSTS, 0);
		net.link_state = states[i];
		large_every = 1;
		publish_steadily(1, 100); /* 1.9 Gb/s for three copies */
		CU_ASSERT((net.tree_bytes != 0) == (i != 0));
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void hosts_that_cannot_join_trees_do_not_keep_the_others_from_them(void)
{
	begin(7, 0xf, 0);
	large_every = 1;
	publish_steadily(1, 100);
	CU_ASSERT(trees() && trees()->count == 3);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void the_backlog_of_another_stream_leaves_a_sparse_one_direct(void)
{
	begin(4, ALL_HOSTS, 0);
	net.link_state = (struct topic_link_state){.backlog = TOPIC_BACKLOG};
	publish_steadily(1, 1200); /* 0.1 Gb/s for three copies */
	CU_ASSERT(published_bytes > 4u << 20 && !net.tree_bytes);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_stream_that_a_slow_link_limits_keeps_its_trees_until_it_slows_down(void)
{
	uint64_t id;

	begin(4, ALL_HOSTS, 0);
	net.link_state = (struct topic_link_state){.backlog = TOPIC_BACKLOG};
	net.steps_per_frame = 8;
	for (unsigned int i = 0; i < 2000 && !trees(); i++)
		publish_steadily(1, 1); /* 30 Mb/s */
	CU_ASSERT_FATAL(trees() != NULL);
	id = trees()->id;
	net.steps_per_frame = 0; /* the trees relieve the link */
	net.link_state.backlog = TOPIC_NO_BACKLOG;
	publish_steadily(1, 2000);
	CU_ASSERT(trees() && trees()->id == id);
	for (unsigned int i = 0; i < 100 && trees(); i++) {
		publish_steadily(1, 1);
		step(50);
	}
	CU_ASSERT(!trees());
	close_world();
	CU_ASSERT(all_got_everything());
}

static void waiting_to_fill_an_aggregate_is_not_congestion(void)
{
	unsigned int delayed = 0;

	begin(4, ALL_HOSTS, 1);
	net.link_state.busy_percent = 30;
	large_every = 1;
	set_distance(0, 5);
	for (unsigned int i = 0; i < 100; i++) {
		publish_steadily(i % 2, 1);
		WEFT_LIST_FOR_EACH(at, &stream_at(0)->readers)
			if (TOPIC_READER(at)->delayed_until_ns > net.cores[NET_BRIDGE(0)]->now_ns) {
				CU_ASSERT(!TOPIC_READER(at)->is_congested);
				delayed++;
			}
	}
	CU_ASSERT(delayed && !net.tree_bytes);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void small_messages_that_a_slow_network_limits_take_trees_and_keep_them(void)
{
	uint64_t id;

	begin(HOSTS, ALL_HOSTS, 0);
	large_every = UINT32_MAX;
	for (unsigned int host = 0; host < HOSTS; host++)
		set_distance(host, 60); /* a window in that round trip is 0.2 Gb/s for nine copies */
	step(300);
	publish_steadily(100, 1200);
	CU_ASSERT_FATAL(trees() != NULL);
	id = trees()->id;
	publish_steadily(100, 1500);
	CU_ASSERT(trees() && trees()->id == id);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_busy_worker_aggregates_for_upgraded_hosts(void)
{
	const struct net_link *links = net.links[0];

	begin(4, 0x7, 1);
	remove_sink(3);
	remove_sink(2);
	add_sink(2, TOPIC_QUEUEING_DEPTH_MIN - 1, 0);
	add_sink(3, 0, 0);
	step(20);
	net.link_state.busy_percent = 10;
	publish(1500);
	CU_ASSERT(!links[1].aggregates);
	net.link_state.busy_percent = 50;
	publish(3000);
	CU_ASSERT(links[1].aggregates && !links[2].aggregates && !links[3].aggregates);
	step(200); /* what has waited for an aggregate goes without one */
	CU_ASSERT(sinks[1].received == published && !net.tree_bytes);
	close_world();
}

static void aggregates_go_down_trees(void)
{
	unsigned int aggregates = 0;

	begin(HOSTS, ALL_HOSTS, 1);
	await_members(HOSTS - 1);
	publish(3000);
	for (unsigned int host = 1; host < HOSTS; host++)
		aggregates += net.links[root_host()][host].aggregates;
	CU_ASSERT(aggregates);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_malformed_aggregate_is_dropped(void)
{
	static uint8_t cut_short[] = {1, 0, 0, 0, 0, 0, 0, 1, 3, 0, 0, 0, 0, 0};
	static uint8_t nested[] = {0xfd, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0};
	struct topic_core *core;

	begin(2, ALL_HOSTS, 0);
	core = net.cores[NET_BRIDGE(1)];
	weft__topic_aggregate_receive(core, &net.links[1][0].peer, stream->id,
				      (struct iovec){cut_short, sizeof cut_short});
	weft__topic_aggregate_receive(core, &net.links[1][0].peer, stream->id, (struct iovec){nested, sizeof nested});
	CU_ASSERT(core->malformed == 2 && stream_at(1)->next == 1);
	core->malformed = 0;
	publish(1);
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_few_hosts_get_trees_only_from_an_origin_that_is_the_bottleneck),
		SUITE_CASE(hosts_that_cannot_join_trees_do_not_keep_the_others_from_them),
		SUITE_CASE(the_backlog_of_another_stream_leaves_a_sparse_one_direct),
		SUITE_CASE(a_stream_that_a_slow_link_limits_keeps_its_trees_until_it_slows_down),
		SUITE_CASE(waiting_to_fill_an_aggregate_is_not_congestion),
		SUITE_CASE(small_messages_that_a_slow_network_limits_take_trees_and_keep_them),
		SUITE_CASE(a_busy_worker_aggregates_for_upgraded_hosts),
		SUITE_CASE(aggregates_go_down_trees),
		SUITE_CASE(a_malformed_aggregate_is_dropped),
	};

	seed = suite_seed();
	return suite_main("topic bottlenecks", cases, SUITE_COUNT(cases), argc, argv);
}
