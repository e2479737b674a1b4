/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topic protocol by seed, in virtual time.
 */
#include "protocol_world.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

static void patterns_match_whole_tokens(void)
{
	CU_ASSERT(weft__topic_matches("a.*.c", "a.bb.c") && weft__topic_matches("a.>", "a.b.c"));
	CU_ASSERT(weft__topic_matches(">", "a") && weft__topic_matches("*", "a") && weft__topic_matches("a", "a"));
	CU_ASSERT(!weft__topic_matches("a.>", "a") && !weft__topic_matches("a.*", "a.b.c"));
	CU_ASSERT(!weft__topic_matches("a", "ab") && !weft__topic_matches("ab", "a") &&
		  !weft__topic_matches("a", "a.b"));
	CU_ASSERT(!weft__topic_is_valid("a*", true) && !weft__topic_is_valid("a.", true) &&
		  !weft__topic_is_valid("", true));
}

static void loss_repeats_and_reordering_are_repaired(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		open_world(run % 2 ? 4 : NET_HOSTS_MAX, run);
		net.fault_rate = 0.03;
		sinks[1].pace = 20;
		publish(10000);
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void one_copy_goes_to_each_host_or_one_to_the_tree(void)
{
	open_world(4, 0);
	add_sink(1, 0, 0);
	add_sink(1, 0, 0);
	step(20);
	CU_ASSERT_EQUAL(weft__topic_stream_subscribers(stream), 6);
	large_every = UINT32_MAX;
	publish(20000);
	close_world();
	CU_ASSERT(net.broadcast_bytes == 0 && net.direct_bytes < 4 * published_bytes && all_got_everything());

	open_world(NET_HOSTS_MAX, 0);
	step(20);
	large_every = UINT32_MAX;
	publish(20000);
	close_world();
	CU_ASSERT(net.broadcast_bytes + net.direct_bytes < 2 * published_bytes && all_got_everything());
}

static void back_pressure_reaches_across_hosts(void)
{
	open_world(3, 0);
	sinks[2].pace = 0;
	CU_ASSERT(!publish_within(WEFT_TOPIC_HISTORY_MAX + 1, 1000));
	CU_ASSERT(published == WEFT_TOPIC_HISTORY_MAX && sinks[1].received == published);
	sinks[2].pace = 100;
	publish(5000);
	close_world();
	CU_ASSERT(all_got_everything());
}

static void subscribers_that_drop_hold_nobody_up(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		struct sink *latest, *slow;

		open_world(3, run);
		net.fault_rate = 0.01;
		latest = add_sink(1, 1, 0);
		slow = add_sink(2, 100, 0);
		latest->pace = 0;
		slow->pace = 3;
		step(1000);
		publish(20000);
		step(2000);
		latest->pace = 1;
		close_world();
		CU_ASSERT(latest->received == 1 && latest->missed == published - 1);
		CU_ASSERT(slow->received >= 100 && slow->missed > 0 && sinks[2].received == published);
	}
}

static void a_limit_overruns_only_the_subscriber_that_stands_still(void)
{
	for (unsigned int run = 0; run < 4; run++) {
		struct sink *stalled;

		open_world(3, run);
		stream->block_limit_ns = 1000000000;
		stalled = run / 2 ? &sinks[run % 2] : add_sink(run % 2, 0, 0);
		step(20);
		stalled->pace = 0;
		net.is_stopped[stalled->node] = run / 2;
		CU_ASSERT(!publish_within(WEFT_TOPIC_HISTORY_MAX + 1, 900));
		CU_ASSERT(publish_within(20000, 2000));
		net.is_stopped[stalled->node] = false;
		stalled->pace = 100;
		step(500);
		CU_ASSERT(stalled->missed > 0 && stalled->next == published + 1);
		stalled->missed = 0;
		stalled->pace = 10; /* it blocks again */
		publish(10000);
		close_world();
		for (unsigned int i = 0; i < sink_count; i++)
			CU_ASSERT_EQUAL(sinks[i].missed, 0);
	}
}

static void a_publisher_can_keep_a_shorter_history(void)
{
	for (unsigned int kept = 0; kept <= 10; kept += 10) {
		open_world(2, 0);
		stream->history = kept ?: WEFT_TOPIC_HISTORY_NONE;
		publish(1000);
		step(100);
		add_sink(1, 0, 100);
		step(100);
		publish(1);
		close_world();
		CU_ASSERT(sinks[2].received == kept + 1 && !sinks[2].missed && sinks[1].received == published);
	}
}

static void history_serves_late_subscribers_on_any_host(void)
{
	open_world(3, 0);
	publish(6000);
	step(200);
	for (unsigned int host = 0; host < 3; host++)
		add_sink(host, 0, 100 * host);
	step(200);
	publish(100);
	close_world();
	for (unsigned int host = 0; host < 3; host++)
		CU_ASSERT(sinks[3 + host].received == 100 * host + 100 && sinks[host].received == published);
}

/* A bridge restarts, or two hosts are cut off, while up to count messages are published. */
static void suffer_outage(uint64_t count)
{
	unsigned int host = (unsigned int)weft_random_below(&net.random, net.hosts);
	uint64_t kind = host ? weft_random_below(&net.random, 3) : 0;

	if (kind)
		set_partition(host, true, kind == 1);
	else
		net_kill(NET_BRIDGE(host));
	publish_within(count, 500);
	if (kind)
		set_partition(host, false, true);
	else
		net_start(NET_BRIDGE(host));
}

static void short_outages_are_repaired_from_the_history(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		open_world(run % 2 ? 3 : NET_HOSTS_MAX, run);
		for (unsigned int i = 0; i < 6; i++) {
			publish(500);
			suffer_outage(1000);
			publish(200);
			step(300);
		}
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void any_mix_of_faults_is_repaired_or_reported(void)
{
	for (uint64_t run = 0; run < SEEDS; run++) {
		open_world(run % 4 ? 3 : NET_HOSTS_MAX, run);
		net.fault_rate = 0.02;
		large_every = run % 2 ? 1000 : 150;
		for (unsigned int i = 0; i < 6; i++) {
			unsigned int host = (unsigned int)weft_random_below(&net.random, net.hosts);

			add_sink(host, (unsigned int)weft_random_below(&net.random, 3), 30 * i)->pace = 10 + 50 * i;
			net.is_stopped[NET_APP(host)] = i % 2;
			suffer_outage(weft_random_below(&net.random, 7000));
			net.is_stopped[NET_APP(host)] = false;
			publish(weft_random_below(&net.random, 500));
		}
		step(1500);
		publish(1);
		net.fault_rate = 0;
		close_world();
	}
}

static void a_dead_publisher_is_reported_on_every_host(void)
{
	open_world(3, 0);
	publish(100);
	step(100);
	net_kill(NET_PUBLISHER);
	step(100);
	close_world();
	CU_ASSERT(all_got_everything() && sinks[0].losses == 1 && sinks[1].losses == 1 && sinks[2].losses == 1);
}

static void more_patterns_than_fit_a_frame_still_match(void)
{
	struct topic_subscription *many = calloc(400, sizeof *many);

	CU_ASSERT_PTR_NOT_NULL_FATAL(many);
	open_world(2, 0);
	for (unsigned int i = 0; many && i < 400; i++) {
		snprintf(many[i].pattern, sizeof many[i].pattern, "%0200u", i);
		weft__topic_subscribe(net.cores[NET_APP(1)], &many[i]);
	}
	publish(100);
	step(100);
	CU_ASSERT(net.links[NET_BRIDGE(1)][NET_APP(1)].peer.interest.pattern_bytes == 3 && all_got_everything());
	for (unsigned int i = 0; many && i < 400; i++)
		weft__topic_unsubscribe(net.cores[NET_APP(1)], &many[i]);
	free(many);
	close_world();
}

static bool is_subscribed(const struct topic_stream *published_on)
{
	return weft__topic_stream_subscribers(published_on) == 1;
}

/* Without status frames, each peer takes the others for version 0.1 and sends whole lists. */
static void one_more_pattern_costs_little_beside_thousands(void)
{
	const unsigned int count = 3000;
	struct topic_subscription *many = calloc(count + 2, sizeof *many);

	CU_ASSERT_PTR_NOT_NULL_FATAL(many);
	for (unsigned int is_old = 0; many && is_old < 2; is_old++) {
		struct topic_stream *streams[2];

		net_open(2, seed);
		sink_count = 0;
		net.lost_type = is_old ? TOPIC_STATUS : 0;
		for (unsigned int i = 0; i < count + 2; i++)
			snprintf(many[i].pattern, sizeof many[i].pattern, "md.%u", i);
		for (unsigned int i = 0; i < count; i++)
			weft__topic_subscribe(net.cores[NET_APP(1)], &many[i]);
		for (unsigned int i = 0; i < 2; i++)
			weft__topic_publisher_open(net.cores[NET_PUBLISHER], many[count + i].pattern, &streams[i]);
		step(50);
		net.lost_type = is_old ? TOPIC_STATUS : TOPIC_CHANGES; /* the next change reveals the loss */
		weft__topic_subscribe(net.cores[NET_APP(1)], &many[count]);
		step(50);
		CU_ASSERT(is_subscribed(streams[0]) == is_old);
		net.lost_type = is_old ? TOPIC_STATUS : 0;
		weft__topic_subscribe(net.cores[NET_APP(1)], &many[count + 1]);
		step(50);
		CU_ASSERT(is_subscribed(streams[0]) && is_subscribed(streams[1]));
		net.control_bytes = 0;
		weft__topic_unsubscribe(net.cores[NET_APP(1)], &many[count + 1]);
		step(50);
		CU_ASSERT(is_subscribed(streams[0]) && weft_list_empty(&streams[1]->readers));
		CU_ASSERT(is_old ? net.control_bytes > (uint64_t)8 * count : net.control_bytes < 200);
		for (unsigned int i = 0; i <= count; i++)
			weft__topic_unsubscribe(net.cores[NET_APP(1)], &many[i]);
		CU_ASSERT_EQUAL(net_close(), 0);
	}
	free(many);
}

static void thousands_of_publishers_resume_without_repeats(void)
{
	const unsigned int count = 1500;
	unsigned int received = 0;
	struct topic_core *core;

	open_world(2, 0);
	core = net.cores[NET_PUBLISHER];
	sinks[1].pace = 0;
	step(20);
	for (unsigned int i = 0; i < count; i++) {
		struct topic_stream *other;

		CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(core, "a.other", &other), 0);
		weft__topic_publish(core, other, "x", 1, NULL);
	}
	for (unsigned int i = 0; i < 2000; i++) {
		const struct weft_topic_message *message;

		if (i == 800)
			net_kill(NET_BRIDGE(1));
		if (i == 1000)
			net_start(NET_BRIDGE(1));
		step(1);
		while ((message = weft__topic_take(net.cores[NET_APP(1)], &sinks[1].subscription)))
			received += !message->missed;
	}
	CU_ASSERT_EQUAL(received, count);
	for (unsigned int i = 0; i < sink_count; i++)
		weft__topic_unsubscribe(net.cores[sinks[i].node], &sinks[i].subscription);
	CU_ASSERT_EQUAL(net_close(), 0);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(patterns_match_whole_tokens),
		SUITE_CASE(loss_repeats_and_reordering_are_repaired),
		SUITE_CASE(one_copy_goes_to_each_host_or_one_to_the_tree),
		SUITE_CASE(back_pressure_reaches_across_hosts),
		SUITE_CASE(subscribers_that_drop_hold_nobody_up),
		SUITE_CASE(a_limit_overruns_only_the_subscriber_that_stands_still),
		SUITE_CASE(a_publisher_can_keep_a_shorter_history),
		SUITE_CASE(history_serves_late_subscribers_on_any_host),
		SUITE_CASE(short_outages_are_repaired_from_the_history),
		SUITE_CASE(any_mix_of_faults_is_repaired_or_reported),
		SUITE_CASE(a_dead_publisher_is_reported_on_every_host),
		SUITE_CASE(thousands_of_publishers_resume_without_repeats),
		SUITE_CASE(more_patterns_than_fit_a_frame_still_match),
		SUITE_CASE(one_more_pattern_costs_little_beside_thousands),
	};

	seed = suite_seed();
	return suite_main("topic protocol", cases, SUITE_COUNT(cases), argc, argv);
}
