/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Thousands of topics or patterns at once. In virtual time.
 */
#include "protocol_world.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>

#define STREAMS 1100u

static struct topic_subscription subscription;
static struct topic_stream *streams[STREAMS];

static void publish_on_each(uint8_t byte)
{
	for (unsigned int i = 0; i < STREAMS; i++)
		CU_ASSERT_FATAL(weft__topic_publish(net.cores[NET_PUBLISHER], streams[i], &byte, 1, NULL) == 0);
}

static void open_streams(void)
{
	open_world(2, 0);
	subscription = (struct topic_subscription){.pattern = "many.*"};
	CU_ASSERT_FATAL(weft__topic_subscribe(net.cores[NET_APP(1)], &subscription));
	step(20);
	for (unsigned int i = 0; i < STREAMS; i++) {
		char name[16];

		snprintf(name, sizeof name, "many.%u", i);
		CU_ASSERT_FATAL(weft__topic_publisher_open(net.cores[NET_PUBLISHER], name, &streams[i]) == 0);
	}
	publish_on_each(1);
}

static void receive_from_each(uint8_t byte)
{
	const struct weft_topic_message *message;
	unsigned int count = 0;

	for (unsigned int i = 0; i < STEPS_MAX && count < STREAMS; i++, step(1))
		for (; (message = weft__topic_take(net.cores[NET_APP(1)], &subscription)); count++)
			CU_ASSERT_FATAL(!message->missed && *(const uint8_t *)message->data == byte);
	CU_ASSERT_EQUAL(count, STREAMS);
}

static void close_streams(void)
{
	for (unsigned int i = 0; i < STREAMS; i++) {
		weft__topic_publisher_close(net.cores[NET_PUBLISHER], streams[i]);
	}
	weft__topic_unsubscribe(net.cores[NET_APP(1)], &subscription);
	publish(1);
	close_world();
}

static void unanswered_offers_back_off_and_nothing_is_lost(void)
{
	const unsigned int steps = 4000, heartbeats = steps / (unsigned int)(TOPIC_HEARTBEAT_NS / 1000000);
	uint64_t before;

	open_streams();
	before = net.offers;
	net.lost_type = TOPIC_OFFER;
	step(steps);
	net.lost_type = 0;
	CU_ASSERT(net.offers - before >= STREAMS && net.offers - before < STREAMS * heartbeats / 2);
	receive_from_each(1);
	close_streams();
}

static void check_buffers(bool are_kept)
{
	for (unsigned int host = 0; host < 2; host++) {
		const struct topic_stream *relayed = weft__topic_stream_find(net.cores[NET_BRIDGE(host)],
									     streams[0]->id);

		CU_ASSERT(relayed && !!relayed->queue.blocks == are_kept && !!relayed->queue.tail == are_kept);
	}
}

static void only_quiet_streams_free_their_buffers(void)
{
	open_streams();
	receive_from_each(1);
	step(1000);
	check_buffers(false);
	publish_on_each(2);
	receive_from_each(2);
	step(11000);
	check_buffers(true);
	publish_on_each(3);
	receive_from_each(3);
	step(1000);
	check_buffers(false);
	close_streams();
}

static void changes_cannot_grow_a_peers_patterns_beyond_the_limit(void)
{
	char pattern[WEFT_TOPIC_NAME_MAX + 1];
	struct topic_peer *peer;
	size_t kept_bytes = 0;

	open_world(2, 0);
	publish(1);
	step(100);
	peer = &net.links[NET_BRIDGE(0)][NET_BRIDGE(1)].peer;
	for (unsigned int i = 0; i < 1000; i++) {
		struct weft__encoder out = topic_frame(net.cores[NET_BRIDGE(1)], TOPIC_CHANGES, 0,
						       peer->interest.version + 1);

		snprintf(pattern, sizeof pattern, "%0*u", WEFT_TOPIC_NAME_MAX, i);
		weft__encode_uint(&out, TOPIC_DEMAND_DROPPING, 1);
		weft__encode_bytes(&out, pattern, sizeof pattern);
		weft__topic_receive(net.cores[NET_BRIDGE(0)], peer, out.buffer, out.len_bytes);
	}
	WEFT_LIST_FOR_EACH(at, &peer->interests)
		kept_bytes += strlen(WEFT_CONTAINER_OF(at, struct topic_interest, in_peer)->node->name) + 2;
	CU_ASSERT(kept_bytes > TOPIC_INTEREST_MAX_BYTES && kept_bytes <= TOPIC_INTEREST_MAX_BYTES + 1 + sizeof pattern);
	CU_ASSERT(peer->announce.due & TOPIC_DUE_QUERY);
	close_world();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(unanswered_offers_back_off_and_nothing_is_lost),
		SUITE_CASE(only_quiet_streams_free_their_buffers),
		SUITE_CASE(changes_cannot_grow_a_peers_patterns_beyond_the_limit),
	};

	seed = suite_seed();
	return suite_main("many topics", cases, SUITE_COUNT(cases), argc, argv);
}
