/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replies whose publishers close before the subscription arrives, on a simulated cluster (cluster_sim.h).
 */
#include "cluster_sim.h"
#include "suite.h"
#include "topic/linger.h"

#include <CUnit/CUnit.h>

#define CLIENT (&sim.hosts[0].session)
#define SERVER (&sim.hosts[1].session)
#define STREAMS_MAX (TOPIC_LINGER_BYTES / TOPIC_LINGER_MIN_BYTES)

static struct topic_subscription requests, replies;
static uint64_t received, missed;

static void run_for(uint64_t duration_ns)
{
	const struct weft_topic_message *message;

	for (uint64_t end_ns = sim.now_ns + duration_ns; sim.now_ns < end_ns; sim_step()) {
		while (weft__topic_take(SERVER, &requests))
			continue;
		while (*replies.pattern && (message = weft__topic_take(CLIENT, &replies))) {
			received += !message->missed;
			missed += message->missed;
		}
	}
}

/* The publisher has finished when this returns, unless it has a reader. */
static void publish(struct topic_core *core, const char *topic, uint32_t history)
{
	struct topic_stream *stream;

	CU_ASSERT_FATAL(weft__topic_publisher_open(core, topic, &stream) == 0);
	stream->history = history;
	CU_ASSERT(weft__topic_publish(core, stream, "x", 1, NULL) == 0);
	weft__topic_publisher_close(core, stream);
	weft__topic_poll(core);
}

static void open_cluster(void)
{
	received = missed = 0;
	requests = (struct topic_subscription){.pattern = "request"};
	replies = (struct topic_subscription){0};
	sim_open(3, "hyparview", TOPIC_GRACE_NS, suite_seed());
	CU_ASSERT_FATAL(weft__topic_subscribe(SERVER, &requests));
	run_for(3000 * SIM_MS);
	publish(CLIENT, "request", 0);
	run_for(1000 * SIM_MS);
}

static void subscribe_slowly(void)
{
	replies = (struct topic_subscription){.pattern = "reply"};
	sim_pause(0, 100 * SIM_MS);
	CU_ASSERT_FATAL(weft__topic_subscribe(CLIENT, &replies));
	run_for(SIM_STEP_NS);
}

static void close_cluster(void)
{
	run_for(2 * TOPIC_LINGER_NS);
	CU_ASSERT(!SERVER->by_id.count && !SERVER->linger.bytes && !SERVER->has_undelivered);
	weft__topic_unsubscribe(SERVER, &requests);
	if (*replies.pattern)
		weft__topic_unsubscribe(CLIENT, &replies);
	sim_close();
}

static void an_older_subscription_gets_the_reply(void)
{
	open_cluster();
	subscribe_slowly();
	publish(SERVER, "reply", 0);
	close_cluster();
	CU_ASSERT(received == 1 && !missed);
}

static void a_reply_without_history_is_reported(void)
{
	open_cluster();
	subscribe_slowly();
	publish(SERVER, "reply", WEFT_TOPIC_HISTORY_NONE);
	close_cluster();
	CU_ASSERT(!received && missed == 1);
}

static void younger_subscriptions_get_nothing(void)
{
	struct topic_subscription local = {.pattern = "reply", .history = 1};

	open_cluster();
	publish(SERVER, "reply", 0);
	run_for(200 * SIM_MS);
	CU_ASSERT_EQUAL(SERVER->linger.count, 1);
	CU_ASSERT_FATAL(weft__topic_subscribe(SERVER, &local));
	subscribe_slowly();
	run_for(TOPIC_LINGER_NS);
	CU_ASSERT_PTR_NULL(weft__topic_take(SERVER, &local));
	weft__topic_unsubscribe(SERVER, &local);
	close_cluster();
	CU_ASSERT(!received && !missed);
}

static void a_delivered_reply_does_not_linger_nor_a_stream_that_is_no_reply(void)
{
	struct topic_stream *long_lived;

	open_cluster();
	publish(CLIENT, "unread", 0);
	CU_ASSERT_EQUAL(CLIENT->linger.count, 0);
	CU_ASSERT_FATAL(weft__topic_publisher_open(SERVER, "unread", &long_lived) == 0);
	CU_ASSERT(weft__topic_publish(SERVER, long_lived, "x", 1, NULL) == 0);
	subscribe_slowly();
	run_for(6000 * SIM_MS);
	weft__topic_publisher_close(SERVER, long_lived);
	publish(SERVER, "reply", 0);
	run_for(TOPIC_LINGER_NS / 2);
	CU_ASSERT(received == 1 && !SERVER->by_id.count);
	close_cluster();
}

static void a_late_offer_that_is_lost_does_not_fail_the_session(void)
{
	open_cluster();
	subscribe_slowly();
	publish(SERVER, "reply", 0);
	while (SERVER->linger.count)
		sim_step();
	CU_ASSERT_EQUAL(SERVER->by_id.count, 1);
	sim_kill(1);
	run_for(2 * TOPIC_GRACE_NS);
	sim_start(1);
	run_for(2 * TOPIC_GRACE_NS);
	close_cluster();
	CU_ASSERT(!received && missed);
}

static void the_oldest_streams_give_way_and_none_counts_as_a_publisher(void)
{
	open_cluster();
	SERVER->limits.streams = 2;
	subscribe_slowly();
	for (unsigned int i = 0; i < STREAMS_MAX; i++)
		publish(SERVER, "unread", 0);
	publish(SERVER, "reply", 0);
	CU_ASSERT_EQUAL(SERVER->linger.count, STREAMS_MAX);
	close_cluster();
	CU_ASSERT_EQUAL(received, 1);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(an_older_subscription_gets_the_reply),
		SUITE_CASE(a_reply_without_history_is_reported),
		SUITE_CASE(younger_subscriptions_get_nothing),
		SUITE_CASE(a_delivered_reply_does_not_linger_nor_a_stream_that_is_no_reply),
		SUITE_CASE(a_late_offer_that_is_lost_does_not_fail_the_session),
		SUITE_CASE(the_oldest_streams_give_way_and_none_counts_as_a_publisher),
	};

	return suite_main("lingering streams", cases, SUITE_COUNT(cases), argc, argv);
}
