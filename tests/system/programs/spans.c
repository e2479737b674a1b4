/* SPDX-License-Identifier: Apache-2.0 */
/*
 * spans exit COUNT TEXT   ends so many failed spans named TEXT, and exits at once
 * spans flush COUNT TEXT  the same, but prints "ended", then flushes and fails if that does
 * spans report COUNT TEXT reports so many errors, "TEXT in block N"
 * spans pub TOPIC         publishes one message when there is a subscriber
 * spans sub TOPIC         receives one, and prints its traceparent
 *
 * It continues the trace in $TRACEPARENT and $TRACESTATE, and logs if $SPANS_LOG is set.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft/trace_export.h>
#include <weft/tracestate.h>
#include <weft/weft.h>

#ifdef TLS_BYTES
_Thread_local char ballast[TLS_BYTES];
#endif

static void check(int rc)
{
	if (rc < 0)
		exit(weft_fail(NULL));
}

static void end_spans(long count, const char *text)
{
	struct weft_span span;

	while (count--) {
		weft_span_start(&span, text);
		weft_span_attribute(&span, text, text);
		weft_span_end(&span, -WEFT_EBUSY);
	}
	/* As on a busy server, later requests overwrite the tracestate before the spans are exported. */
	for (int i = 0; getenv("TRACESTATE") && i < 100000; i++)
		check(weft_tracestate_parse("later=1", &span.context));
	/* A child must neither export its parent's spans again nor wait for threads that it lacks. */
	if (fork() == 0)
		exit(0);
	wait(NULL);
}

static void report(long count, const char *text)
{
	char message[256];
	const struct weft_error_info error = {.size = sizeof error,
					      .code = -10001,
					      .message = message,
					      .context = (const char *[]){text, text, NULL},
					      .service = text};

	while (count--) {
		(void)snprintf(message, sizeof message, "%s in block %ld", text, count);
		check(weft_error_report(&error));
	}
}

static void publish(const char *topic)
{
	struct weft_publisher *publisher;

	check(weft_publisher_open(NULL, topic, NULL, &publisher));
	check(weft_publisher_wait(publisher, 1, WEFT_NEVER));
	check(weft_publish(publisher, "x", 1));
	check(weft_publisher_close(&publisher));
}

static void subscribe(const char *topic)
{
	const struct weft_topic_message *message;
	char text[WEFT_TRACEPARENT_BYTES];
	struct weft_subscriber *subscriber;

	check(weft_subscriber_open(NULL, topic, NULL, &subscriber));
	check(weft_subscriber_next(subscriber, WEFT_NEVER, &message));
	check(weft_traceparent_format(message->trace, text));
	puts(text);
	weft_subscriber_close(&subscriber);
}

int main(int argc, char **argv)
{
	if (argc < 3)
		return 2;
	if (strcmp(argv[1], "report") == 0) {
		report(strtol(argv[2], NULL, 10), argv[3]);
		return 0;
	}
	if (getenv("SPANS_LOG"))
		weft_log_set_sink(weft_log_to_stderr, WEFT_LOG_WARN, NULL);
	if (getenv("TRACEPARENT")) {
		struct weft_trace_context parent;

		check(weft_traceparent_parse(getenv("TRACEPARENT"), &parent));
		check(weft_tracestate_parse(getenv("TRACESTATE") ?: "", &parent));
		weft_trace_set_current(&parent);
	}
	check(weft_trace_export_start(NULL));
	if (strcmp(argv[1], "pub") == 0)
		publish(argv[2]);
	else if (strcmp(argv[1], "sub") == 0)
		subscribe(argv[2]);
	else
		end_spans(strtol(argv[2], NULL, 10), argv[3]);
	if (strcmp(argv[1], "flush") == 0) {
		puts("ended");
		(void)fflush(stdout);
		check(weft_trace_export_flush(WEFT_NEVER));
	}
	return 0;
}
