/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Topics that share a link. By seed, in virtual time.
 */
#include "protocol_world.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define FEEDS 12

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
	uint8_t small[TOPIC_SMALL_MAX_BYTES];
	struct weft_loan *loan = NULL;

	if (!weft__topic_stream_make_room(core, feed->stream) ||
	    (len_bytes > sizeof small && weft__topic_loan_get(core, len_bytes, &loan) < 0))
		return false;
	memset(loan ? weft_loan_data(loan) : small, (int)++feed->sent, len_bytes);
	weft__topic_publish(core, feed->stream, small, len_bytes, loan);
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
			weft__topic_publisher_close(net.cores[NET_PUBLISHER], feed->stream);
		}
		weft__topic_unsubscribe(feed->reader, &feed->subscription);
	}
	feed_count = 0;
	net.steps_per_frame = 0;
	if (net.cores[NET_PUBLISHER])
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
	weft__topic_publisher_close(net.cores[NET_PUBLISHER], brief->stream);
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

#define HEAP_LIMIT_BYTES 300000u
#define STALLED_MESSAGES 20u

static size_t heap_bytes(const struct topic_core *core)
{
	size_t bytes = 0;

	WEFT_LIST_FOR_EACH(at, &core->streams)
		bytes += topic_queue_heap_bytes(&TOPIC_STREAM(at)->queue);
	return bytes;
}

/* The bridges, and the subscribers' session, spill all that they can. */
static void step_within_limit(void)
{
	static const unsigned int nodes[] = {NET_BRIDGE(0), NET_BRIDGE(1), NET_APP(1)};

	for (unsigned int i = 0; i < SUITE_COUNT(nodes); i++) {
		net.cores[nodes[i]]->limits.heap_bytes = HEAP_LIMIT_BYTES;
		if (!net.is_stopped[nodes[i]])
			weft__topic_memory_short(net.cores[nodes[i]], 0);
	}
	step(1);
	for (unsigned int i = 0; i < SUITE_COUNT(nodes); i++)
		CU_ASSERT_FATAL(heap_bytes(net.cores[nodes[i]]) <= HEAP_LIMIT_BYTES);
}

/* Opens all feeds but one. Their subscribers take nothing. */
static void fill_stalled_feeds(unsigned int depth, size_t len_bytes, bool is_stopped)
{
	open_world(2, 0);
	while (feed_count < FEEDS - 1)
		add_feed(1, depth);
	step(20);
	net.is_stopped[NET_APP(1)] = is_stopped;
	for (struct feed *feed = feeds; feed < feeds + feed_count; feed++)
		while (feed->sent < STALLED_MESSAGES)
			if (!send_one(feed, len_bytes))
				step_within_limit();
	for (unsigned int i = 0; i < 500; i++)
		step_within_limit();
	net.is_stopped[NET_APP(1)] = false;
}

/* Returns how many messages were missed. */
static uint64_t drain_feeds(void)
{
	uint64_t missed = 0;

	for (struct feed *feed = feeds; feed < feeds + feed_count; feed++) {
		for (unsigned int i = 0; i < STEPS_MAX && feed->received + feed->missed < feed->sent; i++) {
			step_within_limit();
			for (struct feed *each = feeds; each < feeds + feed_count; each++)
				take_all(each);
		}
		CU_ASSERT_EQUAL(feed->received + feed->missed, feed->sent);
		missed += feed->missed;
	}
	return missed;
}

/* With the largest size, even one message of each stream exceeds the limit. */
static void stalled_streams_stay_within_the_heap_limit_and_lose_nothing(void)
{
	static const size_t sizes[] = {4000, 10000, 40000};

	for (unsigned int run = 0; run < 2 * SUITE_COUNT(sizes); run++) {
		struct feed *other;

		fill_stalled_feeds(0, sizes[run / 2], run % 2);
		other = add_feed(1, 0);
		for (unsigned int i = 0; i < 300 && other->received < 100; i++) {
			if (other->sent < 100)
				send_one(other, sizes[run / 2]);
			step_within_limit();
			take_all(other);
		}
		CU_ASSERT_EQUAL(other->received, 100);
		CU_ASSERT_EQUAL(drain_feeds(), 0);
		close_feeds();
	}
}

static void at_the_heap_limit_subscribers_that_drop_are_told_what_they_missed(void)
{
	unsigned int shrunk = 0, emptied = 0;

	fill_stalled_feeds(WEFT_TOPIC_HISTORY_MAX, 4000, false);
	CU_ASSERT(drain_feeds() > 0);
	for (struct feed *feed = feeds; feed < feeds + feed_count; feed++) {
		shrunk += feed->received && feed->missed;
		emptied += !feed->received;
	}
	CU_ASSERT(shrunk > 0 && emptied > 0); /* the limit is too low for all of them to keep their newest messages */
	close_feeds();
}

static void discarded_messages_of_a_dead_publisher_are_reported(void)
{
	fill_stalled_feeds(0, 10000, false);
	for (struct feed *feed = feeds; feed < feeds + feed_count; feed++) {
		weft__topic_stream_end(net.cores[NET_PUBLISHER], feed->stream, feed->stream->next);
		feed->stream = NULL;
	}
	publish(1);
	step(100);
	net_kill(NET_PUBLISHER);
	CU_ASSERT(drain_feeds() > 0);
	close_feeds();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(busy_streams_share_a_link_evenly),
		SUITE_CASE(a_brief_publisher_reaches_a_dropping_subscriber_across_a_busy_link),
		SUITE_CASE(the_latest_message_does_not_queue_for_a_slow_link),
		SUITE_CASE(stalled_streams_stay_within_the_heap_limit_and_lose_nothing),
		SUITE_CASE(at_the_heap_limit_subscribers_that_drop_are_told_what_they_missed),
		SUITE_CASE(discarded_messages_of_a_dead_publisher_are_reported),
	};

	seed = suite_seed();
	return suite_main("topic sharing", cases, SUITE_COUNT(cases), argc, argv);
}
