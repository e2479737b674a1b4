/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Heavy streams and their trees, by seed, in virtual time. fan_out_probe measures their rates.
 */
#include "suite.h"
#include "tree_world.h"

#include <CUnit/CUnit.h>
#include <weft_internal/replay_topics.h>

static struct topic_reader *reader_of(unsigned int host)
{
	return weft__topic_reader_find(stream_at(0), &net.links[0][host].peer);
}

static bool is_member(unsigned int host)
{
	return reader_of(host)->tree.role == TOPIC_IN_TREES;
}

static uint64_t sent_by(unsigned int host)
{
	uint64_t bytes = 0;

	for (unsigned int to = 0; to < net.hosts; to++)
		bytes += net.links[host][to].data_bytes;
	return bytes;
}

/* ---- layout ---- */

struct shape {
	unsigned int depth, most_children, origin_children, crossings;
};

static struct shape shape_of(struct topic_place *places, unsigned int count)
{
	unsigned int children[TOPIC_TREE_MEMBERS_MAX][TOPIC_TREES] = {0};
	struct shape shape = {0};

	weft__topic_tree_layout(places, count);
	for (unsigned int i = 0; i < TOPIC_TREES * count; i++) {
		unsigned int tree = i / count, parent = places[i % count].parents[tree], depth = 1;

		shape.crossings += places[i % count].zone != (parent == TOPIC_TREE_ORIGIN ? 0 : places[parent].zone);
		if (parent == TOPIC_TREE_ORIGIN)
			shape.origin_children++;
		else
			shape.most_children = (unsigned int)topic_max(shape.most_children, ++children[parent][tree]);
		for (; parent != TOPIC_TREE_ORIGIN; parent = places[parent].parents[tree])
			CU_ASSERT_FATAL(++depth <= count && !places[parent].is_leaf);
		shape.depth = (unsigned int)topic_max(shape.depth, depth);
	}
	for (unsigned int i = 0; i < count; i++)
		CU_ASSERT(!children[i][0] || !children[i][1]);
	return shape;
}

static void each_host_sends_one_copy_and_trees_enter_a_zone_once(void)
{
	static struct topic_place places[TOPIC_TREE_MEMBERS_MAX];
	struct weft_random random;
	struct shape shape;

	for (unsigned int count = TOPIC_TREE_MEMBERS_MIN; count < 128; count++) {
		shape = shape_of(places, count);
		CU_ASSERT(shape.most_children == 2 && shape.origin_children == 2 && shape.depth <= 7);
	}
	for (unsigned int i = 0; i < 100; i++)
		places[i].zone = i / 25;
	CU_ASSERT_EQUAL(shape_of(places, 100).crossings, 3 * TOPIC_TREES);
	weft_random_seed(&random, seed);
	for (unsigned int run = 0; run < 60; run++) {
		unsigned int count = run ? 3 + (unsigned int)weft_random_below(&random, 120) : TOPIC_TREE_MEMBERS_MAX;
		uint64_t zone = 0;

		for (unsigned int i = 0, leaves = 0; i < count; i++)
			places[i] = (struct topic_place){.zone = zone += !weft_random_below(&random, 1 + run % 8),
							 .is_leaf = weft_random_below(&random, 2) &&
								    leaves++ < count / 4};
		CU_ASSERT(shape_of(places, count).most_children <= TOPIC_TREE_CHILDREN_MAX);
	}
}

/* ---- streams ---- */

static void a_heavy_stream_costs_each_subscribing_host_one_copy(void)
{
	uint64_t before[HOSTS], bytes, broadcast_bytes, idle_bytes = 0, id;

	begin(HOSTS, ALL_HOSTS, 0);
	remove_sink(HOSTS - 1);
	await_members(HOSTS - 2);
	id = trees()->id;
	for (unsigned int host = 0; host < HOSTS; host++)
		before[host] = sent_by(host);
	bytes = published_bytes;
	broadcast_bytes = net.broadcast_bytes;
	publish(10000);
	CU_ASSERT(trees() && trees()->id == id && topic_uses_trees(stream));
	for (unsigned int host = 0; host < HOSTS; host++) {
		CU_ASSERT(sent_by(host) - before[host] < (published_bytes - bytes) * 5 / 4);
		idle_bytes += net.links[host][HOSTS - 1].data_bytes;
	}
	CU_ASSERT(net.broadcast_bytes == broadcast_bytes && idle_bytes == 0);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void sparse_and_urgent_messages_take_no_tree(void)
{
	begin(HOSTS, ALL_HOSTS, 0);
	for (unsigned int round = 0; round < 2; round++) {
		uint64_t tree_bytes = net.tree_bytes;

		large_every = UINT32_MAX;
		for (unsigned int i = 0; i < 300; i++)
			publish(1);
		CU_ASSERT(!trees() && net.tree_bytes == tree_bytes);
		step(200);
		CU_ASSERT(all_got_everything() && !topic_uses_trees(stream));
		if (round)
			break;
		large_every = 20;
		await_members(HOSTS - 1);
		step(1500);
	}
	stream_at(0)->flags |= TOPIC_OFFER_PRIORITY;
	net.tree_bytes = 0;
	large_every = 20;
	publish(1000);
	close_world();
	CU_ASSERT(all_got_everything() && !net.tree_bytes);
}

static void released_hosts_and_hosts_without_direct_links_stay_outside(void)
{
	for (unsigned int run = 0; run < 2; run++) {
		begin(HOSTS, ~UINT32_C(0x6), run);
		for (unsigned int other = run; other < HOSTS; other++) /* in the second run, the origin has one */
			net.links[3][other].is_indirect = net.links[other][3].is_indirect = true;
		await_members(HOSTS - 4);
		CU_ASSERT(!is_member(1) && !is_member(2) && !is_member(3));
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void a_stalled_subscriber_holds_up_the_publisher_but_not_its_children(void)
{
	unsigned int root;

	begin(HOSTS, ALL_HOSTS, 0);
	await_members(HOSTS - 1);
	root = root_host();
	sinks[root].pace = 0;
	CU_ASSERT(!publish_within(WEFT_TOPIC_HISTORY_MAX + 1, 500));
	CU_ASSERT(is_member(root) && sinks[root].received < published);
	CU_ASSERT_STRING_EQUAL(weft__topic_blocker(stream).host, net.links[0][root].peer.member);
	for (unsigned int host = 0; host < HOSTS; host++)
		CU_ASSERT(host == root || sinks[host].received == published);
	sinks[root].pace = 500;
	close_world();
	CU_ASSERT(all_got_everything());
}

static void the_children_of_a_stopped_relay_get_the_stream_another_way(void)
{
	unsigned int root;

	begin(HOSTS, ALL_HOSTS, 0);
	await_members(HOSTS - 1);
	root = root_host();
	net.is_stopped[NET_BRIDGE(root)] = true;
	publish_within(200, 20);
	step(500); /* far less than the failure detector needs */
	CU_ASSERT(!is_member(root));
	for (unsigned int host = 0; host < HOSTS; host++)
		CU_ASSERT((sinks[host].received == published) == (host != root));
	net.is_stopped[NET_BRIDGE(root)] = false;
	step(3000);
	await_members(HOSTS - 1);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_dead_publisher_is_reported_below_the_relays(void)
{
	begin(HOSTS, ALL_HOSTS, 0);
	await_members(HOSTS - 1);
	net_kill(NET_PUBLISHER);
	step(1000);
	for (unsigned int host = 0; host < HOSTS; host++) {
		/* The subscriber on the publisher's host does not get the stream through weftd. */
		CU_ASSERT(sinks[host].losses == 1 && (!host || sinks[host].received == sinks[1].received));
		CU_ASSERT_EQUAL(net.cores[NET_BRIDGE(host)]->by_id.count, 0);
	}
	while (sink_count)
		remove_sink(sink_count - 1);
	close_world();
}

/* Each is shorter than the grace time, so blocking subscribers must lose nothing. */
static void publish_through_a_fault(void)
{
	unsigned int host = (unsigned int)weft_random_below(&net.random, net.hosts);
	unsigned int other = (host + 1 + (unsigned int)weft_random_below(&net.random, net.hosts - 1)) % net.hosts;
	unsigned int steps = 1 + (unsigned int)weft_random_below(&net.random, 300);
	uint64_t fault = weft_random_below(&net.random, 6);
	struct sink *guest = NULL;

	if (fault == 0)
		net_kill(NET_BRIDGE(host));
	net.is_stopped[NET_BRIDGE(host)] = fault == 1;
	net_set_link(host, other, fault != 2 && fault != 0 && net.links[host][other].is_up);
	net.fault_rate = fault == 3 ? 0.02 : 0;
	net.has_had_faults |= fault == 3;
	if (fault >= 4)
		guest = add_sink(host, fault == 4 ? 0 : 100, steps);
	publish_within(500, steps);
	step(fault < 3 ? steps : 0);
	if (fault == 0)
		net_start(NET_BRIDGE(host));
	net.is_stopped[NET_BRIDGE(host)] = false;
	net_set_link(host, other, true);
	net.fault_rate = 0;
	publish(weft_random_below(&net.random, 500));
	if (guest)
		remove_sink(sink_count - 1);
}

static void nothing_is_lost_while_relays_die_pause_and_restart(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		begin(4 + (unsigned int)(seed + run) % (NET_HOSTS_MAX - 3), ALL_HOSTS, run);
		await_members(net.hosts - 1);
		for (unsigned int i = 0; i < 10; i++)
			publish_through_a_fault();
		close_world();
		for (unsigned int i = 0; i < sink_count; i++)
			CU_ASSERT(sinks[i].received == published && !sinks[i].losses);
	}
}

static void receipts_come_from_a_recorder_in_the_trees(void)
{
	struct topic_subscription *recorder = &sinks[HOSTS].subscription;
	uint64_t recorded;

	begin(HOSTS, ALL_HOSTS, 0);
	add_sink(5, 0, 0);
	recorder->recording = weft__recording_hash("r");
	recorder->recorder = 1;
	CU_ASSERT_FATAL(
		weft__topic_recordings_set(net.cores[NET_BRIDGE(0)], &(struct weft_recording){"r", "a.>", 1}, 1) == 0);
	step(20);
	await_members(HOSTS - 1);
	sinks[HOSTS].pace = 0;
	recorded = sinks[HOSTS].received;
	publish_within(100, 100);
	step(200);
	CU_ASSERT(published > recorded && stream->recording.end == recorded + 1);
	sinks[HOSTS].pace = 500;
	step(200);
	CU_ASSERT(is_member(5) && stream->recording.end == published + 1);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_host_joins_and_leaves_running_trees(void)
{
	begin(HOSTS, ALL_HOSTS, 0);
	for (unsigned int depth = 0; depth <= 100; depth += 100) {
		remove_sink(HOSTS - 1);
		await_members(HOSTS - 2);
		add_sink(HOSTS - 1, depth, 0);
		await_members(HOSTS - 1);
		CU_ASSERT(sinks[HOSTS - 1].received > 0 && (depth || !sinks[HOSTS - 1].missed));
	}
	close_world();
	sink_count--;
	CU_ASSERT(all_got_everything());
}

static void progress_does_not_overtake_the_report_of_a_loss(void)
{
	struct sink *sink = &sinks[HOSTS];
	unsigned int host;

	begin(HOSTS, ALL_HOSTS, 0);
	await_members(HOSTS - 1);
	host = root_host() == 1 ? 2 : 1; /* its progress and its acknowledgements take different links */
	*sink = (struct sink){.subscription = {.pattern = "a.b", .is_required = true}, .node = NET_APP(host)};
	sink_count++;
	weft__topic_subscribe(net.cores[sink->node], &sink->subscription);
	step(20);
	publish(50);
	weft__topic_stream_flush(net.cores[NET_PUBLISHER], stream, stream->next);
	step(100);
	CU_ASSERT_FATAL(is_member(host) && weft__topic_stream_acked(stream, true) < stream->next);
	net.links[host][0].delay_steps = 50;
	remove_sink(HOSTS);
	for (unsigned int i = 0; i < 500 && weft__topic_stream_acked(stream, true) < stream->next; i++)
		step(1);
	CU_ASSERT(weft__topic_stream_acked(stream, true) >= stream->next && weft__topic_stream_owed(stream));
	close_world();
}

static void dropping_hosts_outside_the_trees_keep_up_beside_a_distant_member(void)
{
	begin(HOSTS, ~(UINT32_C(1) << (HOSTS - 1)), 0);
	remove_sink(HOSTS - 1);
	remove_sink(HOSTS - 2);
	add_sink(HOSTS - 2, WEFT_TOPIC_HISTORY_MAX, 0);
	add_sink(HOSTS - 1, WEFT_TOPIC_HISTORY_MAX, 0);
	net.links[0][HOSTS - 2].is_indirect = true;
	set_distance(1, 15);
	step(100);
	large_every = 2;
	CU_ASSERT(publish_steadily(2, 400) >= 1u << 20);
	for (unsigned int host = HOSTS - 2; host < HOSTS; host++)
		CU_ASSERT(!is_member(host) && sinks[host].received + 50 > published);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_distant_host_is_not_taken_for_a_slow_one(void)
{
	for (unsigned int depth = 0; depth <= WEFT_TOPIC_HISTORY_MAX; depth += WEFT_TOPIC_HISTORY_MAX) {
		begin(HOSTS, ALL_HOSTS, 0);
		remove_sink(HOSTS - 1);
		add_sink(HOSTS - 1, depth, 0);
		set_distance(HOSTS - 1, 15);
		step(100);
		large_every = 3;
		CU_ASSERT(publish_steadily(1, 600) >= TOPIC_TREE_BURST_BYTES);
		CU_ASSERT(trees() && trees()->round.count > 6);
		for (unsigned int host = 1; host < HOSTS; host++)
			CU_ASSERT(is_member(host) && !reader_of(host)->tree.leaf_until_ns);
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

/* The sinks expect other messages, so this takes it in their place. */
static void publish_large(size_t len_bytes, unsigned int steps)
{
	struct topic_core *core = net.cores[NET_PUBLISHER];
	struct weft_loan *loan = NULL;

	CU_ASSERT_FATAL(weft__topic_stream_make_room(core, stream) &&
			weft__topic_loan_get(core, len_bytes, &loan) == 0);
	memset(weft_loan_data(loan), 0, len_bytes);
	weft__topic_publish(core, stream, weft_loan_data(loan), len_bytes, loan);
	while (steps--) {
		step(1);
		for (struct sink *sink = sinks; sink < sinks + sink_count; sink++) {
			const struct weft_topic_message *message = weft__topic_take(net.cores[sink->node],
										    &sink->subscription);

			sink->received += message && message->len_bytes == len_bytes;
		}
	}
}

static void large_messages_take_trees_only_if_they_keep_coming(void)
{
	begin(4, ALL_HOSTS, 0);
	for (unsigned int host = 0; host < 4; host++)
		sinks[host].pace = 0;
	for (unsigned int i = 0; i < 5; i++) {
		publish_large(i % 2 ? 256 << 10 : 2 << 20, 200);
		CU_ASSERT(!trees() && !net.tree_bytes);
	}
	for (unsigned int i = 0; i < 6; i++) { /* 1.3 Gb/s for three copies */
		publish_large(1 << 20, 20);
	}
	CU_ASSERT(trees() && net.tree_bytes && sinks[1].received == 11);
	while (sink_count)
		remove_sink(sink_count - 1);
	close_world();
}

static void slices_are_long_enough_to_be_striped_over_all_workers(void)
{
	for (uint32_t workers = 4; workers <= 8; workers++) {
		const struct net_link *links = net.links[0];
		uint64_t striped_bytes = 0;

		begin(4, ALL_HOSTS, 0);
		net.link_state.striped_bytes = workers * (128u << 10);
		for (unsigned int host = 0; host < 4; host++)
			sinks[host].pace = 0;
		for (unsigned int i = 0; i < 20 && !net.tree_bytes; i++)
			publish_large(1 << 20, 20);
		publish_large(TOPIC_SMALL_MAX_BYTES + 1, 50);
		for (unsigned int host = 1; host < 4; host++) {
			striped_bytes -= links[host].striped_bytes;
			sinks[host].received = 0;
		}
		publish_large(4 << 20, 50);
		for (unsigned int host = 1; host < 4; host++) {
			striped_bytes += links[host].striped_bytes;
			CU_ASSERT(sinks[host].received == 1);
		}
		CU_ASSERT(striped_bytes >= 3 << 20 && striped_bytes <= 4 << 20); /* all but the first and the last */
		while (sink_count)
			remove_sink(sink_count - 1);
		close_world();
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_host_sends_one_copy_and_trees_enter_a_zone_once),
		SUITE_CASE(a_heavy_stream_costs_each_subscribing_host_one_copy),
		SUITE_CASE(sparse_and_urgent_messages_take_no_tree),
		SUITE_CASE(released_hosts_and_hosts_without_direct_links_stay_outside),
		SUITE_CASE(a_stalled_subscriber_holds_up_the_publisher_but_not_its_children),
		SUITE_CASE(the_children_of_a_stopped_relay_get_the_stream_another_way),
		SUITE_CASE(a_dead_publisher_is_reported_below_the_relays),
		SUITE_CASE(nothing_is_lost_while_relays_die_pause_and_restart),
		SUITE_CASE(receipts_come_from_a_recorder_in_the_trees),
		SUITE_CASE(a_host_joins_and_leaves_running_trees),
		SUITE_CASE(progress_does_not_overtake_the_report_of_a_loss),
		SUITE_CASE(dropping_hosts_outside_the_trees_keep_up_beside_a_distant_member),
		SUITE_CASE(a_distant_host_is_not_taken_for_a_slow_one),
		SUITE_CASE(large_messages_take_trees_only_if_they_keep_coming),
		SUITE_CASE(slices_are_long_enough_to_be_striped_over_all_workers),
	};

	seed = suite_seed();
	return suite_main("topic trees", cases, SUITE_COUNT(cases), argc, argv);
}
