/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A channel as one worker sees it: where its messages go, and the lanes that peers opened on it.
 */
#include "channel/endpoint.h"

#include "channel/arriving.h"
#include "channel/channels.h"
#include "channel/deliver.h"
#include "channel/loan.h"
#include "channel/peers.h"
#include "channel/placing.h"
#include "channel/reply.h"
#include "channel/sender.h"
#include "link/flush.h"
#include "link/rx.h"
#include "link/upcalls.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

struct weft__endpoint *weft__endpoint_named(struct weft__context *context, const char *name)
{
	WEFT_LIST_FOR_EACH(at, &weft__channels(context)->endpoints.all) {
		struct weft__endpoint *endpoint = WEFT_CONTAINER_OF(at, struct weft__endpoint, in_context);

		if (strcmp(endpoint->channel->name, name) == 0)
			return endpoint;
	}
	return NULL;
}

bool weft__endpoint_receives(const struct weft__endpoint *endpoint)
{
	return endpoint->calls.handler || endpoint->calls.place || endpoint->posts;
}

const struct weft_channel_opts *weft__endpoint_opts(const struct weft__endpoint *endpoint)
{
	return &endpoint->channel->opts;
}

bool weft__endpoint_has_handler(const struct weft__endpoint *endpoint)
{
	return endpoint->calls.handler;
}

bool weft__endpoint_watches_peers(const struct weft__endpoint *endpoint)
{
	return endpoint->calls.on_peer;
}

void weft__endpoint_add_lane(struct weft__endpoint *endpoint, struct weft__rx_lane *lane)
{
	const struct weft__link *link = lane->link;

	lane->origin = (struct weft__rx_origin){link->peer_node, link->peer_incarnation, endpoint->channel,
						link->context->worker};
	weft_list_push_back(&endpoint->lanes, &lane->in_endpoint);
	weft__gauge_add(&endpoint->lane_count, 1);
	weft__rx_lane_attach(lane, endpoint);
	weft__peer_came(lane);
}

static void remove_lane(struct weft__rx_lane *lane)
{
	weft__rx_lane_last_credit(lane);
	weft__arriving_drop(lane, -WEFT_ECLOSED);
	while (!weft_list_empty(&lane->unexpected))
		weft__loan_free(WEFT_CONTAINER_OF(lane->unexpected.next, struct weft_loan, in_lane));
	weft_list_remove(&lane->in_endpoint);
	lane->flow->finish_ns = 0; /* the next channel of this name has its own virtual time */
	if (lane->flow->calls)
		lane->flow->calls->finish_ns = 0;
	weft__rx_lane_detach(lane);
}

/* Lanes that were opened before there was such a channel here, also of links that look for another path. */
static void attach_waiting(struct weft__endpoint *endpoint)
{
	WEFT_LIST_FOR_EACH(at, &weft__links(endpoint->context)->table.all) {
		struct weft__link *link = WEFT_CONTAINER_OF(at, struct weft__link, in_context);
		bool stands = link->state == WEFT__LINK_UP || link->state == WEFT__LINK_FAILOVER;

		for (unsigned int i = 0; i < WEFT__LINK_LANES && stands; i++) {
			struct weft__rx_lane *lane = weft__rx_lane_at(link, i);

			if (lane && !lane->endpoint && strcmp(lane->terms.channel, endpoint->channel->name) == 0)
				weft__endpoint_add_lane(endpoint, lane);
		}
	}
}

int weft__endpoint_new(struct weft__context *context, struct weft_channel *channel)
{
	struct weft__endpoint *endpoint = calloc(1, sizeof *endpoint);

	if (!endpoint)
		return weft_set_error(WEFT_ENOMEM, "no memory for channel \"%s\"", channel->name);
	endpoint->channel = channel;
	endpoint->context = context;
	endpoint->count_transfers.run = weft__endpoint_count_transfers;
	endpoint->metrics = weft__context_record(context, WEFT__GROUP_CHANNEL, sizeof *endpoint->metrics,
						 channel->name);
	weft_list_init(&endpoint->in_context);
	weft_list_init(&endpoint->lanes);
	weft_list_init(&endpoint->notes);
	weft_list_init(&endpoint->posted);
	weft_list_init(&endpoint->unexpected);
	weft_list_init(&endpoint->senders);
	atomic_fetch_add_explicit(&channel->refs, 1, memory_order_relaxed);
	channel->endpoints[context->index] = endpoint;
	return 0;
}

void weft__endpoint_arrive(struct weft_work_item *arrival, unsigned int events)
{
	struct weft__endpoint *endpoint = WEFT_CONTAINER_OF(arrival, struct weft__endpoint, arrival);

	(void)events;
	endpoint->here = true;
	weft_list_push_back(&weft__channels(endpoint->context)->endpoints.all, &endpoint->in_context);
	attach_waiting(endpoint);
}

void weft__endpoint_receiving(struct weft__endpoint *endpoint)
{
	if (endpoint->posts)
		return;
	endpoint->posts = true;
	WEFT_LIST_FOR_EACH(at, &endpoint->lanes)
		weft__rx_lane_credit(WEFT_CONTAINER_OF(at, struct weft__rx_lane, in_endpoint), true);
}

/* Ends all that is open on it. */
static void empty(struct weft__endpoint *endpoint)
{
	struct weft__endpoint *next;

	while (!weft_list_empty(&endpoint->senders)) {
		struct weft_sender *sender = WEFT_CONTAINER_OF(endpoint->senders.next, struct weft_sender, in_endpoint);

		weft_sender_close(&sender);
	}
	endpoint->calls.on_peer = NULL;
	weft__notes_drop(endpoint);
	weft__placing_drop(endpoint);
	weft__calls_forget_endpoint(endpoint);
	while (!weft_list_empty(&endpoint->lanes))
		remove_lane(WEFT_CONTAINER_OF(endpoint->lanes.next, struct weft__rx_lane, in_endpoint));
	while (!weft_list_empty(&endpoint->unexpected))
		weft__loan_free(WEFT_CONTAINER_OF(endpoint->unexpected.next, struct weft_loan, link));
	weft__fair_release(&endpoint->fair);
	weft__fair_release(&endpoint->fair_calls.queue);
	while (!weft_list_empty(&endpoint->posted))
		weft__op_finish(WEFT_CONTAINER_OF(endpoint->posted.next, struct weft_op, link), -WEFT_ECLOSED);
	/* Their callbacks must come before the channel's memory goes. */
	weft__ops_run_finished(endpoint->context, WEFT__OPS);
	weft_list_remove(&endpoint->in_context);
	/* Opened again here, while another thread's close was on its way. */
	next = weft__endpoint_named(endpoint->context, endpoint->channel->name);
	if (next)
		attach_waiting(next);
}

void weft__endpoint_drop(struct weft__endpoint *endpoint)
{
	if (endpoint->here)
		empty(endpoint);
	else
		weft_work_cancel(endpoint->context->worker, &endpoint->arrival);
	endpoint->channel->endpoints[endpoint->context->index] = NULL;
	weft_work_cancel(endpoint->context->worker, &endpoint->count_transfers);
	weft__channel_unref(endpoint->channel);
	weft__metrics_close(endpoint->blocked_by.series);
	weft__metrics_close(endpoint->metrics);
	endpoint->here = false;
	if (!endpoint->slice_depth)
		free(endpoint);
}

void weft__endpoint_leave(struct weft_work_item *leaving, unsigned int events)
{
	(void)events;
	weft__endpoint_drop(WEFT_CONTAINER_OF(leaving, struct weft__endpoint, leaving));
}

static unsigned int run_endpoint(struct weft__context *context, struct weft__endpoint *endpoint, unsigned int max)
{
	unsigned int count = endpoint->queued_count ? 0 : weft__endpoint_run_unexpected(endpoint, max);

	weft__channels(context)->endpoints.is_due |= endpoint->calls.handler && !weft_list_empty(&endpoint->unexpected);
	/* A peer's end comes after its messages. A backlog may never be empty, but only those of closed lanes matter. */
	if (!endpoint->calls.handler || weft_list_empty(&endpoint->unexpected) ||
	    (endpoint->queued_count && weft_list_empty(&weft__channels(context)->loans.orphans)))
		count += weft__notes_run(endpoint, max);
	weft__channels(context)->endpoints.is_due |= !weft_list_empty(&endpoint->notes);
	return count;
}

/* Callbacks may close any channel but their own, and open others: so the walk keeps no place in the list, but takes the first
 * each time and puts it last. Where some were closed meanwhile, others have a second turn. */
unsigned int weft__endpoints_run(struct weft__context *context, unsigned int max)
{
	struct weft__channels *channels = weft__channels(context);
	unsigned int count = 0, left = 0;

	channels->endpoints.is_due = false;
	WEFT_LIST_FOR_EACH(at, &channels->endpoints.all)
		left++;
	for (; left && !weft_list_empty(&channels->endpoints.all); left--) {
		struct weft_list *first = weft_list_pop_front(&channels->endpoints.all);

		weft_list_push_back(&channels->endpoints.all, first);
		count += run_endpoint(context, WEFT_CONTAINER_OF(first, struct weft__endpoint, in_context), max);
	}
	return count;
}
