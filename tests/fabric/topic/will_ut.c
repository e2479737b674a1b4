/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Last wills, between sessions that one thread turns.
 */
#include "patience.h"
#include "suite.h"
#include "topic/session.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <unistd.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define UNTIL(condition) CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), condition))
#define TOPICS 65u /* one more than get a will of their own */

enum { PUBLISHING, RUNNING, STOPPED, SESSIONS };

static struct weft_node *nodes[SESSIONS];
static struct weft_topics *sessions[SESSIONS];
static bool is_stopped;

static void turn(void)
{
	for (unsigned int i = 0; i < SESSIONS; i++)
		if (nodes[i] && !(i == STOPPED && is_stopped))
			weft_worker_poll(weft_node_worker(nodes[i], 0));
}

static void open_sessions(void)
{
	struct weft_node_opts node_opts;
	struct weft_topics_opts opts;
	char cluster[32];

	(void)snprintf(cluster, sizeof cluster, "will-ut-%d", (int)getpid());
	weft_node_opts_init(&node_opts, sizeof node_opts);
	weft_topics_opts_init(&opts, sizeof opts);
	node_opts.worker_count = 0;
	node_opts.linger_ns = 1;
	opts.cluster = cluster;
	opts.linger_ns = 0;
	opts.discovery_timeout_ns = WEFT_NEVER;
	for (unsigned int i = 0; i < SESSIONS; i++) {
		OK(weft_node_open(&node_opts, &nodes[i]));
		OK(weft_topics_open(nodes[i], weft_node_worker(nodes[i], 0), &opts, &sessions[i]));
	}
}

static void close_session(unsigned int index)
{
	weft_topics_close(&sessions[index]);
	weft_node_close(&nodes[index]);
}

static bool takes_notice(struct weft_subscriber *subscriber)
{
	const struct weft_topic_message *message;

	while (weft_subscriber_next(subscriber, 0, &message) == 0)
		if (!message->publisher)
			return true;
	return false;
}

static void a_closing_session_revokes_its_wills_with_the_peers_that_have_answered(void)
{
	struct weft_publisher *publishers[TOPICS];
	struct weft_subscriber *subscribers[SESSIONS];
	char topic[32];

	open_sessions();
	for (unsigned int i = RUNNING; i < SESSIONS; i++)
		OK(weft_subscriber_open(sessions[i], "t.*", NULL, &subscribers[i]));
	OK(weft_publisher_open(sessions[PUBLISHING], "t.first", NULL, &publishers[0]));
	UNTIL(weft_publisher_subscribers(publishers[0]) == 2 && sessions[RUNNING]->endpoint.peers.count == 2);
	is_stopped = true;
	for (unsigned int i = 0; i < TOPICS; i++) {
		(void)snprintf(topic, sizeof topic, "t.%u", i);
		OK(weft_publisher_open(sessions[PUBLISHING], topic, NULL, &publishers[i]));
		OK(weft_publish(publishers[i], "x", 1));
	}
	for (unsigned int i = 0; i < TOPICS; i++)
		UNTIL(weft_publisher_subscribers(publishers[i]) == 1);
	close_session(PUBLISHING);
	UNTIL(sessions[RUNNING]->endpoint.peers.count == 1);
	CU_ASSERT_FALSE(takes_notice(subscribers[RUNNING]));
	is_stopped = false;
	UNTIL(takes_notice(subscribers[STOPPED]));
	close_session(RUNNING);
	close_session(STOPPED);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_closing_session_revokes_its_wills_with_the_peers_that_have_answered)};

	return suite_main("last wills", cases, SUITE_COUNT(cases), argc, argv);
}
