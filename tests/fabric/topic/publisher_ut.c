/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One publisher on many topics, and manual acknowledgement, between two sessions that one thread turns.
 */
#include "patience.h"
#include "suite.h"

#include <CUnit/CUnit.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/topic.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define UNTIL(condition) CU_ASSERT_FATAL(PATIENCE_UNTIL(turn(), condition))
#define TOPICS 20u

static struct weft_node *nodes[2];
static struct weft_topics *sessions[2];
static struct weft_publisher *publisher, *writable;
static struct weft_subscriber *subscriber;

static void turn(void)
{
	for (unsigned int i = 0; i < 2; i++)
		weft_worker_poll(weft_node_worker(nodes[i], 0));
}

static void note_writable(struct weft_publisher *which, void *user)
{
	(void)user;
	writable = which;
}

static void open_sessions(void)
{
	const struct weft_publisher_opts publisher_opts = {.size = sizeof publisher_opts, .on_writable = note_writable};
	struct weft_node_opts node_opts;
	struct weft_topics_opts opts;
	char cluster[32];

	snprintf(cluster, sizeof cluster, "publisher-ut-%d", (int)getpid());
	weft_node_opts_init(&node_opts, sizeof node_opts);
	weft_topics_opts_init(&opts, sizeof opts);
	node_opts.worker_count = 0;
	opts.cluster = cluster;
	opts.linger_ns = 0;
	opts.discovery_timeout_ns = WEFT_NEVER;
	for (unsigned int i = 0; i < 2; i++) {
		OK(weft_node_open(&node_opts, &nodes[i]));
		OK(weft_topics_open(nodes[i], weft_node_worker(nodes[i], 0), &opts, &sessions[i]));
	}
	OK(weft_subscriber_open(sessions[1], "t.*", NULL, &subscriber));
	OK(weft_publisher_open(sessions[0], "t.0", &publisher_opts, &publisher));
	UNTIL(weft_publisher_subscribers(publisher) == 1);
}

static void close_sessions(void)
{
	for (unsigned int i = 0; i < 2; i++) {
		weft_topics_close(&sessions[i]);
		weft_node_close(&nodes[i]);
	}
}

static void each_topic_keeps_its_order_and_closing_covers_all(void)
{
	const struct weft_topic_message *message;
	uint64_t received[TOPICS] = {0};
	unsigned int index;
	char topic[16];

	open_sessions();
	for (unsigned int i = 0; i < 3 * TOPICS; i++) {
		index = i % TOPICS;
		snprintf(topic, sizeof topic, "t.%u", index);
		OK(weft_publish_to(publisher, topic, &index, sizeof index, 0));
	}
	CU_ASSERT_EQUAL(weft_publish_to(publisher, "t.*", "", 0, 0), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_publish_to(publisher, NULL, "", 0, 0), -WEFT_EINVAL);
	OK(weft_publisher_close(&publisher));
	for (unsigned int i = 0; i < 3 * TOPICS; i++) {
		UNTIL(weft_subscriber_next(subscriber, 0, &message) == 0);
		CU_ASSERT_EQUAL_FATAL(message->len_bytes, sizeof index);
		memcpy(&index, message->data, sizeof index);
		snprintf(topic, sizeof topic, "t.%u", index);
		CU_ASSERT(strcmp(message->topic, topic) == 0 && message->sequence == ++received[index % TOPICS]);
	}
	UNTIL(weft_topics_drain(sessions[0], 0) == 0);
	close_sessions();
}

static void a_full_topic_holds_up_flushing_but_no_other_topic(void)
{
	const struct weft_topic_message *message;

	open_sessions();
	for (unsigned int i = 0; i < WEFT_TOPIC_HISTORY_MAX; i++)
		OK(weft_publish_to(publisher, "t.full", "x", 1, 0));
	CU_ASSERT_EQUAL(weft_publish_to(publisher, "t.full", "x", 1, 0), -WEFT_EAGAIN);
	OK(weft_publish_to(publisher, "unread", "x", 1, 0));
	CU_ASSERT_EQUAL(weft_publisher_flush(publisher, 0), -WEFT_ETIMEDOUT);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "t.full"));
	for (unsigned int i = 0; i < WEFT_TOPIC_HISTORY_MAX; i++)
		UNTIL(weft_subscriber_next(subscriber, 0, &message) == 0);
	UNTIL(weft_publisher_flush(publisher, 0) == 0 && writable == publisher);
	close_sessions();
}

static void manual_acknowledgement_is_not_needed_for_history_that_is_gone(void)
{
	const struct weft_publisher_opts forgetful = {.size = sizeof forgetful, .history = WEFT_TOPIC_HISTORY_NONE};
	const struct weft_topic_message *message;
	uint64_t end_ns = patience_end_ns();
	struct weft_subscriber_opts opts;

	open_sessions();
	OK(weft_publisher_close(&publisher));
	OK(weft_publisher_open(sessions[0], "late", &forgetful, &publisher));
	OK(weft_publish(publisher, "x", 1));
	UNTIL(weft_publisher_flush(publisher, 0) == 0);
	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.history = 1;
	opts.manual_ack = true;
	OK(weft_subscriber_open(sessions[1], "late", &opts, &subscriber));
	UNTIL(weft_publisher_subscribers(publisher) == 1);
	OK(weft_publisher_close(&publisher));
	while (weft_topics_drain(sessions[0], 0) < 0) {
		CU_ASSERT_FATAL(weft_clock_now(weft_clock_real()) < end_ns);
		turn();
		if (weft_subscriber_next(subscriber, 0, &message) == 0) /* a report, if it seems to have come first */
			weft_subscriber_ack(subscriber);
	}
	close_sessions();
}

/* A reply is published from a callback, so no turn lies between the request and the reply's close. */
static void reply(const struct weft_topic_message *request, void *user)
{
	struct weft_publisher *replying;

	(void)user;
	OK(weft_publisher_open(sessions[1], request->data, NULL, &replying));
	OK(weft_publish(replying, "reply", 5));
	OK(weft_publisher_close(&replying));
}

static void a_request_does_not_overtake_the_subscription_for_its_reply(void)
{
	const struct weft_topic_message *message;
	struct weft_subscriber *unrelated, *inbox;
	struct weft_subscriber_opts opts;
	char topic[32];

	open_sessions();
	weft_subscriber_close(&subscriber);
	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.on_message = reply;
	OK(weft_subscriber_open(sessions[1], "request", &opts, &subscriber));
	OK(weft_publisher_open(sessions[0], "request", NULL, &publisher));
	UNTIL(weft_publisher_subscribers(publisher) == 1);
	for (unsigned int i = 0; i < TOPICS; i++) {
		(void)snprintf(topic, sizeof topic, "unrelated.%u", i);
		OK(weft_subscriber_open(sessions[0], topic, NULL, &unrelated));
		(void)snprintf(topic, sizeof topic, "inbox.%u", i);
		OK(weft_subscriber_open(sessions[0], topic, NULL, &inbox));
		OK(weft_publish(publisher, topic, strlen(topic) + 1));
		weft_worker_poll(weft_node_worker(nodes[1], 0));
		UNTIL(weft_subscriber_next(inbox, 0, &message) == 0);
		CU_ASSERT(!message->missed && message->sequence == 1);
	}
	close_sessions();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(each_topic_keeps_its_order_and_closing_covers_all),
		SUITE_CASE(a_full_topic_holds_up_flushing_but_no_other_topic),
		SUITE_CASE(manual_acknowledgement_is_not_needed_for_history_that_is_gone),
		SUITE_CASE(a_request_does_not_overtake_the_subscription_for_its_reply),
	};

	return suite_main("topic publishers", cases, SUITE_COUNT(cases), argc, argv);
}
