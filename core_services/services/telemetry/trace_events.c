/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Spans and errors as events in this host's weftd, correlated by their trace id. One thread runs all of this.
 */
#include "telemetry/trace_export.h"

#include <stdlib.h>
#include <string.h>
#include <weft/clock.h>
#include <weft/errors.h>
#include <weft/events.h>
#include <weft/worker.h>

#define TIMEOUT_NS UINT64_C(10000000000)
#define EVENT_OVERHEAD_BYTES 128 /* what an event counts in a batch besides its data, at most */

struct event_batch {
	struct weft_event events[TRACE_BATCH_MAX];
	char ids[TRACE_BATCH_MAX][TRACE_ID_TEXT_BYTES];
	char data[WEFT_EVENT_BATCH_MAX];
	size_t count, len_bytes;
};

static struct weft_control *control;
static struct weft_events *events;
static struct event_batch batch;

static uint64_t deadline_ns(void)
{
	return weft_clock_now(weft_clock_real()) + TIMEOUT_NS;
}

/* Without a member it starts afresh next time, so that a weftd that is gone holds up neither a flush nor the exit. */
void weft__trace_events_poll(void)
{
	if (!control)
		return;
	weft_worker_disarm(weft_control_worker(control)); /* we slept: timers and descriptors are due in this turn */
	weft_worker_poll(weft_control_worker(control));
	if (events && weft_control_member(control))
		return;
	if (events)
		weft_events_close(&events);
	weft_control_close(&control);
}

static int connect_to_weftd(void)
{
	weft__trace_events_poll();
	if (events)
		return 0;
	return weft_control_open(NULL, deadline_ns(), &control) ?: weft_events_open(control, &events);
}

static int emit(void)
{
	size_t count = batch.count;

	batch.count = batch.len_bytes = 0;
	return count ? weft_events_emit(events, batch.events, count, deadline_ns(), NULL) : 0;
}

/* Takes data. */
static int add(const char *type, const struct weft_trace_context *trace, uint64_t time_ns, json_t *data)
{
	size_t room_bytes = sizeof batch.data - batch.len_bytes - batch.count * EVENT_OVERHEAD_BYTES, len_bytes;
	int rc = room_bytes < WEFT_EVENT_DATA_MAX + EVENT_OVERHEAD_BYTES ? emit() : 0;
	char *at = batch.data + batch.len_bytes, *id = batch.ids[batch.count];

	len_bytes = json_dumpb(data, at, WEFT_EVENT_DATA_MAX, JSON_COMPACT);
	json_decref(data);
	if (rc < 0)
		return rc;
	if (!len_bytes || len_bytes > WEFT_EVENT_DATA_MAX)
		return weft_set_error(WEFT_ENOMEM, "cannot encode an event of type %s", type);
	weft__trace_hex(trace->trace_id, trace->state == WEFT_TRACE_VALID ? sizeof trace->trace_id : 0, id);
	batch.events[batch.count++] = (struct weft_event){
		.type = type, .correlation = id, .data = at, .len_bytes = len_bytes, .time_ns = time_ns};
	batch.len_bytes += len_bytes;
	return 0;
}

/* Only the flush tells whether the access rules have refused the events. */
static int finish(int rc)
{
	return emit() ?: rc ?: weft_events_flush_nosync(events, deadline_ns());
}

int weft__trace_events_send(struct trace_batch *from)
{
	int rc = connect_to_weftd();

	for (const struct queued_span *at = from->spans; rc == 0 && at < from->spans + from->count; at++)
		rc = add(WEFT_EVENT_SPAN, &at->span.context, at->span.start_ns, weft__span_json(&at->span));
	return finish(rc);
}

int weft__error_events_send(const struct weft__error_report *reports, size_t count)
{
	int rc = connect_to_weftd();

	for (size_t i = 0; rc == 0 && i < count; i++)
		rc = add(WEFT_EVENT_ERROR, &reports[i].trace, reports[i].error->time_ns,
			 weft__error_json(reports[i].error));
	return finish(rc);
}
