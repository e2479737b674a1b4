/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Both ends of the service "who", for test_services.py.
 *
 *   service serve ANSWER STYLE [NODE [LISTEN]]   answers each request with "ANSWER got BYTES"
 *   service answer ANSWER polled NODE            the same without registering
 *   service call BYTES STYLE [NODE [LISTEN]]     calls in turn, and prints each outcome that differs from the one before
 *
 * STYLE says whose node it is: "polled" (the program's), "workers" (the program's, with two threads of its own and one that is
 * attached) or "control" (the connection's). NODE "-" is the default name.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/route.h>
#include <weft/weft.h>

#define PAUSE_NS 5000000
#define TIMEOUT_NS UINT64_C(60000000000)

static char message[1 << 20];

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

static void say(const char *text)
{
	static char last[1024];

	if (strcmp(last, text) == 0)
		return;
	snprintf(last, sizeof last, "%s", text);
	puts(last);
	fflush(stdout);
}

static void answer(struct weft_rx *rx, void *text)
{
	char reply[128];

	weft_reply(rx, reply, (size_t)snprintf(reply, sizeof reply, "%s got %zu", (char *)text, rx->len_bytes));
}

static int serve(struct weft_control *control, struct weft_channel *channel, char *text)
{
	struct weft_register_opts opts;

	weft_channel_handle(channel, answer, text);
	weft_register_opts_init(&opts, sizeof opts);
	opts.probe = "who"; /* whose verdict rewrites the record */
	if (weft_registry_register(control, "who", &opts, WEFT_NEVER, NULL) < 0)
		return weft_fail("register");
	say("registered");
	for (;;)
		weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	char text[128];

	--*(unsigned int *)user;
	if (status == 0)
		snprintf(text, sizeof text, "%.*s", (int)reply->len_bytes, (const char *)reply->data);
	say(status == 0 ? text : weft_error_name(status));
}

static int call(struct weft_control *control, struct weft_channel *channel, size_t len_bytes)
{
	struct weft_route_opts opts;
	struct weft_route *route;
	unsigned int outstanding = 0;

	weft_route_opts_init(&opts, sizeof opts);
	opts.policy = WEFT_PICK_ROUND_ROBIN;
	opts.filter.allow_stale = true;
	if (weft_route_open(control, channel, "who", &opts, &route) < 0)
		return weft_fail("route");
	for (;;) {
		uint64_t next_ns = now_ns() + PAUSE_NS;

		if (weft_route_request(route, message, len_bytes, now_ns() + TIMEOUT_NS, on_reply, &outstanding, NULL) <
		    0)
			say(weft_last_error());
		else
			outstanding++;
		/* Small requests overlap, so that one to an instance that has died holds up no other. */
		while (now_ns() < next_ns || (outstanding && len_bytes > 1))
			weft_worker_turn(weft_control_worker(control), now_ns() + PAUSE_NS);
	}
}

int main(int argc, char **argv)
{
	struct weft_control_opts opts;
	struct weft_channel *channel;
	struct weft_control *control;
	struct weft_node_opts node;

	if (argc < 4)
		return 2;
	weft_log_set_sink(weft_log_to_stderr, getenv("VERBOSE") ? WEFT_LOG_INFO : WEFT_LOG_WARN, NULL);
	weft_control_opts_init(&opts, sizeof opts);
	weft_node_opts_init(&node, sizeof node);
	node.worker_count = strcmp(argv[3], "workers") == 0 ? 2 : 0;
	node.name = argc > 4 && strcmp(argv[4], "-") != 0 ? argv[4] : NULL;
	node.listen = argc > 5 ? argv[5] : NULL;
	if (strcmp(argv[3], "control") != 0 && weft_node_open(&node, &opts.node) < 0)
		return weft_fail("node");
	if (strcmp(argv[1], "answer") == 0) {
		if (weft_channel_open(opts.node, "who", NULL, &channel) < 0)
			return weft_fail("channel");
		weft_channel_handle(channel, answer, argv[2]);
		return weft_node_run(opts.node);
	}
	if (node.worker_count && weft_attach(opts.node, "main", &opts.worker) < 0)
		return weft_fail("attach");
	if (weft_control_open(&opts, WEFT_NEVER, &control) < 0 ||
	    weft_channel_open(weft_control_node(control), "who", NULL, &channel) < 0)
		return weft_fail("control");
	if (strcmp(argv[1], "serve") == 0)
		return serve(control, channel, argv[2]);
	return call(control, channel, strtoul(argv[2], NULL, 10));
}
