/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests that are answered later. The application has the calls until it answers, though the peer that asked be gone; so
 * what a peer has of them is counted by its name, and is still its own when it comes again.
 */
#include "channel/channels.h"
#include "channel/endpoint.h"
#include "channel/loan.h"
#include "channel/receive.h"
#include "channel/reply.h"
#include "channel/traced.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/errors.h>

/* A peer that is linked or has calls, and how many. All links to one name, as those of its workers, have one. */
struct weft__caller {
	struct weft_hash_node by_name;
	struct weft_list calls; /* until they are answered */
	unsigned int call_count, link_count;
	uint32_t uid;
	char peer[];
};

static uint64_t hash_of(const struct weft__link *to)
{
	return weft_hash_table_hash(&weft__channels(to->context)->calls.callers, to->peer, strlen(to->peer));
}

static struct weft__caller *find(const struct weft__link *to)
{
	WEFT_HASH_FOR_EACH(at, &weft__channels(to->context)->calls.callers, hash_of(to)) {
		struct weft__caller *caller = WEFT_CONTAINER_OF(at, struct weft__caller, by_name);

		if (caller->uid == to->peer_uid && strcmp(caller->peer, to->peer) == 0)
			return caller;
	}
	return NULL;
}

static struct weft__caller *make(const struct weft__link *to)
{
	size_t name_bytes = strlen(to->peer) + 1;
	struct weft__caller *caller = calloc(1, sizeof *caller + name_bytes);

	if (!caller)
		return NULL;
	caller->uid = to->peer_uid;
	weft_list_init(&caller->calls);
	memcpy(caller->peer, to->peer, name_bytes);
	weft__node_table_grow(&weft__channels(to->context)->calls.callers);
	weft_hash_table_insert(&weft__channels(to->context)->calls.callers, &caller->by_name, hash_of(to));
	return caller;
}

static void forget(struct weft__context *context, struct weft__caller *caller)
{
	weft_hash_table_remove(&weft__channels(context)->calls.callers, &caller->by_name);
	free(caller);
}

void weft__caller_join(struct weft__link *link)
{
	link->users.caller = find(link);
	if (!link->users.caller) /* if this allocation fails, weft_rx_defer retries it */
		link->users.caller = make(link);
	if (link->users.caller)
		link->users.caller->link_count++;
}

void weft__caller_leave(struct weft__link *link)
{
	struct weft__caller *caller = link->users.caller;

	link->users.caller = NULL;
	link->users.call_count = 0;
	if (!caller)
		return;
	WEFT_LIST_FOR_EACH(at, &caller->calls) {
		struct weft_call *call = WEFT_CONTAINER_OF(at, struct weft_call, link);

		if (call->to == link)
			call->to = NULL;
	}
	if (!--caller->link_count && !caller->call_count)
		forget(link->context, caller);
}

bool weft__call_cancel(struct weft__link *link, uint16_t lane, uint64_t request_id)
{
	if (!link->users.caller)
		return false;
	WEFT_LIST_FOR_EACH(at, &link->users.caller->calls) {
		struct weft_call *call = WEFT_CONTAINER_OF(at, struct weft_call, link);

		if (call->request_id == request_id && call->to == link && call->lane == lane) {
			call->is_canceled = true;
			return true;
		}
	}
	return false;
}

struct weft__fair_flow *weft__calls_find_flow(const struct weft__endpoint *endpoint, const char *node)
{
	const struct weft_call *table = weft__channels(endpoint->context)->calls.table;
	size_t len_bytes = strlen(node);

	for (const struct weft_call *call = table; call < table + WEFT__CALLS; call++)
		if (call->flow && call->endpoint == endpoint && call->caller &&
		    strcspn(call->caller->peer, "/") == len_bytes && memcmp(call->caller->peer, node, len_bytes) == 0)
			return call->flow;
	return NULL;
}

void weft__calls_forget_endpoint(const struct weft__endpoint *endpoint)
{
	struct weft__call_table *calls = &weft__channels(endpoint->context)->calls;

	for (unsigned int i = 0; calls->free_count < WEFT__CALLS && i < WEFT__CALLS; i++) {
		struct weft_call *call = &calls->table[i];

		if (call->endpoint != endpoint)
			continue;
		if (call->flow)
			weft__fair_calls_end(call);
		call->endpoint = NULL;
	}
}

static void free_caller(struct weft_hash_node *node)
{
	free(WEFT_CONTAINER_OF(node, struct weft__caller, by_name));
}

void weft__callers_drop(struct weft__context *context)
{
	weft_hash_table_fini(&weft__channels(context)->calls.callers, free_caller);
}

/* ---- the application's side ---- */

static struct weft__fair_flow *client_of(const struct weft__endpoint *endpoint, const struct weft_loan *loan,
					 const struct weft__rx_lane *lane)
{
	if (lane && lane->endpoint == endpoint)
		return lane->flow;
	return loan && loan->queued_at == endpoint ? loan->flow : NULL;
}

static struct weft_call *take_call(struct weft_rx *rx, const struct weft__reply_to *to)
{
	const struct weft_loan *loan = (const struct weft_loan *)(uintptr_t)rx->reserved[WEFT__RX_LOAN];
	const struct weft__rx_lane *lane = to->link ? weft__rx_lane_at(to->link, to->lane) : NULL;
	struct weft__context *context = weft__context_of(rx->worker);
	struct weft__call_table *calls = &weft__channels(context)->calls;
	struct weft_list *reused = weft_list_pop_front(&calls->free);
	struct weft_call *call = reused ? WEFT_CONTAINER_OF(reused, struct weft_call, link)
					: &calls->table[WEFT__CALLS - calls->free_count];

	calls->free_count--;
	*call = (struct weft_call){.context = context,
				   .to = to->link,
				   .endpoint = rx->channel->endpoints[context->index],
				   .request_id = to->request_id,
				   .deadline_ns = weft_rx_deadline(rx),
				   .timeout_ns = loan   ? loan->timeout_ns
						 : lane ? lane->timeout_ns
							: 0,
				   .lane = to->lane,
				   .class_ = to->class_};
	weft_list_init(&call->link);
	weft__gauge_add(&call->endpoint->unanswered, 1);
	if (rx->channel->opts.flags & WEFT_CHANNEL_FAIR_CALLS)
		weft__fair_calls_add(call, client_of(call->endpoint, loan, lane));
	if (weft__trace_is_on())
		weft__serve_deferred(call);
	return call;
}

/* A request may have been sent for its effect, so reading ahead to its sender's close must not keep it from being deferred. */
static bool may_defer_orphan(const struct weft_rx *rx, const struct weft__call_table *calls)
{
	const struct weft_loan *loan = (const struct weft_loan *)(uintptr_t)rx->reserved[WEFT__RX_LOAN];

	return loan && loan->queued_at && calls->free_count > WEFT__CALLS / 2;
}

int weft_rx_defer(struct weft_rx *rx, struct weft_call **out)
{
	struct weft__call_table *calls = &weft__channels(weft__context_of(rx->worker))->calls;
	struct weft__reply_to to = {0};
	struct weft__caller *caller;
	int rc = weft__reply_to(rx, &to);

	if (rc == -WEFT_EPEERRESET && may_defer_orphan(rx, calls)) {
		*out = take_call(rx, &to);
		return 0;
	}
	if (rc < 0)
		return rc;
	if (!to.link->users.caller)
		weft__caller_join(to.link);
	caller = to.link->users.caller;
	if (!caller || !weft__may_have_more(caller->call_count, calls->free_count, calls->caller_count))
		return weft__answered(rx, weft_set_error_static(WEFT_EAGAIN,
								"too many deferred requests wait for a reply"));
	*out = take_call(rx, &to);
	(*out)->caller = caller;
	calls->caller_count += !caller->call_count++;
	to.link->users.call_count++;
	weft_list_push_back(&caller->calls, &(*out)->link);
	return 0;
}

static void give_back(struct weft_call *call)
{
	struct weft__context *context = call->context;
	struct weft__call_table *calls = &weft__channels(context)->calls;
	struct weft__caller *caller = call->caller;

	WEFT_DASSERT((!caller || caller->call_count > 0) && calls->free_count < WEFT__CALLS);
	if (call->flow)
		weft__fair_calls_end(call);
	if (call->endpoint)
		weft__gauge_add(&call->endpoint->unanswered, -1);
	if (call->endpoint && call->started_ns)
		weft__shedder_on_served(&call->endpoint->call_shedder,
					weft_worker_renew_now(context->worker) - call->started_ns);
	weft_list_remove(&call->link);
	weft_list_push_front(&calls->free, &call->link);
	calls->free_count++;
	if (call->to)
		call->to->users.call_count--;
	if (!caller || --caller->call_count)
		return;
	calls->caller_count--;
	if (!caller->link_count)
		forget(context, caller);
}

static void finish_span(struct weft_call *call, int status)
{
	struct weft_trace_context context;

	if (!call->span)
		return;
	weft_call_trace(call, &context); /* which restores the tracestate */
	call->span->context = context;
	weft__span_finish(call->span, status);
}

int weft_call_reply(struct weft_call *call, int status, const void *data, size_t len_bytes)
{
	struct weft__reply_to to = {call->to, call->request_id, call->lane, call->class_, call->deadline_ns};
	int32_t code = status;
	int rc;

	WEFT__ASSERT_OWNER(call->context);
	finish_span(call, status);
	give_back(call);
	if (!to.link)
		return weft_set_error_static(WEFT_EPEERRESET, "the requester is gone");
	rc = status < 0 ? weft__reply_copy(&to, true, &code, sizeof code)
			: weft__reply_copy(&to, false, data, len_bytes);
	if (rc < 0)
		(void)weft__reply_fail(&to, rc);
	return rc;
}

int weft_call_reply_loan(struct weft_call *call, struct weft_loan *loan)
{
	struct weft__reply_to to = {call->to, call->request_id, call->lane, call->class_, call->deadline_ns};
	struct weft_buf *buf;
	int rc;

	WEFT__ASSERT_OWNER(call->context);
	buf = to.link ? weft__loan_lendable(loan, to.link->path) : NULL;
	if (buf) {
		finish_span(call, 0);
		give_back(call);
		rc = weft__reply_send(&to, false, NULL, buf, loan->len_bytes);
		if (rc < 0)
			(void)weft__reply_fail(&to, rc);
	} else {
		rc = weft_call_reply(call, 0, loan->data, loan->len_bytes);
	}
	weft_loan_release(loan);
	return rc;
}

int weft_call_reply_error_info(struct weft_call *call, const struct weft_error_info *error)
{
	struct weft__reply_to to = {call->to, call->request_id, call->lane, call->class_, call->deadline_ns};
	int rc;

	WEFT__ASSERT_OWNER(call->context);
	if (call->span && error->message)
		weft_span_attribute(call->span, "error.message", error->message);
	rc = to.link ? weft__reply_error_info(&to, error) : -WEFT_EPEERRESET;
	if (rc < 0) /* the call ends either way, and a bare code is better than no answer */
		return weft_call_reply(call, error->code < 0 ? error->code : -WEFT_EINVAL, NULL, 0) ?: rc;
	finish_span(call, error->code);
	give_back(call);
	return 0;
}
