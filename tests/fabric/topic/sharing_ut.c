/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topics that share a link. By seed, in virtual time.
 */
#include "protocol_world.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define FEEDS 3

/* A topic of its own from the publisher to a subscriber. */
static struct feed {
	struct topic_subscription subscription;
	struct topic_stream *stream;
	struct topic_core *reader;
	uint64_t sent, received, missed;
} feeds[FEEDS];
static unsigned int feed_count;

static struct feed *add_feed(unsigned int host, unsigned int depth)
{
	struct feed *feed = memset(&feeds[feed_count], 0, sizeof *feed);

	snprintf(feed->subscription.pattern, sizeof feed->subscription.pattern, "feed.%u", feed_count++);
	feed->subscription.depth = depth;
	feed->reader = net.cores[NET_APP(host)];
	CU_ASSERT_FATAL(weft__topic_subscribe(feed->reader, &feed->subscription));
	step(20);
	CU_ASSERT_FATAL(
		!weft__topic_publisher_open(net.cores[NET_PUBLISHER], feed->subscription.pattern, &feed->stream));
	return feed;
}

static bool send_one(struct feed *feed, size_t len_bytes)
{
	struct topic_core *core = net.cores[NET_PUBLISHER];
	struct weft_loan *loan;

	if (!weft__topic_stream_make_room(core, feed->stream) || weft__topic_loan_get(core, len_bytes, &loan) < 0)
		return false;
	memset(weft_loan_data(loan), (int)++feed->sent, len_bytes);
	weft__topic_publish(core, feed->stream, NULL, len_bytes, loan);
	return true;
}

static void take_all(struct feed *feed)
{
	const struct weft_topic_message *message;

	while ((message = weft__topic_take(feed->reader, &feed->subscription))) {
		const uint8_t *bytes = message->data;

		CU_ASSERT_FATAL(message->sequence == feed->received + feed->missed + 1);
		CU_ASSERT_FATAL(message->missed || (bytes[0] == (uint8_t)message->sequence &&
						    memcmp(bytes, bytes + 1, message->len_bytes - 1) == 0));
		feed->received += !message->missed;
		feed->missed += message->missed;
	}
}

static void close_feeds(void)
{
	for (struct feed *feed = feeds; feed < feeds + feed_count; feed++) {
		if (feed->stream) {
			weft__topic_stream_end(net.cores[NET_PUBLISHER], feed->stream, feed->stream->next);
			feed->stream->has_publisher = false;
		}
		weft__topic_unsubscribe(feed->reader, &feed->subscription);
	}
	feed_count = 0;
	net.steps_per_frame = 0;
	publish(1);
	close_world();
}

static void busy_streams_share_a_link_evenly(void)
{
	open_world(2, 0);
	for (unsigned int i = 0; i < 3; i++)
		add_feed(1, 0);
	net.steps_per_frame = 2;
	for (unsigned int i = 0; i < 3000; i++) {
		for (struct feed *feed = feeds; feed < feeds + feed_count; feed++) {
			send_one(feed, 5000);
			take_all(feed);
		}
		step(1);
	}
	for (struct feed *feed = feeds; feed < feeds + feed_count; feed++)
		CU_ASSERT(feed->received > 400 && feed->received < 600);
	close_feeds();
}

/* The link's queue alone takes longer than a stopped subscriber is waited for. */
static void a_brief_publisher_reaches_a_dropping_subscriber_across_a_busy_link(void)
{
	struct feed *bulk, *brief;

	open_world(2, 0);
	bulk = add_feed(1, 0);
	net.steps_per_frame = 100;
	for (unsigned int i = 0; i < 200; i++, step(1))
		send_one(bulk, 100000);
	brief = add_feed(1, WEFT_TOPIC_HISTORY_MAX);
	while (!send_one(brief, 8000))
		step(1);
	weft__topic_stream_end(net.cores[NET_PUBLISHER], brief->stream, brief->stream->next);
	brief->stream->has_publisher = false;
	brief->stream = NULL;
	for (unsigned int i = 0; i < 15000 && !brief->received; i++, step(1)) {
		net.is_stopped[NET_APP(1)] = i % 100 > 10; /* it is not given up for answering a little late */
		take_all(brief);
		CU_ASSERT_FATAL(!net.links[NET_BRIDGE(1)][NET_APP(1)].has_tail);
	}
	net.is_stopped[NET_APP(1)] = false;
	take_all(bulk);
	CU_ASSERT(brief->received == 1 && bulk->received < bulk->sent);
	close_feeds();
}

static void the_latest_message_does_not_queue_for_a_slow_link(void)
{
	struct feed *feed;

	open_world(2, 0);
	feed = add_feed(1, 1);
	net.steps_per_frame = 10;
	for (unsigned int i = 0; i < 3000; i++, step(1)) {
		send_one(feed, 50000);
		take_all(feed);
		CU_ASSERT_FATAL(i < 1000 || feed->received + feed->missed + 120 > feed->sent);
	}
	CU_ASSERT(feed->received > 100);
	close_feeds();
}

static void a_stalled_stream_stops_growing_at_the_spill_limit(void)
{
	struct feed *stalled, *other;
	struct topic_core *bridge;

	open_world(2, 0);
	stalled = add_feed(1, 0);
	other = add_feed(1, 0);
	bridge = net.cores[NET_BRIDGE(1)];
	bridge->spill_limit_bytes = 50000;
	for (unsigned int i = 0; i < 20; i++) {
		while (!send_one(stalled, 20000))
			step(1);
		step(200);
		weft__topic_memory_short(bridge, 0);
	}
	CU_ASSERT_EQUAL(bridge->received.spilled_bytes, 60000);
	for (unsigned int i = 0; i < 1000; i++, step(1)) {
		if (other->sent < 200)
			send_one(other, 20000);
		take_all(other);
	}
	CU_ASSERT_EQUAL(other->received, 200);
	for (unsigned int i = 0; i < 2000; i++, step(1))
		take_all(stalled);
	CU_ASSERT(stalled->received == 20 && !bridge->received.spilled_bytes);
	close_feeds();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(busy_streams_share_a_link_evenly),
		SUITE_CASE(a_brief_publisher_reaches_a_dropping_subscriber_across_a_busy_link),
		SUITE_CASE(the_latest_message_does_not_queue_for_a_slow_link),
		SUITE_CASE(a_stalled_stream_stops_growing_at_the_spill_limit),
	};

	seed = suite_seed();
	return suite_main("topic sharing", cases, SUITE_COUNT(cases), argc, argv);
}
