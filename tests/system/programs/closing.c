/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Programs that close right after their last message. Networks and the linger time come from the environment.
 *
 *   closing receive COUNT         prints "got BYTES" for COUNT messages, and answers requests with as many bytes as they say
 *   closing leave COUNT           the same, but closes the node without closing the channel first
 *   closing HOW COUNT BYTES       sends COUNT messages and closes; HOW is copy, loan, iovec, detach, thread, flush or ask.
 *                                 It prints "ready" first, and waits for the end of its input.
 */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/weft.h>

#define MAX_BYTES ((size_t)16 << 20)

static struct weft_node *node;
static struct weft_channel *channel;
static struct weft_worker *worker;
static struct weft_sender *sender;
static const char *how;
static size_t len_bytes;
static _Atomic long left;
static char data[MAX_BYTES];

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(how));
}

static void on_message(struct weft_rx *rx, void *user)
{
	size_t wanted;

	(void)user;
	if (rx->is_request) {
		memcpy(&wanted, rx->data, sizeof wanted);
		check(weft_reply(rx, data, wanted));
	} else {
		printf("got %zu%s\n", rx->len_bytes, memcmp(rx->data, data, rx->len_bytes) != 0 ? " damaged" : "");
	}
	left--;
}

static void on_done(struct weft_op *op, int status, void *user)
{
	(void)op, (void)user;
	printf("done %s\n", status < 0 ? weft_error_name(status) : "ok");
}

static void on_reply(struct weft_rx *reply, int status, void *answered)
{
	check(status < 0 ? weft_set_error(status, "no reply: %s", weft_error_name(status)) : 0);
	printf("got %zu\n", reply->len_bytes);
	*(bool *)answered = true;
}

static int send_loan(void)
{
	struct weft_loan *loan;
	int rc = weft_loan_get(worker, len_bytes, &loan);

	if (rc < 0)
		return rc;
	memcpy(weft_loan_data(loan), data, len_bytes);
	rc = weft_send_loan(sender, loan, NULL);
	if (rc == -WEFT_EAGAIN)
		weft_loan_release(loan);
	return rc;
}

static int ask(void)
{
	bool answered = false;
	int rc = weft_request(sender, &len_bytes, sizeof len_bytes, WEFT_NEVER, on_reply, &answered, NULL);

	while (rc == 0 && !answered)
		weft_worker_turn(worker, WEFT_NEVER);
	return rc;
}

static int send_one(void)
{
	struct weft_send_opts opts = {.size = sizeof opts, .completion = WEFT_SENT, .done = on_done};

	if (strcmp(how, "loan") == 0)
		return send_loan();
	if (strcmp(how, "iovec") == 0)
		return weft_sendv(sender, &(struct iovec){data, len_bytes}, 1, &opts);
	return strcmp(how, "ask") == 0 ? ask() : weft_send_more(sender, data, len_bytes);
}

static void send_some(struct weft_sender *ready, enum weft_sender_event event, int cause, void *user)
{
	(void)ready, (void)event, (void)cause, (void)user;
	while (left && send_one() == 0)
		left--;
}

static void open_sender(struct weft_worker *own, const struct weft_message *message)
{
	struct weft_sender_opts opts = {.size = sizeof opts, .on_event = message ? send_some : NULL};

	check(weft_sender_open(own, channel, "receiver", &opts, &sender));
}

static void send_from_own_thread(void)
{
	check(weft_worker_post(worker, &(struct weft_message){.run = open_sender}));
	while (left)
		usleep(100);
}

static void send_from_this_thread(void)
{
	int rc;

	if (strcmp(how, "detach") == 0)
		check(weft_attach(node, "attached", &worker));
	open_sender(worker, NULL);
	check(weft_sender_wait(sender, WEFT_NEVER));
	puts("ready");
	while (getchar() != EOF)
		;
	for (; left; left--) {
		while ((rc = send_one()) == -WEFT_EAGAIN)
			weft_worker_turn(worker, weft_clock_now(weft_clock_real()) + 1000000);
		check(rc);
	}
	if (strcmp(how, "flush") == 0) {
		weft_sender_flush(sender); /* so that the driver has posted it */
		check(weft_flush(worker, WEFT_NEVER, NULL, 0));
	}
	if (strcmp(how, "loan") == 0)
		weft_sender_close(&sender);
	if (strcmp(how, "detach") == 0)
		weft_detach(node, &worker);
}

static void receive(void)
{
	struct weft_loan *loan;

	while (weft_loan_get(worker, MAX_BYTES, &loan) == -WEFT_EAGAIN) /* so that a reply finds memory */
		weft_worker_turn(worker, weft_clock_now(weft_clock_real()) + 1000000);
	weft_loan_release(loan);
	weft_channel_handle(channel, on_message, NULL);
	puts("ready");
	while (left)
		weft_worker_turn(worker, WEFT_NEVER);
	if (strcmp(how, "leave") != 0)
		weft_channel_close(&channel);
}

int main(int argc, char **argv)
{
	struct weft_channel_opts channel_opts;
	struct weft_node_opts opts;

	how = argv[1];
	left = strtol(argv[2], NULL, 10);
	len_bytes = argc > 3 ? strtoul(argv[3], NULL, 10) : 0;
	for (size_t i = 0; i < MAX_BYTES; i++)
		data[i] = (char)(i % 251);
	setvbuf(stdout, NULL, _IOLBF, 0);
	weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_WARN, NULL);
	weft_node_opts_init(&opts, sizeof opts);
	opts.name = argc > 3 ? NULL : "receiver";
	opts.worker_count = strcmp(how, "thread") == 0 ? 2 : 0;
	weft_channel_opts_init(&channel_opts, sizeof channel_opts);
	channel_opts.max_message_bytes = MAX_BYTES;
	check(weft_node_open(&opts, &node));
	check(weft_channel_open(node, "test", &channel_opts, &channel));
	worker = weft_node_worker(node, 0);
	if (argc <= 3)
		receive();
	else if (opts.worker_count)
		send_from_own_thread();
	else
		send_from_this_thread();
	weft_node_close(&node);
	return 0;
}
