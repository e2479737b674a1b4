/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A session that opens on the node of a closed one, before its peers have noticed.
 */
#include "patience.h"
#include "suite.h"
#include "topic/session.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <unistd.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define UNTIL(condition) CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), condition))

static struct weft_node *nodes[2];
static struct weft_topics_opts opts;

static void turn(void)
{
	weft_worker_poll(weft_node_worker(nodes[0], 0));
	weft_worker_poll(weft_node_worker(nodes[1], 0));
}

static struct weft_topics *open_session(struct weft_node **node)
{
	struct weft_topics *topics = NULL;
	struct weft_node_opts node_opts;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	if (!*node)
		OK(weft_node_open(&node_opts, node));
	OK(weft_topics_open(*node, weft_node_worker(*node, 0), &opts, &topics));
	return topics;
}

static void frames_for_the_previous_session_cause_no_report(void)
{
	struct weft_topics *sending = open_session(&nodes[0]), *receiving = open_session(&nodes[1]);
	uint64_t previous = receiving->endpoint.core.session_id;
	struct weft_publisher *marker, *publisher;
	const struct weft_topic_message *message;
	struct weft_subscriber *subscriber;
	struct topic_reader *reader;

	OK(weft_topics_close(&receiving));
	receiving = open_session(&nodes[1]);
	OK(weft_subscriber_open(receiving, "*", NULL, &subscriber));
	OK(weft_publisher_open(sending, "marker", NULL, &marker));
	UNTIL(weft_publisher_subscribers(marker) == 1);
	reader = TOPIC_READER(marker->stream->readers.next);
	CU_ASSERT_EQUAL(reader->peer->status.digest, receiving->endpoint.core.session_id);

	/* A peer that still takes it for the previous session offers a stream, and then closes it. */
	reader->peer->status.digest = previous;
	OK(weft_publisher_open(sending, "stale", NULL, &publisher));
	reader = TOPIC_READER(publisher->stream->readers.next);
	UNTIL(reader->offered_ns);
	UNTIL(weft__topic_send_close(&sending->endpoint.core, topic_route_to(reader), publisher->stream->id));
	OK(weft_publish(marker, "x", 1));
	UNTIL(weft_subscriber_next(subscriber, 0, &message) == 0);
	CU_ASSERT(!message->missed && message->publisher == weft_publisher_id(marker));
	CU_ASSERT_EQUAL(weft_subscriber_next(subscriber, 0, &message), -WEFT_ETIMEDOUT);

	reader->peer->status.digest = receiving->endpoint.core.session_id;
	OK(weft_publish(publisher, "y", 1));
	UNTIL(weft_subscriber_next(subscriber, 0, &message) == 0);
	CU_ASSERT(!message->missed && message->publisher == weft_publisher_id(publisher));
	weft_topics_close(&sending);
	weft_topics_close(&receiving);
	weft_node_close(&nodes[0]);
	weft_node_close(&nodes[1]);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {SUITE_CASE(frames_for_the_previous_session_cause_no_report)};
	static char cluster[32];

	(void)snprintf(cluster, sizeof cluster, "reopen-ut-%d", (int)getpid());
	weft_topics_opts_init(&opts, sizeof opts);
	opts.cluster = cluster;
	opts.linger_ns = 0; /* one thread turns both nodes, so nobody could answer */
	return suite_main("reopened topic sessions", cases, SUITE_COUNT(cases), argc, argv);
}
