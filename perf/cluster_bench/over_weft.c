/* SPDX-License-Identifier: Apache-2.0 */
/* The workloads on weft, with default options. PEER is "registry", "direct" (by node name), or the id of a blob. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <weft/cache.h>
#include <weft/registry.h>
#include <weft/route.h>
#include <weft/weft.h>

#include "work.h"

static struct weft_node *node;
static struct weft_worker *worker;
static struct weft_channel *channel;
static struct weft_control *control;
static struct weft_route *route;
static struct weft_sender *sender;

static void check(int rc)
{
	if (rc < 0)
		work_fail(weft_last_error());
}

static bool must_retry(int rc)
{
	if (rc == -WEFT_EAGAIN)
		weft_worker_turn(worker, WEFT_NEVER);
	else
		check(rc);
	return rc == -WEFT_EAGAIN;
}

static void open_node(const char *name)
{
	struct weft_node_opts opts;

	weft_node_opts_init(&opts, sizeof opts);
	opts.name = name;
	opts.worker_count = 0;
	check(weft_node_open(&opts, &node));
	worker = weft_node_worker(node, 0);
}

static void open_channel(const char *node_name)
{
	struct weft_control_opts opts;

	open_node(node_name);
	check(weft_channel_open(node, WORK_NAME, NULL, &channel));
	if (strcmp(work.peer, "registry") != 0)
		return;
	weft_control_opts_init(&opts, sizeof opts);
	opts.node = node;
	check(weft_control_open(&opts, WEFT_NEVER, &control));
}

static void on_message(struct weft_rx *rx, void *user)
{
	(void)user;
	if (rx->is_request) {
		check(weft_reply(rx, rx->data, rx->len_bytes));
		return;
	}
	work_consume(rx->data, rx->len_bytes);
	work_done();
}

static void serve(void)
{
	open_channel(WORK_NAME);
	weft_channel_handle(channel, on_message, NULL);
	if (control)
		check(weft_registry_register(control, WORK_NAME, NULL, WEFT_NEVER, NULL));
	work_ready();
	check(weft_node_run(node));
}

static void connect_to_server(void)
{
	open_channel(NULL);
	if (control) {
		check(weft_route_open(control, channel, WORK_NAME, NULL, &route));
		check(weft_route_wait(route, WEFT_NEVER));
	} else {
		check(weft_sender_open(worker, channel, WORK_NAME, NULL, &sender));
		check(weft_sender_wait(sender, WEFT_NEVER));
	}
}

static int send_loan(struct weft_loan *loan)
{
	int rc = route ? weft_route_pick(route, &sender, NULL) : 0;

	return rc < 0 ? rc : weft_send_loan(sender, loan, NULL);
}

static void stream(void)
{
	struct weft_loan *loan;

	for (connect_to_server();;) {
		while (must_retry(weft_loan_get(worker, work.len_bytes, &loan)))
			continue;
		work_produce(weft_loan_data(loan));
		while (must_retry(send_loan(loan)))
			continue;
	}
}

static void on_reply(struct weft_rx *reply, int status, void *is_answered)
{
	if (status < 0)
		work_fail(weft_error_text(status));
	work_consume(reply->data, reply->len_bytes);
	*(bool *)is_answered = true;
}

static int send_request(bool *is_answered)
{
	if (route)
		return weft_route_request(route, work.buffer, work.len_bytes, WEFT_NEVER, on_reply, is_answered, NULL);
	return weft_request(sender, work.buffer, work.len_bytes, WEFT_NEVER, on_reply, is_answered, NULL);
}

static void request(void)
{
	for (connect_to_server();; work_done()) {
		bool is_answered = false;

		work_produce(work.buffer);
		while (must_retry(send_request(&is_answered)))
			continue;
		while (!is_answered)
			weft_worker_turn(worker, WEFT_NEVER);
	}
}

static struct weft_topics *open_topics(void)
{
	struct weft_topics *topics;

	open_node(NULL);
	check(weft_topics_open(node, worker, NULL, &topics));
	return topics;
}

static void on_publication(const struct weft_topic_message *message, void *user)
{
	(void)user;
	work_consume(message->data, message->len_bytes);
	work_done();
}

static void subscribe(void)
{
	struct weft_subscriber *subscriber;
	struct weft_subscriber_opts opts;

	weft_subscriber_opts_init(&opts, sizeof opts);
	opts.on_message = on_publication;
	check(weft_subscriber_open(open_topics(), WORK_NAME, &opts, &subscriber));
	work_ready();
	check(weft_node_run(node));
}

static void publish(void)
{
	struct weft_publisher *publisher;

	check(weft_publisher_open(open_topics(), WORK_NAME, NULL, &publisher));
	check(weft_publisher_wait(publisher, 1, WEFT_NEVER));
	for (;;) {
		work_produce(work.buffer);
		while (must_retry(weft_publish(publisher, work.buffer, work.len_bytes)))
			continue;
	}
}

static void put(struct weft_blob_id *id)
{
	struct weft_cache *cache;

	check(weft_cache_open(NULL, WEFT_NEVER, &cache));
	check(weft_cache_put(cache, work.buffer, work.len_bytes, NULL, WEFT_NEVER, id));
	weft_cache_close(&cache);
}

static void offer(void)
{
	char text[WEFT_BLOB_ID_TEXT_BYTES];
	struct weft_blob_id id;

	work_produce(work.buffer);
	put(&id);
	puts(weft_blob_id_format(&id, text));
}

/* Without an id it puts the blob itself each time: on one host, that is where the bytes are copied and hashed. */
static void fetch(void)
{
	const struct weft_blob *blob;
	struct weft_cache *cache;
	struct weft_blob_id id;
	const bool is_local = weft_blob_id_parse(work.peer, &id) < 0;

	if (is_local)
		work_produce(work.buffer);
	for (;; work_done()) {
		if (is_local)
			put(&id);
		check(weft_cache_open(NULL, WEFT_NEVER, &cache));
		check(weft_cache_get(cache, &id, NULL, WEFT_NEVER, &blob));
		require(blob->size_bytes == work.len_bytes, "the blob has the wrong size");
		weft_blob_release(blob);
		/* A connection keeps its mappings, and the next get would find the blob still here. */
		weft_cache_close(&cache);
		check(weft_cache_open(NULL, WEFT_NEVER, &cache));
		check(weft_cache_remove(cache, &id, WEFT_NEVER));
		weft_cache_close(&cache);
	}
}

int main(int argc, char **argv)
{
	work_init(argc, argv);
	if (work_is("stream-server") || work_is("request-server"))
		serve();
	else if (work_is("stream"))
		stream();
	else if (work_is("request"))
		request();
	else if (work_is("topic-server"))
		subscribe();
	else if (work_is("topic"))
		publish();
	else if (work_is("fetch-server"))
		offer();
	else if (work_is("fetch"))
		fetch();
	else
		work_fail("unknown role");
	return 0;
}
