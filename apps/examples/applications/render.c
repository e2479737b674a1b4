/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A service with several workers, whose replies have 64 B to 8 MiB.
 *
 *   render serve WORKERS                 one instance; it drains at SIGTERM
 *   render call PAUSE_MS TIMEOUT_MS      an interactive client, with one request at a time
 *   render batch COUNT                   a batch client, which keeps so many slow requests in flight
 */
#include "application.h"

#include <weft/route.h>

#define SERVICE "render"
#define REPLY_MAX_BYTES (8u << 20)
#define BATCH_WORK_US 20000

struct render_request {
	uint64_t key;
	uint32_t reply_bytes, work_us;
};

struct render_call {
	struct render_request request;
	int64_t began_us;
};

static struct weft_node *node;
static struct weft_channel *channel;
static struct weft_control *control;
static unsigned int in_flight;

/* It runs on all workers at once. */
static void answer(struct weft_rx *rx, void *unused)
{
	struct render_request request = {0}; /* the health probe is empty */
	void *reply;

	(void)unused;
	if (rx->len_bytes == sizeof request)
		memcpy(&request, rx->data, sizeof request);
	if (request.reply_bytes > REPLY_MAX_BYTES || request.work_us > BATCH_WORK_US) {
		weft_reply_error(rx, -WEFT_EINVAL);
		return;
	}
	reply = malloc(request.reply_bytes + 1);
	if (!reply) {
		weft_reply_error(rx, -WEFT_ENOMEM);
		return;
	}
	if (request.work_us)
		usleep(request.work_us); /* as if it waited for an accelerator */
	fill(reply, request.reply_bytes, request.key);
	weft_reply(rx, reply, request.reply_bytes);
	free(reply);
}

/* The main thread polls the control connection. */
static void connect_node(unsigned int worker_count)
{
	struct weft_node_opts node_opts;
	struct weft_control_opts opts;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = worker_count;
	must(weft_node_open(&node_opts, &node));
	must(weft_channel_open(node, SERVICE, NULL, &channel));
	weft_control_opts_init(&opts, sizeof opts);
	opts.node = node;
	if (worker_count)
		must(weft_attach(node, "main", &opts.worker));
	must(weft_control_open(&opts, weft_deadline_ms(60000), &control));
}

static void poll_for(unsigned int span_ms)
{
	uint64_t end_ns = weft_deadline_ms(span_ms);

	do
		weft_worker_turn(weft_control_worker(control), end_ns);
	while (weft_deadline_ms(0) < end_ns);
}

static void serve(unsigned int worker_count)
{
	struct weft_register_opts opts;

	connect_node(worker_count);
	weft_channel_handle(channel, answer, NULL);
	weft_register_opts_init(&opts, sizeof opts);
	opts.probe = SERVICE;
	must(weft_registry_register(control, SERVICE, &opts, weft_deadline_ms(60000), NULL));
	puts("ready");
	while (!is_stopping)
		poll_for(100);
	must(weft_registry_shutdown(control, SERVICE, channel, weft_deadline_ms(50000)));
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	struct render_call *call = user;

	if (status == 0 && reply->len_bytes == call->request.reply_bytes &&
	    is_intact(reply->data, reply->len_bytes, call->request.key))
		report_ok(call->began_us);
	else if (status != -WEFT_ECLOSED || !is_stopping)
		report_failure(status ? weft_error_text(status) : "the reply is wrong");
	free(call);
	in_flight--;
}

static int start_call(struct weft_route *route, struct render_request request, uint64_t deadline_ns)
{
	struct render_call *call = malloc(sizeof *call);
	int rc;

	if (!call)
		err(1, "malloc");
	*call = (struct render_call){request, now_us()};
	rc = weft_route_wait(route, deadline_ns);
	if (rc == 0)
		rc = weft_route_request(route, &request, sizeof request, deadline_ns, on_reply, call, NULL);
	if (rc != 0) {
		report_failure(weft_last_error());
		free(call);
		return rc;
	}
	in_flight++;
	return 0;
}

static struct weft_route *open_route(void)
{
	struct weft_route *route;

	connect_node(0);
	must(weft_route_open(control, channel, SERVICE, NULL, &route));
	must(weft_route_wait(route, weft_deadline_ms(60000)));
	return route;
}

static void call(unsigned int pause_ms, unsigned int timeout_ms)
{
	static const uint32_t sizes[] = {64, 1 << 10, 64, 16 << 10, 64, 256 << 10, 64, 4 << 10, 64, REPLY_MAX_BYTES};
	struct weft_route *route = open_route();

	for (uint64_t key = 0; !is_stopping; key++) {
		struct render_request request = {key, sizes[key % (sizeof sizes / sizeof *sizes)], 0};

		start_call(route, request, weft_deadline_ms(timeout_ms));
		while (in_flight)
			weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
		poll_for(pause_ms);
	}
	weft_route_close(&route);
}

static void batch(unsigned int count)
{
	struct weft_route *route = open_route();

	for (uint64_t key = 0; !is_stopping; poll_for(50))
		while (in_flight < count && !is_stopping &&
		       start_call(route, (struct render_request){key, 64, BATCH_WORK_US}, weft_deadline_ms(60000)) == 0)
			key++;
	weft_route_close(&route);
}

int main(int argc, char **argv)
{
	application_start();
	if (is_command(argc, argv, "serve", 1))
		serve(parse_number(argv[2]));
	else if (is_command(argc, argv, "call", 2))
		call(parse_number(argv[2]), parse_number(argv[3]));
	else if (is_command(argc, argv, "batch", 1))
		batch(parse_number(argv[2]));
	else
		errx(2, "usage: render serve WORKERS | call PAUSE_MS TIMEOUT_MS | batch COUNT");
	weft_control_close(&control);
	weft_node_close(&node);
	return exit_status;
}
