/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The connection to weftd, and emitting. A batch is one message, which makes it all or nothing.
 */
#include "events/client.h"

#include <stdlib.h>
#include <sys/param.h>
#include <weft/hash.h>
#include <weft/random.h>

#define RECONNECT_NS (50 * EVENTS_MS)
#define RECORD_OVERHEAD_BYTES 48 /* as documented; a record needs less */

static void on_sender_event(struct daemon_client *daemon, enum weft_sender_event event, int cause)
{
	struct weft_events *events = WEFT_CONTAINER_OF(daemon, struct weft_events, daemon);

	events->error = cause;
	if (event != WEFT_SENDER_LOST && event != WEFT_SENDER_FAILED)
		return;
	events->has_lost |= events->is_unconfirmed;
	events->is_unconfirmed = false;
	events->connect_ns = weft_worker_now(events->daemon.worker) + RECONNECT_NS;
	weft_sender_close(&events->daemon.sender);
}

int weft__events_open(struct weft_node *node, struct weft_worker *worker, struct weft_control *control,
		      struct weft_events **out)
{
	struct weft_events *events = calloc(1, sizeof *events);
	int rc;

	if (!events)
		return weft_set_error(WEFT_ENOMEM, "no memory for events");
	events->daemon =
		(struct daemon_client){.node = node, .worker = worker, .control = control, .on_event = on_sender_event};
	rc = weft_random_system(&events->cookie) ?: weft__daemon_client_open(&events->daemon, &weft__events_channel);
	if (rc < 0) {
		free(events);
		return rc;
	}
	events->next_id = events->cookie;
	weft_list_init(&events->subscriptions);
	*out = events;
	return 0;
}

int weft_events_open(struct weft_control *control, struct weft_events **out)
{
	return weft__events_open(weft_control_node(control), weft_control_worker(control), control, out);
}

void weft_events_close(struct weft_events **events)
{
	if (!*events)
		return;
	if (!weft_worker_forked((*events)->daemon.worker)) {
		WEFT_LIST_FOR_EACH(at, &(*events)->subscriptions)
			weft_event_subscription_close(&(struct weft_event_subscription *){
				WEFT_CONTAINER_OF(at, struct weft_event_subscription, link)});
		weft__daemon_client_close(&(*events)->daemon);
		free(*events);
	}
	*events = NULL;
}

int weft__events_explain(const struct weft_events *events, int status)
{
	if (status == -WEFT_EACCES)
		return weft_set_error(
			status,
			"the access rules do not allow reading these types of events: ask for a read grant on event:TYPE");
	if (events->error == -WEFT_ENOENT || (events->daemon.has_no_channel && status == -WEFT_ETIMEDOUT))
		return weft_set_error(WEFT_ECONNREFUSED,
				      "weftd stores no events: its setting overlay is off, or it needs an upgrade");
	if (status == -WEFT_ETIMEDOUT)
		return weft_set_error(status, "weftd does not answer about events: check that it runs");
	return weft_set_error(status, "the connection to weftd's event store has failed: %s", weft_error_text(status));
}

/* 0: there is a sender, which may not be ready. */
static int connect_sender(struct weft_events *events)
{
	bool is_due = events->daemon.sender || weft_worker_now(events->daemon.worker) >= events->connect_ns;
	int rc = is_due ? weft__daemon_connect(&events->daemon) : -WEFT_EAGAIN;

	return rc == -WEFT_EAGAIN && events->error == -WEFT_ENOENT ? weft__events_explain(events, events->error) : rc;
}

/* A sender that is lost is replaced after its event. */
static int again_if_lost(const struct weft_events *events, int rc)
{
	return rc < 0 && weft_sender_status(events->daemon.sender) < 0 ? -WEFT_EAGAIN : rc;
}

int weft__events_check_waiting(const struct weft_events *events, const char *what)
{
	if (weft_worker_forked(events->daemon.worker))
		return weft_set_error(WEFT_EFORK, "%s: the handle belongs to the parent process", what);
	if (weft_worker_in_callback(events->daemon.worker))
		return weft_set_error(WEFT_EINVAL, "%s cannot wait inside a callback", what);
	return weft_worker_is_owner(events->daemon.worker) ? 0 : weft_worker_check_owner(events->daemon.worker, what);
}

/* One turn of a wait. -WEFT_EAGAIN: try again. */
static int wait_turn(struct weft_events *events, uint64_t deadline_ns)
{
	uint64_t now_ns = weft_worker_renew_now(events->daemon.worker);

	if (now_ns >= deadline_ns)
		return weft__events_explain(events, -WEFT_ETIMEDOUT);
	weft_worker_turn(events->daemon.worker, MIN(deadline_ns, now_ns + EVENTS_MS));
	return -WEFT_EAGAIN;
}

int weft__events_call(struct weft_events *events, const void *request, size_t len_bytes, uint64_t deadline_ns,
		      weft_reply_fn *on_reply, void *user, struct daemon_call **slot)
{
	return connect_sender(events)
		       ?: again_if_lost(events, weft__daemon_call(&events->daemon, request, len_bytes, deadline_ns,
								  on_reply, user, slot));
}

/* ---- emitting ---- */

static int encode_batch(struct weft_events *events, const struct weft_event *batch, size_t count, uint64_t now_ns,
			size_t *len_bytes)
{
	const struct events_header header = {EVENTS_VERSION, EVENTS_EMIT, 0, events->cookie};
	size_t counted = 0;

	memcpy(events->buffer, &header, sizeof header);
	*len_bytes = sizeof header;
	for (size_t i = 0; i < count; i++) {
		struct weft_event event = batch[i];
		int rc = weft__event_check(&event);

		if (rc < 0)
			return rc;
		if (weft__event_class(event.type) == EVENT_CLASS_WEFT)
			return weft_set_error_static(WEFT_EINVAL, "event types that begin with \"weft.\" are reserved");
		event.source = NULL;
		counted += weft__event_size(&event) - sizeof(struct event_record) - 4 + RECORD_OVERHEAD_BYTES;
		if (counted > WEFT_EVENT_BATCH_MAX)
			return weft_set_error_static(WEFT_EMSGSIZE, "a batch of events must be at most 256 KiB");
		event.time_ns = event.time_ns ?: now_ns;
		while (!event.id) /* a bijection, so a handle never repeats an id */
			event.id = weft_hash_u64(events->next_id++);
		*len_bytes += weft__event_encode(&event, 0, events->buffer + *len_bytes);
	}
	return 0;
}

static int try_emit(struct weft_events *events, const struct weft_event *batch, size_t count, uint64_t now_ns,
		    uint64_t *ids)
{
	const char *at = events->buffer + sizeof(struct events_header);
	size_t len_bytes;
	int rc = encode_batch(events, batch, count, now_ns, &len_bytes) ?: connect_sender(events);

	if (rc == 0)
		rc = again_if_lost(events, weft_send(events->daemon.sender, events->buffer, len_bytes));
	if (rc < 0)
		return rc == -WEFT_EAGAIN ? weft_set_error_static(rc, "weftd is not ready for more events") : rc;
	events->is_unconfirmed = true;
	for (size_t i = 0; ids && i < count; i++, at += event_record_size((const void *)at))
		ids[i] = ((const struct event_record *)(const void *)at)->id;
	return 0;
}

int weft_events_emit(struct weft_events *events, const struct weft_event *batch, size_t count, uint64_t deadline_ns,
		     uint64_t *ids)
{
	uint64_t now_ns = weft__event_wall_ns();
	int rc = deadline_ns ? weft__events_check_waiting(events, __func__) : 0;

	if (rc < 0)
		return rc;
	/* A program that only emits must still learn that weftd has restarted. */
	if (deadline_ns && now_ns - events->polled_ns > EVENTS_MS) {
		events->polled_ns = now_ns;
		for (int i = 0; i < 4 && weft_worker_poll(events->daemon.worker); i++)
			continue;
	}
	/* Callbacks may emit during a turn, so each attempt encodes the batch anew. */
	while ((rc = try_emit(events, batch, count, now_ns, ids)) == -WEFT_EAGAIN && deadline_ns)
		if ((rc = wait_turn(events, deadline_ns)) != -WEFT_EAGAIN)
			break;
	return rc;
}

struct flush_result {
	int status; /* of the request */
	struct {
		int32_t status;
		char text[WEFT_ERROR_BYTES];
	} reply;
};

static void on_flushed(struct weft_rx *rx, int status, void *user)
{
	struct flush_result *result = user;

	result->status = status;
	if (status == 0 && rx->len_bytes)
		memcpy(&result->reply, rx->data, MIN(rx->len_bytes, sizeof result->reply - 1));
}

static int flush(struct weft_events *events, int32_t flags, uint64_t deadline_ns, const char *caller)
{
	const struct events_header request = {EVENTS_VERSION, EVENTS_FLUSH, flags, events->cookie};
	struct flush_result result = {-WEFT_EAGAIN, {0}};
	struct daemon_call *call = NULL;
	int rc = weft__events_check_waiting(events, caller) ?: -WEFT_EAGAIN;

	while (rc == -WEFT_EAGAIN && !events->has_lost && (call || result.status == -WEFT_EAGAIN)) {
		if (!call && (rc = weft__events_call(events, &request, sizeof request, WEFT_NEVER, on_flushed, &result,
						     &call)) == 0)
			events->is_unconfirmed = false;
		if (rc == 0 || rc == -WEFT_EAGAIN)
			rc = wait_turn(events, deadline_ns);
	}
	events->is_unconfirmed |= call != NULL;
	weft__daemon_cancel(&call);
	if (rc != -WEFT_EAGAIN)
		return rc;
	if (events->has_lost || result.status < 0) {
		events->has_lost = false;
		return weft_set_error(WEFT_EPEERRESET, "weftd has exited, so events since the last flush may be lost");
	}
	events->cookie += result.reply.status < 0; /* so that a refusal is reported once */
	return result.reply.status < 0 ? weft_set_error(result.reply.status, "%s", result.reply.text) : 0;
}

int weft_events_flush(struct weft_events *events, uint64_t deadline_ns)
{
	return flush(events, EVENTS_FLUSH_SYNC, deadline_ns, __func__);
}

int weft_events_flush_nosync(struct weft_events *events, uint64_t deadline_ns)
{
	return flush(events, 0, deadline_ns, __func__);
}
