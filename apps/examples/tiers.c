/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Traces and errors across services. `tiers serve NAME NEXT` passes each order on to the service NEXT, and `tiers serve NAME`
 * has only apples in stock. `tiers order NAME ITEM [TRACEPARENT]` orders one, and prints the id of its trace. Run them with
 * WEFT_TRACE_SAMPLE=1, and see `weft trace` and `weft errors`.
 */
#include <stdio.h>
#include <string.h>
#include <weft/route.h>
#include <weft/trace_export.h>
#include <weft/weft.h>

#define CHANNEL "who" /* so that it also works with service.c and caller.c */
#define TIMEOUT_NS UINT64_C(30000000000)

static struct weft_route *next;

static uint64_t deadline_ns(void)
{
	return weft_clock_now(weft_clock_real()) + TIMEOUT_NS;
}

static void look_up(struct weft_rx *rx, void *user)
{
	char item[64];
	const struct weft_error_info error = {
		.size = sizeof error,
		.code = -WEFT_ENOENT,
		.severity = WEFT_SEVERITY_WARNING,
		.retry = WEFT_RETRY_ELSEWHERE,
		.message = "out of stock",
		.context = (const char *[]){"item", item, NULL},
	};

	(void)user;
	snprintf(item, sizeof item, "%.*s", (int)rx->len_bytes, (const char *)rx->data);
	if (strcmp(item, "apple") == 0) {
		weft_reply(rx, "in stock", 8);
		return;
	}
	weft_error_report(&error);
	weft_reply_error_info(rx, &error);
}

static void pass_back(struct weft_rx *reply, int status, void *call)
{
	const struct weft_error_info error = {
		.size = sizeof error,
		.code = status,
		.message = "cannot take the order",
		.cause = weft_request_error(),
	};

	if (status == 0) {
		weft_call_reply(call, 0, reply->data, reply->len_bytes);
		return;
	}
	weft_error_report(&error);
	weft_call_reply_error_info(call, &error);
}

static void pass_on(struct weft_rx *rx, void *user)
{
	struct weft_call *call;
	int rc = weft_rx_defer(rx, &call);

	(void)user;
	if (rc < 0)
		weft_reply_error(rx, rc);
	else if ((rc = weft_route_request(next, rx->data, rx->len_bytes, deadline_ns(), pass_back, call, NULL)) < 0)
		pass_back(NULL, rc, call);
}

static void print_reply(struct weft_rx *reply, int status, void *result)
{
	if (status == 0)
		printf("%.*s\n", (int)reply->len_bytes, (const char *)reply->data);
	else
		printf("failed: %s\n", weft_error_text(status));
	for (const struct weft_error_info *error = weft_request_error(); error; error = error->cause)
		printf("%s: %s (retry %s)\n", error->service, error->message, weft_retry_name(error->retry));
	*(int *)result = status;
}

static int order(struct weft_worker *worker, const char *item, const char *traceparent)
{
	char text[WEFT_TRACEPARENT_BYTES];
	struct weft_trace_context parent;
	struct weft_span span;
	int rc, status = 1;

	if (traceparent) {
		if (weft_traceparent_parse(traceparent, &parent) < 0)
			return weft_fail("tiers");
		weft_trace_set_current(&parent);
	}
	weft_span_start(&span, "order");
	weft_span_attribute(&span, "item", item);
	rc = weft_route_request(next, item, strlen(item), deadline_ns(), print_reply, &status, NULL);
	while (rc == 0 && status > 0)
		weft_worker_turn(worker, WEFT_NEVER);
	weft_span_end(&span, rc < 0 ? rc : status);
	if (rc < 0)
		return weft_fail("tiers");
	if (weft_traceparent_format(&span.context, text) == 0)
		printf("trace %.32s\n", text + 3);
	return status < 0;
}

static int run(struct weft_control *control, bool is_server, char **args)
{
	const char *target = args[is_server];
	struct weft_channel *channel;

	if (weft_channel_open(weft_control_node(control), CHANNEL, NULL, &channel) < 0)
		return weft_fail("tiers");
	if (target &&
	    (weft_route_open(control, channel, target, NULL, &next) < 0 || weft_route_wait(next, deadline_ns()) < 0))
		return weft_fail("tiers");
	if (!is_server)
		return order(weft_control_worker(control), args[1], args[2]);
	weft_channel_handle(channel, next ? pass_on : look_up, NULL);
	if (weft_registry_register(control, args[0], NULL, deadline_ns(), NULL) < 0)
		return weft_fail("tiers");
	return weft_node_run(weft_control_node(control));
}

int main(int argc, char **argv)
{
	bool is_server = argc > 2 && strcmp(argv[1], "serve") == 0;
	struct weft_control *control = NULL;
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;
	int status;

	if (!is_server && (argc < 4 || strcmp(argv[1], "order") != 0)) {
		fprintf(stderr, "usage: tiers serve NAME [NEXT] | tiers order NAME ITEM [TRACEPARENT]\n");
		return 2;
	}
	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	weft_control_opts_init(&opts, sizeof opts);
	if (weft_trace_export_start(NULL) < 0)
		return weft_fail("tiers");
	if (weft_node_open(&node_opts, &opts.node) < 0)
		return weft_fail("tiers");
	status = weft_control_open(&opts, deadline_ns(), &control) < 0 ? weft_fail("tiers")
								       : run(control, is_server, argv + 2);
	weft_route_close(&next);
	weft_control_close(&control);
	weft_node_close(&opts.node);
	return status;
}
