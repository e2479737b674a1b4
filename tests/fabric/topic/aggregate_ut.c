/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Aggregates that exceed an unscaled queue: the publisher's window for them, and hosts that drop.
 */
#include "suite.h"
#include "tree_world.h"

#define FOUR_WORKERS_BYTES (512u << 10)

/* Every host but the publisher's has one subscriber, which is sinks[host - 1]. */
static void begin_stream(unsigned int hosts, unsigned int len_bytes, unsigned int depth)
{
	begin(hosts, ALL_HOSTS, 0);
	while (sink_count)
		remove_sink(sink_count - 1);
	for (unsigned int host = 1; host < hosts; host++)
		add_sink(host, depth, 0)->pace = UINT32_MAX;
	fixed_bytes = len_bytes;
	net.link_state.striped_bytes = FOUR_WORKERS_BYTES;
	weft__topic_scale(net.cores[NET_PUBLISHER], stream,
			  TOPIC_OFFER_SCALED); /* this network is too slow to cause it */
	step(300);
}

/* Returns how many messages the publisher takes while the subscriber takes none. All must arrive afterwards. */
static uint64_t fill_window(void)
{
	sinks[0].pace = 0;
	publish_steadily(3000, 300);
	CU_ASSERT(!try_publish() && stream_at(1)->next == published + 1);
	sinks[0].pace = UINT32_MAX;
	close_world();
	CU_ASSERT(all_got_everything());
	return published;
}

static void the_window_of_an_aggregated_stream_counts_bytes_and_blocks(void)
{
	uint64_t count;

	begin_stream(2, 64, 0);
	CU_ASSERT_EQUAL(fill_window(), TOPIC_QUEUE_SCALE * TOPIC_QUEUE_SMALL_BYTES / 64);
	begin_stream(2, 8, 0);
	count = fill_window();
	CU_ASSERT(count > TOPIC_QUEUE_SCALED_MESSAGES / 8 * 7 && count <= TOPIC_QUEUE_SCALED_MESSAGES);
}

static void other_streams_keep_their_limit_on_messages(void)
{
	enum { ONE_WORKER, IDLE_WORKER, TOO_SHORT, REQUIRED, TRACED, BESIDE_DROPPING, REASONS };

	for (int reason = 0; reason < REASONS; reason++) {
		begin_stream(2, reason == TOO_SHORT ? 1 : 64, 0);
		if (reason == ONE_WORKER)
			net.link_state.striped_bytes = 0;
		if (reason == IDLE_WORKER)
			net.link_state.busy_percent = 10;
		if (reason == REQUIRED)
			weft__topic_interest_set(net.cores[sinks[0].node], &sinks[0].subscription.interest,
						 TOPIC_DEMAND_REQUIRED);
		if (reason == TRACED)
			weft__topic_trace_keep(stream, 0, &(struct weft_trace_context){0});
		if (reason == BESIDE_DROPPING)
			add_sink(1, WEFT_TOPIC_HISTORY_MAX, 0)->pace = UINT32_MAX;
		step(300);
		CU_ASSERT_EQUAL(fill_window(), TOPIC_QUEUE_MESSAGES);
	}
}

static void a_released_subscriber_keeps_the_limit_on_messages(void)
{
	begin_stream(2, 64, 0);
	net.is_stopped[NET_APP(1)] = true; /* or its acknowledgements would undo the next line */
	TOPIC_READER(stream_at(1)->readers.next)->absorbs_bursts = false;
	topic_request_ack(stream_at(1), TOPIC_ACK_NOW);
	topic_touch(net.cores[NET_BRIDGE(1)], stream_at(1));
	step(20);
	publish_steadily(3000, 300);
	CU_ASSERT(stream_at(0)->flags & TOPIC_OFFER_BURSTY);
	CU_ASSERT_EQUAL(published, TOPIC_QUEUE_MESSAGES);
	net.is_stopped[NET_APP(1)] = false;
	close_world();
}

/* Links with a delay deliver no random number of frames. */
static void set_delays(unsigned int between_hosts)
{
	for (unsigned int from = 0; from < NET_NODES; from++)
		for (unsigned int to = 0; to < NET_NODES; to++)
			net.links[from][to].delay_steps = from < NET_HOSTS_MAX && to < NET_HOSTS_MAX ? between_hosts
												     : 1;
}

/* Returns the percentage of the origin's data that goes in aggregates after a warm-up. */
static uint64_t striped_percent(unsigned int bytes_per_step)
{
	uint64_t data_bytes = 0, striped_bytes = 0;

	publish_steadily(bytes_per_step / fixed_bytes, 60);
	for (unsigned int host = 1; host < net.hosts; host++)
		net.links[0][host].data_bytes = net.links[0][host].striped_bytes = sinks[host - 1].missed = 0;
	publish_steadily(bytes_per_step / fixed_bytes, 60);
	for (unsigned int host = 1; host < net.hosts; host++) {
		data_bytes += net.links[0][host].data_bytes;
		striped_bytes += net.links[0][host].striped_bytes;
	}
	return 100 * striped_bytes / data_bytes;
}

static void hosts_get_aggregates_whether_they_block_or_drop_and_miss_nothing(void)
{
	static const unsigned int sizes[] = {64, 256, 1000, 1000, 16384, 16384};

	for (unsigned int i = 0; i < SUITE_COUNT(sizes); i++) {
		begin_stream(2, sizes[i], i % 2 ? WEFT_TOPIC_HISTORY_MAX : 0);
		set_delays(3); /* so single blocks carry 1.4 Gb/s to a host that drops */
		CU_ASSERT(striped_percent(i % 2 ? 250000 : 1000000) >= 33 && !sinks[0].missed);
		close_world();
	}
}

static void aggregates_go_down_trees_to_hosts_that_drop(void)
{
	begin_stream(4, 256, WEFT_TOPIC_HISTORY_MAX);
	set_delays(2);
	net.link_state.striped_bytes = STRIPED_BYTES;
	CU_ASSERT(striped_percent(250000) >= 50 && trees() && !sinks[0].missed);
	close_world();
}

static void no_aggregate_exceeds_the_depth_of_a_host_that_drops(void)
{
	for (unsigned int hosts = 2; hosts <= 4; hosts += 2) { /* without and with trees */
		begin_stream(hosts, 64, WEFT_TOPIC_HISTORY_MAX);
		set_delays(2);
		CU_ASSERT(striped_percent(250000) == 0 && (trees() != NULL) == (hosts == 4));
		close_world();
	}
}

static void an_overloaded_origin_aggregates_across_gaps(void)
{
	begin_stream(2, 256, WEFT_TOPIC_HISTORY_MAX);
	set_delays(3);
	publish_steadily(5000, 60); /* more than the publisher keeps, so no run of messages fills an aggregate */
	net.links[0][1].aggregates = 0;
	publish_steadily(5000, 30);
	CU_ASSERT(net.links[0][1].aggregates >= 5 && sinks[0].missed);
	close_world();
}

static void a_host_that_drops_gets_no_aggregates_on_a_slow_link(void)
{
	begin_stream(2, 1000, WEFT_TOPIC_HISTORY_MAX);
	set_delays(1);
	net.steps_per_frame = 1;
	publish_steadily(250, 100);
	CU_ASSERT(!net.links[0][1].aggregates && sinks[0].missed);
	close_world();
}

static void a_subscriber_keeps_only_its_depth_of_a_burst(void)
{
	for (unsigned int depth = 1; depth <= 100; depth += 99) {
		begin_stream(2, 64, depth);
		add_sink(1, 0, 0); /* so that the origin skips nothing */
		set_delays(1);
		weft__topic_scale(net.cores[NET_BRIDGE(0)], stream_at(0), TOPIC_OFFER_BURSTY);
		sinks[0].pace = 0;
		step(300);
		publish_steadily(3000, 1);
		for (unsigned int i = 0; i < 100 && sinks[1].received < published; i++)
			step(1);
		sinks[0].pace = UINT32_MAX;
		close_world();
		CU_ASSERT_EQUAL(sinks[0].received, depth);
	}
}

static void nothing_is_lost_or_unreported_on_a_faulty_network(void)
{
	for (unsigned int hosts = 3; hosts <= 4; hosts++) { /* without and with trees */
		begin_stream(hosts, hosts == 3 ? 32 : 256, 0);
		remove_sink(hosts - 2);
		add_sink(hosts - 1, WEFT_TOPIC_HISTORY_MAX, 0)->pace = 3000;
		set_distance(0, 2);
		publish_steadily(6000, 40);
		net.fault_rate = 0.01;
		publish_steadily(6000, 40);
		net_kill(NET_BRIDGE(1));
		net_start(NET_BRIDGE(1));
		publish_steadily(6000, 40);
		close_world();
		CU_ASSERT(net.links[0][1].aggregates && sinks[0].received == published);
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(the_window_of_an_aggregated_stream_counts_bytes_and_blocks),
		SUITE_CASE(other_streams_keep_their_limit_on_messages),
		SUITE_CASE(a_released_subscriber_keeps_the_limit_on_messages),
		SUITE_CASE(hosts_get_aggregates_whether_they_block_or_drop_and_miss_nothing),
		SUITE_CASE(aggregates_go_down_trees_to_hosts_that_drop),
		SUITE_CASE(no_aggregate_exceeds_the_depth_of_a_host_that_drops),
		SUITE_CASE(an_overloaded_origin_aggregates_across_gaps),
		SUITE_CASE(a_host_that_drops_gets_no_aggregates_on_a_slow_link),
		SUITE_CASE(a_subscriber_keeps_only_its_depth_of_a_burst),
		SUITE_CASE(nothing_is_lost_or_unreported_on_a_faulty_network),
	};

	seed = suite_seed();
	return suite_main("topic aggregates", cases, SUITE_COUNT(cases), argc, argv);
}
