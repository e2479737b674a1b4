/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A program's side. A watch is a get that is repeated, and that weftd holds until the result would differ.
 */
#include "crdt/protocol.h"

#include <stdio.h>
#include <stdlib.h>

#define RETRY_NS CRDT_MS
#define RECONNECT_NS (100 * CRDT_MS)
#define WATCH_TIMEOUT_NS (10000 * CRDT_MS)

const struct daemon_channel_spec weft__crdt_channel = {.name = "weft.state", .max_message_bytes = STATE_REPLY_MAX};

struct weft_state {
	struct daemon_client daemon;
	struct weft_list calls;
};

/* Also a single call, which has no on_change. */
struct weft_state_watch {
	struct weft_list link;
	struct weft_state *state;
	struct weft_timer timer;
	struct daemon_call *in_flight;
	uint64_t deadline_ns;
	int status; /* -WEFT_EAGAIN until the request has ended */
	int reported;
	char error[WEFT_ERROR_BYTES];
	struct weft_state_list *list;
	weft_state_watch_fn *on_change;
	void *user;
	size_t len_bytes;
	struct state_request request[];
};

/* One allocation: the list, its items, and a copy of the records. */
static int decode_list(const char *data, size_t len_bytes, struct weft_state_list **out)
{
	size_t most = len_bytes / sizeof(struct crdt_record);
	struct weft_state_list *list = malloc(sizeof *list + most * sizeof *list->items + len_bytes);
	struct weft_state_item *items;
	const struct crdt_record *entry;

	if (!list)
		return weft_set_error(WEFT_ENOMEM, "no memory for a result of %zu bytes", len_bytes);
	items = (void *)(list + 1);
	data = memcpy(items + most, data, len_bytes);
	*list = (struct weft_state_list){items, 0};
	for (size_t at = 0; at < len_bytes; at += entry->size) {
		entry = weft__crdt_decode(data + at, len_bytes - at);
		if (!entry || entry->type == CRDT_REMOVAL) {
			free(list);
			return weft_set_error(WEFT_EPROTO, "weftd has sent malformed replicated data");
		}
		items[list->count++] = weft__crdt_item(entry);
	}
	*out = list;
	return 0;
}

static int decode_reply(struct weft_state_watch *call, const struct weft_rx *rx)
{
	struct state_reply reply;
	const char *body;

	if (rx->len_bytes < sizeof reply)
		return weft_set_error(WEFT_EPROTO, "weftd has sent a malformed reply");
	memcpy(&reply, rx->data, sizeof reply);
	body = (const char *)rx->data + sizeof reply;
	if (reply.status < 0)
		return weft_set_error((int)reply.status, "%.*s", (int)(rx->len_bytes - sizeof reply), body);
	call->request->known = reply.version;
	return decode_list(body, rx->len_bytes - sizeof reply, &call->list);
}

static int explain(const struct weft_state *state, int status)
{
	if (status == -WEFT_ENOENT || (status == -WEFT_ETIMEDOUT && state->daemon.has_no_channel))
		return weft_set_error(
			WEFT_ECONNREFUSED,
			"weftd holds no replicated data: its setting overlay is off, or it needs an upgrade");
	return weft_set_error(status, "no answer from weftd about replicated data (%s): check that it runs",
			      weft_error_text(status));
}

static void finish(struct weft_state_watch *call, int status)
{
	struct weft_worker *worker = call->state->daemon.worker;

	call->status = status;
	if (status < 0)
		snprintf(call->error, sizeof call->error, "%s", weft_last_error());
	weft_timer_set(worker, &call->timer, status == -WEFT_EAGAIN ? weft_worker_now(worker) + RETRY_NS : 0);
}

static void on_reply(struct weft_rx *rx, int status, void *user)
{
	struct weft_state_watch *call = user;

	if (status == -WEFT_EAGAIN && call->on_change)
		call->deadline_ns = weft_worker_now(call->state->daemon.worker) + WATCH_TIMEOUT_NS;
	finish(call, status < 0 ? explain(call->state, status) : decode_reply(call, rx));
}

static int try_send(struct weft_state_watch *call)
{
	struct weft_state *state = call->state;
	int rc;

	if (weft_worker_now(state->daemon.worker) >= call->deadline_ns)
		return -WEFT_ETIMEDOUT;
	rc = weft__daemon_call(&state->daemon, call->request, call->len_bytes, call->deadline_ns, on_reply, call,
			       &call->in_flight);
	if (rc < 0 && rc != -WEFT_EAGAIN)
		weft_sender_close(&state->daemon.sender);
	/* weftd has died or exited, and nothing was sent. */
	return rc == -WEFT_EPEERRESET || rc == -WEFT_ECLOSED ? -WEFT_EAGAIN : rc;
}

/* The callback comes last, because it may close the watch. */
static void deliver(struct weft_state_watch *watch)
{
	struct weft_state_list *list = watch->list;
	int status = watch->status, reported = watch->reported;
	uint64_t next_ns = weft_worker_now(watch->state->daemon.worker) + (status < 0 ? RECONNECT_NS : 0);

	watch->list = NULL;
	watch->status = -WEFT_EAGAIN;
	watch->reported = status;
	watch->deadline_ns = next_ns + WATCH_TIMEOUT_NS;
	weft_timer_set(watch->state->daemon.worker, &watch->timer, next_ns);
	if (status < 0) {
		watch->request->known = 0;
		weft_set_error(status, "%s", watch->error);
	}
	if (status == 0 || status != reported)
		watch->on_change(list, status, watch->user);
	free(list);
}

static void on_timer(struct weft_timer *timer, void *user)
{
	struct weft_state_watch *call = user;
	int rc;

	(void)timer;
	if (call->status == -WEFT_EAGAIN) {
		rc = try_send(call);
		if (rc < 0)
			finish(call, explain(call->state, rc));
	} else if (call->on_change) {
		deliver(call);
	}
}

/* Returns NULL and sets *rc on failure. */
static struct weft_state_watch *start(struct weft_state *state, enum state_operation operation,
				      enum weft_state_rule rule, struct weft_state_item item, int *rc)
{
	union crdt_record_buffer buffer;
	struct weft_state_watch *call;

	item.name = item.name ?: "";
	item.key = item.key ?: "";
	item.host = "";
	item.type = item.type ?: WEFT_STATE_REGISTER;
	if (weft_worker_forked(state->daemon.worker))
		*rc = weft_set_error(WEFT_EFORK, "%s: the handle belongs to the parent process", item.name);
	else if (rule > WEFT_STATE_MAX)
		*rc = weft_set_error(WEFT_EINVAL, "%s: %u is not a weft_state_rule", item.name, (unsigned int)rule);
	else if (weft_worker_is_owner(state->daemon.worker) ||
		 (*rc = weft_worker_check_owner(state->daemon.worker, item.name)) == 0)
		*rc = weft__crdt_encode(&item, &buffer);
	if (*rc != 0)
		return NULL;
	call = calloc(1, sizeof *call + sizeof *call->request + buffer.record.size);
	if (!call) {
		*rc = weft_set_error(WEFT_ENOMEM, "no memory for a request");
		return NULL;
	}
	call->state = state;
	call->status = -WEFT_EAGAIN;
	call->len_bytes = sizeof *call->request + buffer.record.size;
	call->request[0] = (struct state_request){CRDT_VERSION, (uint16_t)operation, rule, 0};
	memcpy(call->request + 1, &buffer, buffer.record.size);
	weft_list_push_back(&state->calls, &call->link);
	weft_timer_init(&call->timer, on_timer, call);
	return call;
}

static int run(struct weft_state *state, enum state_operation operation, enum weft_state_rule rule,
	       struct weft_state_item item, uint64_t deadline_ns, struct weft_state_list **out)
{
	int rc;
	struct weft_state_watch *call = start(state, operation, rule, item, &rc);

	if (!call)
		return rc;
	if (weft_worker_in_callback(state->daemon.worker)) {
		weft_state_watch_close(&call);
		return weft_set_error(WEFT_EINVAL, "%s: a call cannot wait inside a callback", item.name);
	}
	call->deadline_ns = deadline_ns;
	/* A program that has not turned its worker must still learn that weftd has restarted. */
	for (int i = 0; i < 4 && weft_worker_poll(state->daemon.worker); i++)
		continue;
	weft_worker_renew_now(state->daemon.worker);
	on_timer(&call->timer, call);
	while (call->status == -WEFT_EAGAIN)
		weft_worker_turn(state->daemon.worker, WEFT_NEVER);
	rc = call->status < 0 ? weft_set_error(call->status, "%s", call->error) : 0;
	if (rc == 0 && out) {
		*out = call->list;
		call->list = NULL;
	}
	weft_state_watch_close(&call);
	return rc;
}

int weft_state_set(struct weft_state *state, const char *name, const char *key, const void *value, size_t len_bytes,
		   uint64_t deadline_ns)
{
	const struct weft_state_item item = {name, key, value, len_bytes,
					     .type = key ? WEFT_STATE_MAP : WEFT_STATE_REGISTER};

	return run(state, STATE_WRITE, 0, item, deadline_ns, NULL);
}

int weft_state_add(struct weft_state *state, const char *name, const char *element, uint64_t deadline_ns)
{
	const struct weft_state_item item = {name, element, .type = WEFT_STATE_SET};

	return run(state, STATE_WRITE, 0, item, deadline_ns, NULL);
}

int weft_state_increment(struct weft_state *state, const char *name, int64_t amount, uint64_t deadline_ns)
{
	const struct weft_state_item item = {name, .count = amount, .type = WEFT_STATE_COUNTER};

	return run(state, STATE_WRITE, 0, item, deadline_ns, NULL);
}

int weft_state_remove(struct weft_state *state, const char *name, const char *key, uint64_t deadline_ns)
{
	if (key && !*key)
		return weft_set_error(WEFT_EINVAL, "%s: a map's key or a set's element must not be empty", name ?: "");
	return run(state, STATE_REMOVE, 0, (struct weft_state_item){.name = name, .key = key}, deadline_ns, NULL);
}

int weft_state_get(struct weft_state *state, const char *pattern, enum weft_state_rule rule, uint64_t deadline_ns,
		   struct weft_state_list **out)
{
	return run(state, STATE_GET, rule, (struct weft_state_item){.name = pattern}, deadline_ns, out);
}

void weft_state_list_free(struct weft_state_list **list)
{
	free(*list);
	*list = NULL;
}

int weft_state_watch_open(struct weft_state *state, const char *pattern, enum weft_state_rule rule,
			  weft_state_watch_fn *on_change, void *user, struct weft_state_watch **out)
{
	int rc = on_change ? 0 : weft_set_error(WEFT_EINVAL, "a watch needs a callback");
	struct weft_state_watch *watch = on_change ? start(state, STATE_GET, rule,
							   (struct weft_state_item){.name = pattern}, &rc)
						   : NULL;

	if (!watch)
		return rc;
	watch->on_change = on_change;
	watch->user = user;
	watch->deadline_ns = weft_worker_renew_now(state->daemon.worker) + WATCH_TIMEOUT_NS;
	weft_timer_set(state->daemon.worker, &watch->timer, 0);
	*out = watch;
	return 0;
}

void weft_state_watch_close(struct weft_state_watch **watch_ptr)
{
	struct weft_state_watch *watch = *watch_ptr;

	*watch_ptr = NULL;
	if (!watch || weft_worker_forked(watch->state->daemon.worker))
		return;
	weft_list_remove(&watch->link);
	weft_timer_cancel(watch->state->daemon.worker, &watch->timer);
	free(watch->list);
	weft__daemon_cancel(&watch->in_flight);
	free(watch);
}

int weft_state_open(struct weft_control *control, struct weft_state **out)
{
	struct weft_state *state = calloc(1, sizeof *state);
	int rc;

	if (!state)
		return weft_set_error(WEFT_ENOMEM, "no memory for replicated data");
	state->daemon = (struct daemon_client){.node = weft_control_node(control),
					       .worker = weft_control_worker(control),
					       .control = control};
	rc = weft__daemon_client_open(&state->daemon, &weft__crdt_channel);
	if (rc < 0) {
		free(state);
		return rc;
	}
	weft_list_init(&state->calls);
	*out = state;
	return 0;
}

void weft_state_close(struct weft_state **state)
{
	if (*state && !weft_worker_forked((*state)->daemon.worker)) {
		WEFT_LIST_FOR_EACH(at, &(*state)->calls)
			weft_state_watch_close(
				&(struct weft_state_watch *){WEFT_CONTAINER_OF(at, struct weft_state_watch, link)});
		weft__daemon_client_close(&(*state)->daemon);
		free(*state);
	}
	*state = NULL;
}
