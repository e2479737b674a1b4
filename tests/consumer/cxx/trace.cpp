/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/trace.h and weft/error_info.h: a node that answers its own requests with errors.
 */
#include "every_function.h"

#include <cstring>
#include <weft/sampler.h>
#include <weft/tracestate.h>
#include <weft/weft.h>

static unsigned int answered;

static void serve(struct weft_rx *rx, void *)
{
	struct weft_trace_context context;
	struct weft_error_info error = {};
	struct weft_call *call;

	error.size = sizeof error;
	error.code = -WEFT_EBUSY;
	if (!answered) {
		REQUIRE(weft_reply_error_info(rx, &error) == 0);
		return;
	}
	REQUIRE(weft_rx_deadline(rx) == WEFT_NEVER);
	REQUIRE(weft_rx_defer(rx, &call) == 0);
	weft_call_trace(call, &context);
	REQUIRE(context.state == WEFT_TRACE_VALID && weft_call_reply_error_info(call, &error) == 0);
}

static void on_reply(struct weft_rx *, int status, void *)
{
	struct weft_error_info *copy;

	REQUIRE(status == -WEFT_EBUSY && weft_error_info_copy(weft_request_error(), &copy) == 0);
	REQUIRE(std::strcmp(copy->service, weft_service_name()) == 0);
	REQUIRE(std::strcmp(weft_severity_name(copy->severity), "error") == 0);
	REQUIRE(std::strcmp(weft_retry_name(copy->retry), "never") == 0);
	std::free(copy);
	answered++;
}

static void ask_twice()
{
	struct weft_channel *channel;
	struct weft_node_opts opts;
	struct weft_sender *sender;
	struct weft_node *node;

	weft_node_opts_init(&opts, sizeof opts);
	opts.worker_count = 0;
	REQUIRE(weft_node_open(&opts, &node) == 0 && weft_channel_open(node, "errors", nullptr, &channel) == 0);
	weft_channel_handle(channel, serve, nullptr);
	REQUIRE(weft_sender_open(weft_node_worker(node, 0), channel, weft_node_name(node), nullptr, &sender) == 0);
	REQUIRE(weft_sender_wait(sender, WEFT_NEVER) == 0);
	for (unsigned int i = 0; i < 2; i++) {
		REQUIRE(weft_request(sender, "", 0, WEFT_NEVER, on_reply, nullptr, nullptr) == 0);
		while (answered == i)
			weft_worker_turn(weft_node_worker(node, 0), WEFT_NEVER);
	}
	weft_node_close(&node);
}

void call_trace()
{
	char text[WEFT_TRACEPARENT_BYTES], state[WEFT_TRACESTATE_BYTES];
	struct weft_trace_context context;
	struct weft_span span;

	REQUIRE(weft_trace_record(1, [](const struct weft_span *) {}) == 0);
	weft_sampler_ignore_parent(false);
	weft_span_start(&span, "consumer");
	weft_span_attribute(&span, "language", "c++");
	weft_trace_current(&context);
	REQUIRE(weft_traceparent_format(&context, text) == 0 && weft_traceparent_parse(text, &context) == 0);
	REQUIRE(weft_tracestate_parse("a=1", &context) == 0 && weft_tracestate_format(&context, state) == 0);
	weft_trace_set_current(&context);
	ask_twice();
	weft_span_end(&span, 0);
	REQUIRE(weft_trace_record(0, nullptr) == 0);
}
