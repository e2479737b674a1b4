/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Usage: requests server | client. The client makes requests that are answered, expire and are canceled, and exits with 0 if each
 * ends as it should. It uses only the interface of the first release.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/weft.h>

#define MS UINT64_C(1000000)
#define PENDING 1

static char data[500000];
static struct weft_worker *worker;
static struct weft_sender *sender;
static size_t expected_bytes;

static void require(bool holds, const char *what)
{
	if (holds)
		return;
	fprintf(stderr, "%s failed: %s\n", what, weft_last_error());
	exit(1);
}

static uint64_t after(uint64_t ms)
{
	return weft_clock_now(weft_clock_real()) + ms * MS;
}

/* An empty request gets no answer. */
static void echo(struct weft_rx *rx, void *user)
{
	struct weft_call *call;

	(void)user;
	if (rx->has_header)
		weft_reply_error(rx, -WEFT_EPROTO);
	else if (rx->len_bytes)
		require(weft_reply(rx, rx->data, rx->len_bytes) == 0, "a reply");
	else
		require(weft_rx_defer(rx, &call) == 0, "deferring");
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	require(!reply || (reply->len_bytes == expected_bytes && memcmp(reply->data, data, expected_bytes) == 0),
		"the comparison");
	*(int *)user = status;
}

static int ask(size_t len_bytes, uint64_t timeout_ms, bool cancels)
{
	int status = PENDING, rc;
	struct weft_op *op;

	expected_bytes = len_bytes;
	while ((rc = weft_request(sender, data, len_bytes, after(timeout_ms), on_reply, &status, &op)) == -WEFT_EAGAIN)
		weft_worker_turn(worker, after(1));
	require(rc == 0, "a request");
	if (cancels)
		weft_op_cancel(op);
	while (status == PENDING)
		weft_worker_turn(worker, after(1));
	return status;
}

int main(int argc, char **argv)
{
	struct weft_sender_opts sender_opts;
	struct weft_channel *channel;
	struct weft_node_opts opts;
	struct weft_node *node;

	require(argc == 2, "reading the arguments");
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = argv[1];
	opts.worker_count = 0;
	require(weft_node_open(&opts, &node) == 0 && weft_channel_open(node, "echo", NULL, &channel) == 0, "opening");
	worker = weft_node_worker(node, 0);
	if (strcmp(argv[1], "server") == 0) {
		weft_channel_handle(channel, echo, NULL);
		return weft_node_run(node) < 0;
	}
	for (size_t i = 0; i < sizeof data; i++)
		data[i] = (char)(i % 127);
	weft_sender_opts_init(&sender_opts, sizeof sender_opts);
	sender_opts.wait_for_peer = true;
	require(weft_sender_open(worker, channel, "server", &sender_opts, &sender) == 0, "opening the sender");
	for (size_t len_bytes = 5; len_bytes <= sizeof data; len_bytes *= 10) {
		require(ask(len_bytes, 60000, false) == 0, "a request with a deadline");
		require(ask(0, 5, false) == -WEFT_ETIMEDOUT, "the timeout");
		require(ask(0, 60000, true) == -WEFT_ECANCELED, "the cancellation");
	}
	require(ask(1, 60000, false) == 0, "the last request");
	weft_node_close(&node);
	return 0;
}
