/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft events tail`: a subscription, whose cursor can be kept in a file.
 */
#include "common/cursor_output.h"
#include "common/stream.h"
#include "events/events.h"

#include <stdlib.h>
#include <string.h>

#define TURN_NS UINT64_C(100000000)
#define EVENT_MIN_BYTES 40 /* of a line, besides its data */

struct events_tail {
	const struct events_command *command;
	struct weft_event_subscription *subscription;
	uint64_t count;
	struct cursor_output output;
	int error;
};

static int add_checkpoint(struct events_tail *tail)
{
	char *cursor;

	if (!tail->output.path)
		return 0;
	return weft_event_subscription_cursor(tail->subscription, &cursor) ?: cursor_output_add(&tail->output, cursor);
}

static void stop(struct events_tail *tail, int error)
{
	tail->error = error ?: add_checkpoint(tail);
	weft_event_subscription_close(&tail->subscription);
}

static void on_event(const struct weft_event *event, void *user)
{
	struct events_tail *tail = user;

	event_print(event, tail->command->cluster.json, 0);
	tail->output.printed_bytes += EVENT_MIN_BYTES + event->len_bytes;
	if (++tail->count == tail->command->count)
		stop(tail, 0);
}

static void on_gap(const char *host, uint64_t from_ns, uint64_t to_ns, void *user)
{
	const struct events_tail *tail = user;
	const char *from = TIME_TEXT(from_ns, 6), *to = TIME_TEXT(to_ns, 6);

	if (tail->command->cluster.json)
		print_json_line(json_pack("{sb ss ss ss}", "gap", true, "host", host, "from", from, "to", to));
	else
		fprintf(stderr, "weft events tail: gap: events of %s from %s to %s may be lost\n", host, from, to);
}

static void on_status(const char *host, int status, void *user)
{
	if (!host && (status == -WEFT_EACCES || status == -WEFT_ECONNREFUSED))
		stop(user, status);
	else if (status)
		command_fail();
	else
		fprintf(stderr, "weft events tail: %s answers again\n", host ?: "weftd");
}

/* Tells a damaged cursor from an invalid filter, which have the same error code. */
static bool is_valid_without_cursor(struct weft_events *events, struct weft_event_subscription_opts opts)
{
	struct weft_event_subscription *subscription;

	opts.cursor = NULL;
	if (weft_events_subscribe(events, &opts, &subscription) < 0)
		return false;
	weft_event_subscription_close(&subscription);
	return true;
}

int events_tail(struct events_command *command)
{
	struct weft_worker *worker = weft_control_worker(command->cluster.control);
	struct events_tail tail = {.command = command, .output.path = command->cursor_file};
	struct weft_event_subscription_opts opts = {.size = sizeof opts,
						    .filter = &command->filter,
						    .on_event = on_event,
						    .on_gap = on_gap,
						    .on_status = on_status,
						    .user = &tail};
	char *cursor = NULL;

	cluster_monitor(&command->cluster);
	stream_catch_signals();
	tail.error = command->cursor_file ? cursor_output_load(&tail.output, "from now", &cursor) : 0;
	opts.cursor = cursor ?: command->from_start || command->filter.since_ns ? "0" : NULL;
	tail.error = tail.error ?: weft_events_subscribe(command->events, &opts, &tail.subscription);
	if (tail.error == -WEFT_EINVAL && cursor && is_valid_without_cursor(command->events, opts))
		weft_set_error(WEFT_EINVAL, "%s holds no cursor: remove it to start from now", command->cursor_file);
	else if (tail.error == -WEFT_EINVAL)
		usage_error("%s", weft_last_error());
	free(cursor);
	while (tail.subscription) {
		uint64_t now_ns = weft_worker_now(worker);
		int rc = cursor_output_is_due(&tail.output) ? add_checkpoint(&tail) : 0;

		if (rc < 0 || stream_interrupted || fflush(stdout) != 0 || ferror(stdout))
			stop(&tail, rc);
		else
			weft_worker_turn(worker, now_ns + TURN_NS);
	}
	return cluster_status(cursor_output_finish(&tail.output) ?: tail.error);
}
