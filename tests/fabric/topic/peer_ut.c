/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hosts and bridges that go away, within the grace time and beyond it. By seed, in virtual time.
 */
#include "protocol_world.h"
#include "suite.h"

#include <CUnit/CUnit.h>

#define HOSTS 3

enum outage { RESTART, PARTITION, ONE_SIDED, OUTAGES };

static void begin(enum outage outage, unsigned int host)
{
	if (outage == RESTART)
		net_kill(NET_BRIDGE(host));
	else
		set_partition(host, true, outage == PARTITION);
}

/* A bridge that starts finds its subscribers late: its own session, or one of the other hosts. */
static void end(enum outage outage, unsigned int host)
{
	unsigned int slow = host ? NET_APP(host) : NET_BRIDGE(HOSTS - 1);

	if (outage != RESTART) {
		set_partition(host, false, true);
		return;
	}
	net_start(NET_BRIDGE(host));
	net.is_stopped[slow] = true;
	step((unsigned int)weft_random_below(&net.random, 400));
	net.is_stopped[slow] = false;
}

static void close_publisher(void)
{
	weft__topic_publisher_close(net.cores[NET_PUBLISHER], stream);
	stream = NULL;
}

static bool is_publisher_done(void)
{
	return !net.cores[NET_PUBLISHER]->by_id.count;
}

static void await_publisher(unsigned int steps)
{
	while (steps-- && !is_publisher_done())
		step(1);
	CU_ASSERT_FATAL(is_publisher_done());
}

static bool has_failed(void)
{
	return net.cores[NET_PUBLISHER]->has_undelivered;
}

/* Each kind of outage on each host where it can be. Odd runs publish nothing before it. */
static void for_each_outage(void (*test)(enum outage outage, unsigned int host))
{
	for (uint64_t run = 0; run < 4; run++)
		for (enum outage outage = RESTART; outage < OUTAGES; outage++)
			for (unsigned int host = outage != RESTART; host < 2; host++) {
				open_world(HOSTS, run);
				if (run % 2 == 0)
					publish(1 + weft_random_below(&net.random, 3000));
				test(outage, host);
			}
}

static void flood_through(enum outage outage, unsigned int host)
{
	begin(outage, host);
	CU_ASSERT(!publish_within(10000, 1000 + (unsigned int)weft_random_below(&net.random, GRACE_STEPS - 2000)));
	end(outage, host);
	CU_ASSERT(publish_within(5000, 500));
	close_publisher();
	await_publisher(500);
	CU_ASSERT(!has_failed());
	close_world();
	CU_ASSERT(all_got_everything() && !sinks[1].losses && !sinks[2].losses);
}

static void an_outage_within_the_grace_time_only_holds_the_publisher_up(void)
{
	for_each_outage(flood_through);
}

static void close_during(enum outage outage, unsigned int host)
{
	begin(outage, host);
	publish(3);
	close_publisher();
	step(2000);
	CU_ASSERT(!is_publisher_done());
	end(outage, host);
	await_publisher(500);
	CU_ASSERT(!has_failed());
	close_world();
	CU_ASSERT(all_got_everything());
}

static void the_last_messages_outlast_an_outage(void)
{
	for_each_outage(close_during);
}

static void close_beyond(enum outage outage, unsigned int host)
{
	step(200);
	begin(outage, host);
	publish(3);
	close_publisher();
	await_publisher(GRACE_STEPS + 1000);
	CU_ASSERT(has_failed());
	step(2000);
	/* These bridges are ready at once, so the new one may learn of the closed publisher before it knows the subscriptions. */
	sinks[1].expects_notice = sinks[2].expects_notice = outage == RESTART && host == 0;
	end(outage, host);
	step(1000);
	if (host == 0) { /* nobody else has seen those messages */
		CU_ASSERT(sinks[1].losses == 1 && sinks[2].losses == 1);
		sinks[1].next = sinks[2].next = published + 1;
	}
	CU_ASSERT(host == 0 || (sinks[1].missed == 3 && sinks[2].received == published));
	close_world();
}

static void beyond_the_grace_time_both_sides_are_told(void)
{
	for (enum outage outage = RESTART; outage <= PARTITION; outage++)
		for (unsigned int host = outage != RESTART; host < 2; host++) {
			open_world(HOSTS, outage);
			publish(100);
			close_beyond(outage, host);
		}
}

static void a_long_outage_is_an_error_only_if_the_history_cannot_repair_it(void)
{
	for (unsigned int run = 0; run < 6; run++) {
		enum outage outage = run % 3 == 2 ? PARTITION : RESTART;
		unsigned int host = run % 3 > 0;
		bool is_lost = run >= 3;

		open_world(HOSTS, run);
		publish(100);
		step(100);
		begin(outage, host);
		publish(is_lost ? 6000 : 100);
		step(GRACE_STEPS + 100);
		CU_ASSERT(weft__topic_stream_owed(stream) != 0);
		end(outage, host);
		step(1000);
		close_publisher();
		await_publisher(500);
		CU_ASSERT(has_failed() == is_lost && (sinks[1].missed > 0) == is_lost);
		close_world();
	}
}

/* The subscriber takes a few messages that its host already had, which must not count as a repair. */
static void progress_after_a_long_outage_does_not_hide_the_loss(void)
{
	for (unsigned int run = 0; run < 4; run++) {
		open_world(HOSTS, run);
		publish(100);
		step(100);
		net.is_stopped[NET_APP(1)] = true;
		publish(100);
		step(100);
		begin(PARTITION, 1);
		net.is_stopped[NET_APP(1)] = false;
		publish(6000);
		step(GRACE_STEPS + 100);
		end(PARTITION, 1);
		step(1000);
		close_publisher();
		await_publisher(500);
		CU_ASSERT(has_failed() && sinks[1].missed > 0);
		close_world();
	}
}

static void a_host_hears_of_a_publisher_that_came_and_went_while_it_was_gone(void)
{
	struct topic_stream *unused;

	open_world(2, 0);
	unused = stream;
	begin(PARTITION, 1);
	step(GRACE_STEPS + 100);
	CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(net.cores[NET_PUBLISHER], "a.b", &stream), 0);
	publish(10);
	close_publisher();
	step(100);
	CU_ASSERT(net.cores[NET_PUBLISHER]->by_id.count == 1 && !has_failed());
	end(PARTITION, 1);
	step(500);
	CU_ASSERT_EQUAL(sinks[1].missed, 10);
	stream = unused;
	close_world();
}

static void a_subscriber_that_exits_during_a_restart_is_no_error(void)
{
	for (unsigned int host = 0; host < 2; host++) {
		open_world(HOSTS, host);
		add_sink(1, 0, 0);
		step(20);
		publish(100);
		step(100);
		begin(RESTART, host);
		publish(100);
		weft__topic_unsubscribe(net.cores[NET_APP(1)], &sinks[--sink_count].subscription);
		close_publisher();
		end(RESTART, host);
		await_publisher(500);
		CU_ASSERT(!has_failed());
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void a_subscriber_that_a_new_bridge_cannot_find_fails_the_publisher(void)
{
	open_world(2, 0);
	publish(100);
	step(100);
	net.is_stopped[NET_APP(1)] = true;
	net_kill(NET_BRIDGE(1));
	net_start(NET_BRIDGE(1));
	publish(100);
	close_publisher();
	await_publisher(GRACE_STEPS + 1000);
	CU_ASSERT(has_failed());
	net.is_stopped[NET_APP(1)] = false;
	step(GRACE_STEPS);
	CU_ASSERT(sinks[1].next == published + 1 || sinks[1].losses);
	sinks[1].next = published + 1;
	close_world();
}

/* Version 0.1 sends no status, so only the number of subscribers tells that all are back. */
static void restarts_lose_nothing_without_status_frames(void)
{
	for (unsigned int host = 0; host < 2; host++) {
		open_world(HOSTS, host);
		net.lost_type = TOPIC_STATUS;
		publish(1000);
		step(100);
		flood_through(RESTART, host);
	}
}

static void a_late_refusal_repeats_nothing_in_the_session_of_the_publisher(void)
{
	struct sink *own;

	net_open(1, seed);
	sink_count = 0;
	published = 0;
	add_sink(0, 0, 0);
	own = add_sink(NET_HOSTS_MAX, 0, 0);
	large_every = 1000;
	net.cores[NET_APP(0)]->limits.streams = 0;
	step(20);
	CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(net.cores[NET_PUBLISHER], "a.b", &stream), 0);
	publish(3);
	weft__topic_publisher_close(net.cores[NET_PUBLISHER], stream);
	stream = NULL;
	step(2 * GRACE_STEPS);
	CU_ASSERT(net.cores[NET_PUBLISHER]->has_undelivered);
	CU_ASSERT_EQUAL(own->received, 3);
	sinks[0].next = published + 1;
	close_world();
}

static void a_reported_loss_outlasts_a_restart_of_the_bridge(void)
{
	open_world(2, 0);
	publish(100);
	step(100);
	net_kill(NET_BRIDGE(1));
	publish(3);
	step(GRACE_STEPS + 100);
	CU_ASSERT(weft__topic_stream_owed(stream) != 0);
	net_kill(NET_BRIDGE(0));
	net_start(NET_BRIDGE(0));
	step(1000);
	close_publisher();
	await_publisher(GRACE_STEPS + 1000);
	CU_ASSERT(has_failed() && sinks[1].received == 100);
	sinks[1].expects_notice = true;
	net_start(NET_BRIDGE(1));
	step(1000);
	CU_ASSERT(!sinks[1].expects_notice);
	sinks[1].next = published + 1;
	close_world();
}

static void stop_own_bridge(uint64_t run)
{
	open_world(2, run);
	publish(100);
	step(100);
	net.is_stopped[NET_BRIDGE(0)] = true;
}

static void a_stopped_bridge_has_the_grace_time(void)
{
	stop_own_bridge(0);
	CU_ASSERT(!publish_within(10000, GRACE_STEPS));
	net.is_stopped[NET_BRIDGE(0)] = false;
	CU_ASSERT(publish_within(5000, 500));
	close_publisher();
	await_publisher(500);
	CU_ASSERT(!has_failed());
	close_world();
	CU_ASSERT(all_got_everything());
}

static void a_publisher_gives_up_its_stopped_bridge_and_both_sides_are_told(void)
{
	stop_own_bridge(0);
	CU_ASSERT(publish_within(10000, GRACE_STEPS + 3000));
	close_publisher();
	await_publisher(500);
	CU_ASSERT(has_failed());
	net.is_stopped[NET_BRIDGE(0)] = false;
	close_world();
	CU_ASSERT(sinks[0].received == published && sinks[1].missed > 0);
}

static void the_history_repairs_a_long_stop_of_the_bridge(void)
{
	for (unsigned int is_killed = 0; is_killed < 2; is_killed++) {
		stop_own_bridge(is_killed);
		publish(100);
		step(GRACE_STEPS + 3000);
		CU_ASSERT(weft__topic_stream_owed(stream) != 0);
		publish(100);
		net.is_stopped[NET_BRIDGE(0)] = false;
		if (is_killed) {
			net_kill(NET_BRIDGE(0));
			net_start(NET_BRIDGE(0));
		}
		step(1000);
		close_publisher();
		await_publisher(500);
		CU_ASSERT(!has_failed());
		close_world();
		CU_ASSERT(all_got_everything());
	}
}

static void neither_a_slow_subscriber_nor_a_paused_publisher_gives_up_the_bridge(void)
{
	open_world(2, 0);
	sinks[1].pace = 0;
	CU_ASSERT(!publish_within(10000, GRACE_STEPS + 3000));
	net.is_stopped[NET_BRIDGE(0)] = true;
	step(900); /* so a probe is unanswered when the publisher pauses */
	net.is_stopped[NET_PUBLISHER] = true;
	step(2 * GRACE_STEPS);
	net.is_stopped[NET_PUBLISHER] = false;
	step(100);
	CU_ASSERT(!try_publish());
	net.is_stopped[NET_BRIDGE(0)] = false;
	sinks[1].pace = 500;
	close_world();
	CU_ASSERT(all_got_everything());
}

static struct sink *replace_sink(unsigned int host, unsigned int depth, bool is_required)
{
	struct sink *sink = &sinks[host];

	weft__topic_unsubscribe(net.cores[sink->node], &sink->subscription);
	sink->subscription.depth = depth;
	sink->subscription.is_required = is_required;
	weft__topic_subscribe(net.cores[sink->node], &sink->subscription);
	step(100);
	return sink;
}

static void lose_subscriber(unsigned int host, bool is_required, bool is_behind, bool is_killed)
{
	struct sink *sink;

	open_world(host + 1, 0);
	sink = replace_sink(host, 0, is_required);
	publish(10);
	step(500);
	net.is_stopped[sink->node] = is_killed;
	sink->pace = 0;
	publish(is_behind ? 10 : 0);
	step(100);
	for (unsigned int other = 0; is_killed && other < NET_NODES; other++)
		net_set_link(other, sink->node, false);
	weft__topic_unsubscribe(net.cores[sink->node], &sinks[--sink_count].subscription);
	step(100);
	close_publisher();
	await_publisher(1000);
	CU_ASSERT_EQUAL(has_failed(), is_required && is_behind);
	close_world();
}

static void only_a_required_subscriber_that_ends_behind_fails_the_publisher(void)
{
	for (unsigned int run = 0; run < 16; run++)
		lose_subscriber(run & 1, run & 2, run & 4, run & 8);
}

static void a_required_subscriber_is_owed_what_has_not_reached_its_host(void)
{
	struct sink *sink;

	open_world(2, 0);
	sink = replace_sink(1, 0, true);
	net.steps_per_frame = STEPS_MAX;
	publish(3);
	step(100);
	weft__topic_unsubscribe(net.cores[sink->node], &sinks[--sink_count].subscription);
	step(100);
	CU_ASSERT_EQUAL(weft__topic_stream_owed(stream), 1);
	net.steps_per_frame = 0;
	close_world();
}

static void closing_waits_until_a_host_has_heard_of_the_stream_or_says_that_it_has_not(void)
{
	for (unsigned int returns = 0; returns < 2; returns++) {
		open_world(2, 0);
		replace_sink(1, 100, false);
		close_publisher();
		await_publisher(1000);
		begin(PARTITION, 1);
		CU_ASSERT_EQUAL_FATAL(weft__topic_publisher_open(net.cores[NET_PUBLISHER], "a.b", &stream), 0);
		publish(3);
		weft__topic_stream_end(net.cores[NET_PUBLISHER], stream, stream->next);
		step(2000);
		CU_ASSERT(!weft_list_empty(&stream->readers));
		if (returns)
			end(PARTITION, 1);
		step(1500);
		CU_ASSERT(weft_list_empty(&stream->readers) && (stream->obstacle == TOPIC_UNREACHED) == !returns);
		end(PARTITION, 1);
		close_world();
	}
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(an_outage_within_the_grace_time_only_holds_the_publisher_up),
		SUITE_CASE(the_last_messages_outlast_an_outage),
		SUITE_CASE(beyond_the_grace_time_both_sides_are_told),
		SUITE_CASE(a_long_outage_is_an_error_only_if_the_history_cannot_repair_it),
		SUITE_CASE(progress_after_a_long_outage_does_not_hide_the_loss),
		SUITE_CASE(a_host_hears_of_a_publisher_that_came_and_went_while_it_was_gone),
		SUITE_CASE(a_subscriber_that_exits_during_a_restart_is_no_error),
		SUITE_CASE(a_subscriber_that_a_new_bridge_cannot_find_fails_the_publisher),
		SUITE_CASE(restarts_lose_nothing_without_status_frames),
		SUITE_CASE(a_late_refusal_repeats_nothing_in_the_session_of_the_publisher),
		SUITE_CASE(a_reported_loss_outlasts_a_restart_of_the_bridge),
		SUITE_CASE(a_stopped_bridge_has_the_grace_time),
		SUITE_CASE(a_publisher_gives_up_its_stopped_bridge_and_both_sides_are_told),
		SUITE_CASE(the_history_repairs_a_long_stop_of_the_bridge),
		SUITE_CASE(neither_a_slow_subscriber_nor_a_paused_publisher_gives_up_the_bridge),
		SUITE_CASE(only_a_required_subscriber_that_ends_behind_fails_the_publisher),
		SUITE_CASE(a_required_subscriber_is_owed_what_has_not_reached_its_host),
		SUITE_CASE(closing_waits_until_a_host_has_heard_of_the_stream_or_says_that_it_has_not),
	};

	seed = suite_seed();
	return suite_main("topic peers", cases, SUITE_COUNT(cases), argc, argv);
}
