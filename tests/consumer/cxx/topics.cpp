/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/topic.h: a session that publishes to itself, and a bridge.
 */
#include "every_function.h"

#include <string>
#include <unistd.h>
#include <weft/mesh.h>
#include <weft/topic.h>

static void call_bridge(const struct weft_topics_opts *opts)
{
	struct weft_topic_bridge *bridge;
	struct weft_node_opts node_opts;
	struct weft_node *node;
	struct weft_mesh *mesh;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	REQUIRE(weft_node_open(&node_opts, &node) == 0);
	REQUIRE(weft_mesh_open(node, weft_node_worker(node, 0), nullptr, &mesh) == 0);
	REQUIRE(weft_topic_bridge_open(node, weft_node_worker(node, 0), mesh, opts, &bridge) == 0);
	weft_topic_bridge_authorize(bridge, nullptr, nullptr);
	REQUIRE(weft_topic_bridge_set_recordings(bridge, nullptr, 0) == 0);
	int rc = weft_topic_bridge_catch_up(bridge);
	REQUIRE(rc == 0 || rc == -WEFT_EAGAIN);
	weft_topic_bridge_set_ready(bridge, rc == 0);
	REQUIRE(weft_topic_bridge_hand_over(bridge) == 0);
	weft_topic_bridge_close(&bridge);
	weft_mesh_close(&mesh);
	weft_node_close(&node);
}

void call_topics()
{
	std::string cluster = "cxx-" + std::to_string(getpid());
	struct weft_subscriber_opts subscriber_opts;
	struct weft_publisher_opts publisher_opts;
	const struct weft_topic_message *message;
	struct weft_subscriber *subscriber;
	struct weft_publisher *publisher;
	struct weft_topics_opts opts;
	struct weft_topics *topics;
	struct weft_loan *loan;
	unsigned int index;

	weft_topics_opts_init(&opts, sizeof opts);
	weft_publisher_opts_init(&publisher_opts, sizeof publisher_opts);
	weft_subscriber_opts_init(&subscriber_opts, sizeof subscriber_opts);
	opts.cluster = cluster.c_str();
	publisher_opts.history = WEFT_TOPIC_HISTORY_NONE;
	subscriber_opts.history = WEFT_TOPIC_HISTORY_MAX;
	REQUIRE(weft_topics_open(nullptr, nullptr, &opts, &topics) == 0);
	REQUIRE(weft_subscriber_open(topics, "a.*", &subscriber_opts, &subscriber) == 0);
	REQUIRE(weft_subscriber_sync(subscriber, WEFT_NEVER) == 0);
	REQUIRE(weft_publisher_open(topics, "a.b", &publisher_opts, &publisher) == 0);
	REQUIRE(weft_publisher_wait(publisher, 1, WEFT_NEVER) == 0 && weft_publisher_subscribers(publisher) == 1);
	REQUIRE(weft_publish(publisher, "hi", 2) == 0);
	REQUIRE(weft_publisher_loan(publisher, 10000, &loan) == 0 && weft_publish_loan(publisher, loan) == 0);
	REQUIRE(weft_publisher_flush(publisher, WEFT_NEVER) == 0);
	REQUIRE(weft_subscriber_next(subscriber, WEFT_NEVER, &message) == 0 && message->len_bytes == 2);
	REQUIRE(weft_subscriber_keep(subscriber, &loan) == -WEFT_ENOTSUP);
	REQUIRE(message->publisher == weft_publisher_id(publisher) && message->missed != WEFT_TOPIC_MISSED_UNKNOWN);
	REQUIRE(std::string(message->topic).size() <= WEFT_TOPIC_NAME_MAX);
	REQUIRE(weft_publisher_wait_until(publisher, 1, WEFT_NEVER) == 0);
	REQUIRE(weft_publish_until(publisher, "", 0, WEFT_NEVER) == 0);
	REQUIRE(weft_publish_to(publisher, "unread", "", 0, WEFT_NEVER) == 0);
	REQUIRE(weft_publisher_flush_until(publisher, WEFT_NEVER) == 0);
	REQUIRE(weft_subscriber_next_until(subscriber, WEFT_NEVER, &message) == 0 && message->len_bytes == 10000);
	REQUIRE(weft_subscriber_next_any(&subscriber, 1, WEFT_NEVER, &index, &message) == 0 && index == 0);
	REQUIRE(weft_publisher_close(&publisher) == 0);
	weft_subscriber_close(&subscriber);
	REQUIRE(weft_topics_drain(topics, WEFT_NEVER) == 0 && weft_topics_pending(topics) == 0);
	REQUIRE(weft_topics_close(&topics) == 0);
	call_bridge(&opts);
}
