/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trace context, spans and structured errors of requests. Both nodes are turned by one thread, outside any trace, so a handler
 * has only the context that came over the link.
 */
#include "channel/endpoint.h"
#include "channel/sender.h"
#include "fabric/pair.h"
#include "suite.h"

#include <CUnit/Basic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/log.h>
#include <weft/sampler.h>
#include <weft/tracestate.h>

#define OK(call) CU_ASSERT_EQUAL_FATAL(call, 0)
#define PARENT "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

static struct pair pair;
static struct {
	struct weft_span spans[8];
	unsigned int span_count, replies;
	struct weft_trace_context in_handler, in_reply;
	bool defers;
	struct weft_call *call;
	const struct weft_error_info *answer;
	struct weft_error_info *received;
	int status;
} seen;

static void keep_span(const struct weft_span *span)
{
	seen.spans[seen.span_count++ % 8] = *span;
}

static void serve(struct weft_rx *rx, void *user)
{
	(void)user;
	weft_trace_current(&seen.in_handler);
	OK(seen.defers   ? weft_rx_defer(rx, &seen.call)
	   : seen.answer ? weft_reply_error_info(rx, seen.answer)
			 : weft_reply(rx, "", 0));
}

static void on_reply(struct weft_rx *reply, int status, void *user)
{
	(void)reply, (void)user;
	weft_trace_current(&seen.in_reply);
	free(seen.received);
	seen.received = NULL;
	if (weft_request_error())
		OK(weft_error_info_copy(weft_request_error(), &seen.received));
	seen.status = status;
	seen.replies++;
}

static void begin(double ratio, weft_span_fn *on_span)
{
	memset(&seen, 0, sizeof seen);
	OK(weft_trace_record(ratio, on_span));
	pair_open(&pair, NULL);
	weft_channel_handle(pair.far_channel, serve, NULL);
	pair_connect(&pair);
}

static void end(void)
{
	pair_close(&pair);
	free(seen.received);
}

/* A retry may leave the context of a refused attempt on the link. */
static void send_request(const struct weft_trace_context *context, size_t len_bytes)
{
	static const char data[200000];
	int rc = -WEFT_EAGAIN;

	while (rc == -WEFT_EAGAIN) {
		weft_trace_set_current(context);
		rc = weft_request(pair.sender, data, len_bytes, WEFT_NEVER, on_reply, NULL, NULL);
		weft_trace_set_current(NULL);
		if (rc == -WEFT_EAGAIN)
			pair_turn(&pair);
	}
	OK(rc);
}

static void ask(const struct weft_trace_context *context, size_t len_bytes)
{
	unsigned int replies = seen.replies;

	send_request(context, len_bytes);
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, seen.replies > replies));
}

static struct weft_trace_context parsed(const char *text)
{
	struct weft_trace_context context;

	OK(weft_traceparent_parse(text, &context));
	return context;
}

static bool same(const struct weft_trace_context *a, const struct weft_trace_context *b)
{
	return memcmp(a, b, sizeof *a) == 0;
}

static void a_traceparent_is_read_and_written_as_the_standard_says(void)
{
	static const char *const bad[] = {
		"",
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-",
		"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
		"ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
		"00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
		"00-00000000000000000000000000000000-00f067aa0ba902b7-01",
		"00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01",
		"01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01x",
	};
	struct weft_trace_context context = parsed(" cc-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-fd-later");
	char text[WEFT_TRACEPARENT_BYTES];

	OK(weft_traceparent_format(&context, text));
	CU_ASSERT_STRING_EQUAL(text, PARENT);
	CU_ASSERT(context.trace_id[0] == 0x4b && context.span_id[7] == 0xb7 && context.flags == WEFT_TRACE_SAMPLED);
	for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
		CU_ASSERT_EQUAL(weft_traceparent_parse(bad[i], &context), -WEFT_EINVAL);
	CU_ASSERT_EQUAL(weft_traceparent_format(&(struct weft_trace_context){0}, text), -WEFT_ENOENT);
}

static void without_a_recorder_the_context_is_passed_on_unchanged(void)
{
	const struct weft_trace_context parent = parsed(PARENT);

	begin(0, NULL);
	ask(&parent, 8);
	CU_ASSERT(same(&seen.in_handler, &parent) && same(&seen.in_reply, &parent));
	ask(NULL, 8);
	CU_ASSERT(seen.in_handler.state == WEFT_TRACE_NONE && seen.in_reply.state == WEFT_TRACE_NONE);
	end();
}

static void small_and_lent_requests_have_a_span_at_each_end(void)
{
	const struct weft_span *server = &seen.spans[0], *client = &seen.spans[1];
	const struct weft_trace_context parent = parsed(PARENT);

	begin(0, keep_span);
	for (size_t len_bytes = 2; len_bytes <= 200000; len_bytes *= 10) {
		seen.span_count = 0;
		ask(&parent, len_bytes);
		CU_ASSERT_EQUAL_FATAL(seen.span_count, 2);
		CU_ASSERT(client->kind == WEFT_SPAN_CLIENT && server->kind == WEFT_SPAN_SERVER);
		CU_ASSERT(same(&client->parent, &parent) && same(&server->parent, &client->context));
		CU_ASSERT(same(&seen.in_handler, &server->context) && same(&seen.in_reply, &parent));
		CU_ASSERT(!same(&server->context, &client->context));
		CU_ASSERT_EQUAL(memcmp(server->context.trace_id, parent.trace_id, 16), 0);
	}
	end();
}

static void a_deferred_request_keeps_its_span_until_it_is_answered(void)
{
	struct weft_trace_context context;

	begin(1, keep_span);
	seen.defers = true;
	send_request(NULL, 8);
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, seen.call));
	weft_call_trace(seen.call, &context);
	CU_ASSERT(seen.span_count == 0 && context.state == WEFT_TRACE_VALID && same(&context, &seen.in_handler));
	OK(weft_call_reply(seen.call, -WEFT_EBUSY, NULL, 0));
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, seen.replies));
	CU_ASSERT(seen.span_count == 2 && same(&seen.spans[0].context, &context));
	CU_ASSERT(seen.spans[0].status == -WEFT_EBUSY && seen.spans[1].status == -WEFT_EBUSY);
	CU_ASSERT_EQUAL(seen.in_reply.state, WEFT_TRACE_NONE); /* so the next request starts a trace of its own */
	end();
}

static void the_first_process_decides_whether_a_trace_is_sampled(void)
{
	const struct weft_trace_context unsampled = parsed("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00");
	unsigned int sampled = 0;

	begin(0.1, keep_span);
	for (unsigned int i = 0; i < 500; i++) {
		ask(NULL, 8);
		sampled += seen.in_handler.state == WEFT_TRACE_VALID;
		CU_ASSERT_NOT_EQUAL(seen.in_handler.state, WEFT_TRACE_NONE);
	}
	CU_ASSERT(sampled >= 45 && sampled <= 55 && seen.span_count == 2 * sampled);
	OK(weft_trace_record(1, keep_span));
	ask(&unsampled, 8);
	CU_ASSERT(same(&seen.in_handler, &unsampled));
	ask(&(struct weft_trace_context){.state = WEFT_TRACE_UNSAMPLED}, 8);
	CU_ASSERT(seen.in_handler.state == WEFT_TRACE_UNSAMPLED && seen.in_reply.state == WEFT_TRACE_UNSAMPLED);
	CU_ASSERT_EQUAL(seen.span_count, 2 * sampled);
	end();
}

static void spans_nest_and_long_texts_are_cut(void)
{
	struct weft_trace_context current;
	struct weft_span outer, inner;
	char text[1000] = "";

	memset(text, 'x', sizeof text - 1);
	OK(weft_trace_record(1, keep_span));
	weft_span_start(&outer, "outer");
	weft_span_start(&inner, text);
	weft_span_attribute(&inner, "key", text);
	weft_span_attribute(&inner, "more", "");
	weft_span_end(&inner, 0);
	weft_trace_current(&current);
	CU_ASSERT(same(&current, &outer.context) && same(&inner.parent, &outer.context));
	CU_ASSERT(strlen(inner.name) == sizeof inner.name - 1 &&
		  strlen(inner.attributes + 4) == sizeof inner.attributes - 6);
	weft_span_end(&outer, 0);
	weft_trace_current(&current);
	CU_ASSERT_EQUAL(current.state, WEFT_TRACE_NONE);
}

static void an_error_crosses_a_reply_intact(void)
{
	static char text[3500];
	const struct weft_error_info cause = {.size = sizeof cause,
					      .code = -10001,
					      .severity = WEFT_SEVERITY_CRITICAL,
					      .retry = WEFT_RETRY_BACKOFF,
					      .retry_after_ns = 7,
					      .message = text,
					      .context = (const char *[]){"a\n\"", "\033\xff", "", "", NULL},
					      .service = "disk",
					      .time_ns = 9};
	const struct weft_error_info error = {.size = sizeof error, .code = -WEFT_EIO, .cause = &cause};

	begin(0, NULL);
	seen.answer = &error;
	for (size_t len = 3; len < sizeof text; len *= 10) { /* in the ring, then lent */
		const struct weft_error_info *got;

		memset(text, 'x', len);
		ask(NULL, 8);
		CU_ASSERT_FATAL(seen.status == -WEFT_EIO && seen.received && seen.received->cause);
		CU_ASSERT_STRING_EQUAL(seen.received->message, weft_error_text(WEFT_EIO));
		CU_ASSERT_STRING_EQUAL(seen.received->service, weft_service_name());
		got = seen.received->cause;
		CU_ASSERT(got->code == -10001 && got->severity == WEFT_SEVERITY_CRITICAL && got->time_ns == 9);
		CU_ASSERT(got->retry == WEFT_RETRY_BACKOFF && got->retry_after_ns == 7 && !got->cause);
		CU_ASSERT(strcmp(got->message, text) == 0 && strcmp(got->service, "disk") == 0 && !got->context[4]);
		for (size_t i = 0; i < 4; i++)
			CU_ASSERT_STRING_EQUAL(got->context[i], cause.context[i]);
	}
	CU_ASSERT_PTR_NULL(weft_request_error());
	end();
}

static void a_long_chain_keeps_its_root_cause_and_a_bad_one_still_ends_the_call(void)
{
	static char text[WEFT_ERROR_CHAIN_BYTES];
	struct weft_error_info chain[40], *copy;
	const struct weft_error_info *at;
	unsigned int count = 1;

	for (int i = 0; i < 40; i++)
		chain[i] = (struct weft_error_info){.size = sizeof *chain,
						    .code = -1 - i,
						    .cause = i < 39 ? &chain[i + 1] : NULL};
	OK(weft_error_info_copy(chain, &copy));
	for (at = copy; at->cause; at = at->cause)
		count++;
	CU_ASSERT(count == WEFT_ERROR_CHAIN_MAX && copy->code == -1 && at->code == -40);
	free(copy);
	chain[39].cause = chain;
	CU_ASSERT_EQUAL(weft_error_info_copy(chain, &copy), -WEFT_EINVAL);
	chain[39].cause = NULL;
	chain[39].message = memset(text, 'x', sizeof text - 1);

	begin(0, NULL);
	seen.defers = true;
	send_request(NULL, 8);
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, seen.call));
	CU_ASSERT_EQUAL(weft_call_reply_error_info(seen.call, chain), -WEFT_EMSGSIZE);
	CU_ASSERT(PAIR_UNTIL(&pair, seen.replies) && seen.status == -1 && !seen.received);
	end();
}

static void a_peer_that_does_not_read_traces_gets_no_context(void)
{
	const struct weft_trace_context parent = parsed(PARENT);

	begin(0, keep_span);
	pair.sender->link->peer_reads_trace = false;
	ask(&parent, 8);
	CU_ASSERT(seen.status == 0 && seen.in_handler.state == WEFT_TRACE_NONE);
	CU_ASSERT(seen.span_count == 1 && seen.spans[0].kind == WEFT_SPAN_CLIENT);
	end();
}

static void a_request_refused_by_a_full_window_sends_no_context(void)
{
	const struct weft_trace_context parent = parsed(PARENT);

	begin(0, NULL);
	pair.sender->endpoint->channel->opts.request_window = 1;
	send_request(&parent, 8);
	weft_sender_flush(pair.sender);
	weft_trace_set_current(&parent);
	CU_ASSERT_EQUAL(weft_request(pair.sender, "", 0, WEFT_NEVER, on_reply, NULL, NULL), -WEFT_EAGAIN);
	weft_trace_set_current(NULL);
	CU_ASSERT_FALSE(pair.sender->path->port->flush_due);
	CU_ASSERT(PAIR_UNTIL(&pair, seen.replies == 1));
	end();
}

static const char *state_of(const struct weft_trace_context *context)
{
	static char text[WEFT_TRACESTATE_BYTES];

	return weft_tracestate_format(context, text) == 0 ? text : "none";
}

static void keep_line(enum weft_log_level level, const char *component, const char *line, void *text)
{
	(void)level, (void)component;
	(void)snprintf(text, 256, "%s", line);
}

static void a_tracestate_is_checked_truncated_and_never_mixed_up(void)
{
	static const char *const bad[] = {"A=1", "a", "a= ", "=1", "_a=1", "a=b=c", "a=1\r\nb: 2", "a =1"};
	struct weft_trace_context context = parsed(PARENT), other = context;
	char text[1024];

	OK(weft_tracestate_parse(" a@b= 1 ,,\tc=2\t", &context));
	for (size_t i = 0; i < sizeof bad / sizeof *bad; i++)
		CU_ASSERT_EQUAL(weft_tracestate_parse(bad[i], &context), -WEFT_EINVAL);
	CU_ASSERT_STRING_EQUAL(state_of(&context), "a@b= 1,c=2");
	(void)snprintf(text, sizeof text, "a=%0256d,b=%0256d,c=3", 1, 2);
	for (int i = 0; i < 8000; i++) /* several times around the ring */
		OK(weft_tracestate_parse(text, &other));
	(void)snprintf(text, sizeof text, "a=%0256d,c=3", 1);
	CU_ASSERT_STRING_EQUAL(state_of(&other), text);
	weft_log_set_sink(keep_line, WEFT_LOG_WARN, text);
	CU_ASSERT_STRING_EQUAL(state_of(&context), "none");
	weft_log_set_sink(NULL, WEFT_LOG_WARN, NULL);
	CU_ASSERT(strstr(text, "lost its tracestate") != NULL);
}

static void a_deferred_request_and_its_reply_keep_their_tracestate(void)
{
	struct weft_trace_context context = parsed(PARENT);

	OK(weft_tracestate_parse("a=1", &context));
	begin(0, keep_span);
	seen.defers = true;
	send_request(&context, 8);
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, seen.call != NULL));
	for (int i = 0; i < 40000; i++)
		OK(weft_tracestate_parse("later=1", &context));
	weft_call_trace(seen.call, &context);
	CU_ASSERT_STRING_EQUAL(state_of(&context), "a=1");
	OK(weft_call_reply(seen.call, 0, "", 0));
	CU_ASSERT_FATAL(PAIR_UNTIL(&pair, seen.replies == 1));
	CU_ASSERT_STRING_EQUAL(state_of(&seen.in_reply), "a=1");
	for (int i = 0; i < 2; i++)
		CU_ASSERT_STRING_EQUAL(state_of(&seen.spans[i].context), "a=1");
	end();
}

static void sampling_by_id_keeps_traces_whole_and_passes_its_decision_on(void)
{
	struct weft_trace_context parent = parsed(PARENT);
	struct weft_span root, child;

	begin(0.5, keep_span);
	weft_sampler_ignore_parent(true);
	for (int i = 0; i < 100; i++) {
		weft_span_start(&root, "root");
		weft_span_start(&child, "child");
		weft_span_end(&child, 0);
		weft_span_end(&root, 0);
		CU_ASSERT_EQUAL(seen.span_count % 2, 0);
	}
	CU_ASSERT(seen.span_count > 80 && seen.span_count < 120);
	ask(&parent, 8); /* its id is above the ratio */
	CU_ASSERT(seen.in_handler.state == WEFT_TRACE_VALID && !seen.in_handler.flags);
	CU_ASSERT(memcmp(seen.in_handler.span_id, parent.span_id, sizeof parent.span_id) != 0);
	weft_sampler_ignore_parent(false);
	end();
}

static void a_tracestate_goes_with_its_request_to_peers_that_read_it(void)
{
	struct weft_trace_context plain = parsed(PARENT), context = plain;
	char text[WEFT_TRACESTATE_BYTES];

	(void)snprintf(text, sizeof text, "a=%0253d,b=%0254d", 1, 2);
	OK(weft_tracestate_parse(text, &context));
	begin(0, keep_span);
	ask(&context, 8);
	CU_ASSERT_STRING_EQUAL(state_of(&seen.in_handler), text);
	ask(&plain, 8);
	CU_ASSERT_STRING_EQUAL(state_of(&seen.in_handler), "none");
	pair.sender->link->peer_reads_tracestate = false;
	ask(&context, 8);
	CU_ASSERT(seen.in_handler.state == WEFT_TRACE_VALID && strcmp(state_of(&seen.in_handler), "none") == 0);
	end();
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(a_traceparent_is_read_and_written_as_the_standard_says),
		SUITE_CASE(a_tracestate_is_checked_truncated_and_never_mixed_up),
		SUITE_CASE(a_deferred_request_and_its_reply_keep_their_tracestate),
		SUITE_CASE(sampling_by_id_keeps_traces_whole_and_passes_its_decision_on),
		SUITE_CASE(a_tracestate_goes_with_its_request_to_peers_that_read_it),
		SUITE_CASE(without_a_recorder_the_context_is_passed_on_unchanged),
		SUITE_CASE(small_and_lent_requests_have_a_span_at_each_end),
		SUITE_CASE(a_deferred_request_keeps_its_span_until_it_is_answered),
		SUITE_CASE(the_first_process_decides_whether_a_trace_is_sampled),
		SUITE_CASE(spans_nest_and_long_texts_are_cut),
		SUITE_CASE(an_error_crosses_a_reply_intact),
		SUITE_CASE(a_long_chain_keeps_its_root_cause_and_a_bad_one_still_ends_the_call),
		SUITE_CASE(a_peer_that_does_not_read_traces_gets_no_context),
		SUITE_CASE(a_request_refused_by_a_full_window_sends_no_context),
	};

	return suite_main("traced", cases, SUITE_COUNT(cases), argc, argv);
}
