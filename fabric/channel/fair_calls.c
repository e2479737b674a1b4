/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A call is charged from its start until its reply or the next start, whichever is first. That is the time for which it keeps the
 * queue waiting, so a long poll costs its client nothing.
 */
#include "channel/fair_calls.h"

#include "channel/endpoint.h"
#include "channel/reply.h"

#include <string.h>
#include <weft/assert.h>

#define IN_ORDER_NS UINT64_C(5000000) /* a shorter wait is not worth the program's search of its queue */

static struct weft__fair_flow *find_flow(const struct weft__endpoint *endpoint, const char *node)
{
	WEFT_LIST_FOR_EACH(at, &endpoint->lanes) {
		const struct weft__rx_lane *lane = WEFT_CONTAINER_OF(at, struct weft__rx_lane, in_endpoint);

		if (lane->flow->calls && strcmp(lane->link->peer_node, node) == 0)
			return lane->flow->calls;
	}
	return endpoint->fair_calls.queue.flow_count ? weft__calls_find_flow(endpoint, node) : NULL;
}

/* A program knows only a request's node, so all of that node's links and senders share one flow. */
static struct weft__fair_flow *get_flow(const struct weft_call *call)
{
	struct weft__fair_flow *flow = call->to ? find_flow(call->endpoint, call->to->peer_node) : NULL;

	if (!flow)
		return weft__fair_flow_new();
	flow->refs++;
	return flow;
}

void weft__fair_calls_add(struct weft_call *call, struct weft__fair_flow *client)
{
	if (client && !client->calls)
		client->calls = get_flow(call);
	if (!client || !client->calls)
		return;
	call->flow = client->calls;
	call->flow->refs++;
	call->deferred_ns = weft_worker_now(call->context->worker);
	weft__fair_push(&call->endpoint->fair_calls.queue, call->flow, &call->in_flow);
}

static bool is_queued(const struct weft_call *call)
{
	return call->flow && call->deferred_ns != WEFT_NEVER;
}

static void dequeue(struct weft__fair_calls *calls, struct weft_call *call)
{
	if (!is_queued(call))
		return;
	call->deferred_ns = WEFT_NEVER;
	weft__fair_remove(&calls->queue, call->flow, &call->in_flow);
}

static void charge_running(struct weft__fair_calls *calls)
{
	struct weft_call *call = calls->running;

	calls->running = NULL;
	weft__fair_charge(&calls->queue, call->flow,
			  weft_worker_renew_now(call->context->worker) - calls->running_since_ns);
}

void weft__fair_calls_start(struct weft_call *call)
{
	struct weft__fair_calls *calls = &call->endpoint->fair_calls;

	if (!is_queued(call))
		return;
	if (calls->running)
		charge_running(calls);
	dequeue(calls, call);
	if (calls->queue.flow_count > (call->flow->count > 0)) {
		calls->running = call;
		calls->running_since_ns = weft_worker_renew_now(call->context->worker);
	}
}

void weft__fair_calls_end(struct weft_call *call)
{
	struct weft__fair_calls *calls = &call->endpoint->fair_calls;

	if (calls->running == call)
		charge_running(calls);
	dequeue(calls, call);
	(void)weft__fair_peek(&calls->queue, NULL); /* releases the flows that are empty */
	weft__fair_flow_put(call->flow);
	call->flow = NULL;
}

struct weft_call *weft_call_next(struct weft_call *oldest)
{
	struct weft__fair_calls *calls;
	struct weft_call *next;

	WEFT__ASSERT_OWNER(oldest->context);
	if (!is_queued(oldest))
		return oldest;
	calls = &oldest->endpoint->fair_calls;
	if (calls->queue.flow_count < 2 ||
	    weft_worker_renew_now(oldest->context->worker) - oldest->deferred_ns < IN_ORDER_NS)
		return oldest;
	if (calls->running)
		charge_running(calls);
	next = WEFT_CONTAINER_OF(weft__fair_peek(&calls->queue, NULL), struct weft_call, in_flow);
	next->has_overtaken |= next != oldest;
	return next;
}
