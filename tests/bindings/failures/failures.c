/* SPDX-License-Identifier: Apache-2.0 */
/* The failures of test_failures.py, in C. */
#include <stdio.h>
#include <weft/assert.h>
#include <weft/replay.h>
#include <weft/weft.h>

static struct weft_worker *worker;
static struct weft_topics *topics;

static void show(int rc)
{
	printf("%s %s\n", weft_error_name(rc), weft_last_error());
}

static struct weft_publisher *publish(const char *topic)
{
	struct weft_publisher *publisher;

	WEFT_ASSERT(weft_publisher_open(topics, topic, NULL, &publisher) == 0);
	WEFT_ASSERT(weft_publisher_wait(publisher, 1, WEFT_NEVER) == 0);
	while (weft_publish(publisher, "x", 1) == -WEFT_EAGAIN)
		weft_worker_poll(worker);
	return publisher;
}

int main(void)
{
	struct weft_subscriber_opts deep = {.size = sizeof deep, .depth = 5000};
	struct weft_publisher_opts long_history = {.size = sizeof long_history, .history = 5000};
	struct weft_replay_opts resumed = {.size = sizeof resumed, .cursor = "?"};
	struct weft_subscriber *subscriber;
	struct weft_publisher *publisher;
	struct weft_node_opts opts;
	struct weft_replay *replay;
	struct weft_node *node;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	WEFT_ASSERT(weft_node_open(&opts, &node) == 0);
	worker = weft_node_worker(node, 0);
	WEFT_ASSERT(weft_topics_open(node, worker, NULL, &topics) == 0);
	show(weft_publisher_open(topics, "a b", NULL, &publisher));
	show(weft_publisher_open(topics, "t", &long_history, &publisher));
	show(weft_subscriber_open(topics, "t", &deep, &subscriber));
	show(weft_replay_open(topics, "t", &resumed, &replay));
	show(weft_publisher_flush(publish("stalled"), 10000000));
	show(weft_publisher_flush(publish("flush"), WEFT_NEVER));
	for (publisher = publish("close"); weft_publisher_subscribers(publisher);)
		weft_worker_turn(worker, weft_worker_now(worker) + 1000000);
	show(weft_publisher_close(&publisher));
	publisher = publish("stop");
	WEFT_ASSERT(weft_publisher_close(&publisher) == 0);
	publish("done");
	show(weft_topics_close(&topics));
	weft_node_close(&node);
	return 0;
}
