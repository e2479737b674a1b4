/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A queued request is a loan in its endpoint's list of waiting messages. So it keeps its place among its client's messages, and
 * its share of the sender's window. Beyond the table of loans it is copied to the heap: a worker that stopped reading would miss
 * ACKs and cancellations too, and its peers would time out.
 */
#include "channel/backlog.h"

#include "channel/deadline.h"
#include "channel/deliver.h"
#include "channel/link_overload.h"
#include "channel/loan.h"
#include "channel/traced.h"
#include "channel/transfer_share.h"
#include "link/promise.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define BUSY_DIVISOR 4u
#define BUSY_BURST_NS UINT64_C(20000000)
#define BATCH_NS (WEFT__SLOW_HANDLER_NS / 2)
#define FAST_SLICE_NS UINT64_C(1000000)
#define CHEAP_HANDLER_NS UINT64_C(5000) /* below this, queueing adds much to the cost of a request */
#define RESERVED_LOANS 640              /* for the handlers, and for other channels */
#define HEAP_SHARE 4u                   /* of memory_max_bytes */
/* A stall costs one unbatched reply for each STALL_NS_PER_REQUEST of it, within these bounds. */
#define PROBATION_MIN 64u
#define PROBATION_MAX 65536u
#define STALL_NS_PER_REQUEST 8000u

void weft__backlog_init(struct weft__context *context)
{
	struct weft__reply_batch *batch = &weft__channels(context)->replies;
	struct weft_clock *clock = weft_worker_clock(context->worker);

	batch->virtual_clock = weft_clock_is_virtual(clock) ? clock : NULL;
	batch->span_ticks = batch->virtual_clock ? BATCH_NS : BATCH_NS * 1024 / (uint64_t)weft_clock_ticks_to_ns(1024);
	weft__channels(context)->backlog.served_ns = weft_clock_now(clock);
	weft__backlog_begin(context, 0);
}

void weft__backlog_begin(struct weft__context *context, uint64_t stall_ns)
{
	struct weft__backlog *backlog = &weft__channels(context)->backlog;
	unsigned int probation = (unsigned int)MIN(PROBATION_MIN + stall_ns / STALL_NS_PER_REQUEST, PROBATION_MAX);

	backlog->probation = MAX(backlog->probation, probation);
}

/* ---- batches of replies ---- */

void weft__batch_flush(struct weft__context *context)
{
	struct weft__reply_batch *batch = &weft__channels(context)->replies;

	batch->is_flush_due = false;
	batch->batch_count = 0;
	for (unsigned int i = 0; i < context->port_count; i++)
		if (context->ports[i]->flush_due)
			context->ports[i]->flush(context->ports[i]);
}

__attribute__((noinline)) void weft__batch_expire(struct weft__context *context)
{
	struct weft__reply_batch *batch = &weft__channels(context)->replies;
	uint64_t spans = (weft__batch_ticks(batch) - batch->end_ticks) / batch->span_ticks;

	if (spans)
		weft__backlog_begin(context, spans * BATCH_NS);
	if (batch->is_flush_due)
		weft__batch_flush(context);
	batch->end_ticks = weft__batch_ticks(batch) + batch->span_ticks;
}

/* ---- queueing ---- */

/* A client gets one share and keeps its order, however many senders it opens and closes. */
static struct weft__fair_flow *find_flow(const struct weft__rx_lane *lane, const struct weft__endpoint *endpoint)
{
	const struct weft__link *link = lane->link;

	for (unsigned int id = 0; id < link->lanes.number_count; id++) {
		const struct weft__rx_lane *other = weft__rx_lane_at(link, id);

		if (other && other != lane && other->endpoint == endpoint &&
		    strcmp(other->terms.channel, lane->terms.channel) == 0)
			return other->flow;
	}
	if (!endpoint || !link->promises.waiting_closed)
		return NULL;
	WEFT_LIST_FOR_EACH(at, &weft__channels(link->context)->loans.orphans) {
		const struct weft_loan *loan = WEFT_CONTAINER_OF(at, struct weft_loan, in_lane);

		if (loan->waits_of == link && loan->queued_at == endpoint)
			return loan->flow;
	}
	return NULL;
}

struct weft__fair_flow *weft__backlog_flow_for(const struct weft__rx_lane *lane, const struct weft__endpoint *endpoint)
{
	struct weft__fair_flow *flow = find_flow(lane, endpoint);

	if (!flow)
		return weft__fair_flow_new();
	flow->refs++;
	return flow;
}

static long room_of(const struct weft__context *context)
{
	const struct weft__promises *promises = &weft__links(context)->promises;

	return (long)promises->free_loans - (long)promises->promised - RESERVED_LOANS;
}

static bool has_heap_room(const struct weft__context *context, unsigned int shares)
{
	return weft__channels(context)->loans.heap_bytes < context->node->opts.memory_max_bytes / HEAP_SHARE * shares;
}

bool weft__backlog_is_full(const struct weft__context *context)
{
	return room_of(context) < WEFT__RX_BURST && !has_heap_room(context, 1);
}

/* Cheap handlers must be able to empty the backlog, or the worker would never stop copying. */
bool weft__backlog_reads_ahead(const struct weft__context *context)
{
	const struct weft__backlog *backlog = &weft__channels(context)->backlog;

	return !weft__backlog_is_full(context) &&
	       (backlog->probation || backlog->service_ns >= CHEAP_HANDLER_NS ||
		backlog->count < WEFT__LOANS - RESERVED_LOANS - WEFT__RX_BURST || weft__replies_pile_up(context));
}

/* A turn may read a few bursts into a full backlog before it serves, so an endpoint that has a queue may exceed the limit. */
bool weft__backlog_takes(const struct weft__rx_lane *lane)
{
	const struct weft__endpoint *endpoint = lane ? lane->endpoint : NULL;

	return endpoint && !endpoint->channel->is_internal && endpoint->calls.handler && !endpoint->calls.place &&
	       weft_list_empty(&endpoint->posted) &&
	       (room_of(endpoint->context) > 0 || has_heap_room(endpoint->context, endpoint->queued_count ? 2 : 1));
}

/* How long a new request of the flow would wait, if the other busy flows stay busy. */
static uint64_t expected_wait_ns(const struct weft__endpoint *endpoint, const struct weft__fair_flow *flow)
{
	/* A flow within its share goes first. A single request ahead may be shed itself, and the server would then idle. */
	if (flow->finish_ns < endpoint->fair.virtual_ns || flow->count < 2)
		return 0;
	return MIN(flow->count * flow->service_ns * endpoint->fair.flow_count,
		   endpoint->queued_count * endpoint->shedder.service_ns);
}

/* Messages that came while there was no handler are in no flow, and the new request must not overtake them. */
static void keep_order(struct weft__endpoint *endpoint, const struct weft_loan *loan)
{
	if (loan->link.prev == &endpoint->unexpected ||
	    WEFT_CONTAINER_OF(loan->link.prev, struct weft_loan, link)->queued_at)
		return;
	endpoint->fifo_count = 0;
	WEFT_LIST_FOR_EACH(at, &endpoint->unexpected)
		endpoint->fifo_count++;
}

void weft__backlog_add(struct weft__rx_lane *lane, struct weft_rx *rx, const struct weft_rx_frame *frame,
		       uint64_t timeout_ns)
{
	struct weft__endpoint *endpoint = lane->endpoint;
	struct weft__backlog *backlog = &weft__channels(endpoint->context)->backlog;
	struct weft_loan *loan;

	rx->reserved[WEFT__RX_STATE] = 0;
	if (timeout_ns &&
	    weft__shedder_refuses(&endpoint->shedder, expected_wait_ns(endpoint, lane->flow), lane->flow->service_ns,
				  lane->deadline_ns - weft_worker_now(rx->worker), timeout_ns)) {
		endpoint->metrics->shed++;
		(void)weft_reply_error(rx, -WEFT_ETIMEDOUT);
		return;
	}
	if (room_of(endpoint->context) <= 0)
		rx->reserved[WEFT__RX_STATE] = WEFT__RX_TO_HEAP;
	loan = weft__wait_for_taker(lane, rx, frame);
	if (!loan) /* the link has ended for lack of memory */
		return;
	loan->queued_at = endpoint;
	loan->flow = lane->flow;
	weft__fair_push(&endpoint->fair, loan->flow, &loan->in_flow);
	keep_order(endpoint, loan);
	loan->trace = weft__trace_parent(lane, frame);
	endpoint->handler_only = false;
	endpoint->queued_count++;
	weft__gauge_add(&endpoint->unanswered, 1);
	backlog->count++;
}

void weft__backlog_remove(struct weft_loan *loan)
{
	if (!loan->queued_at)
		return;
	WEFT_DASSERT(loan->queued_at->queued_count > 0);
	loan->queued_at->queued_count--;
	weft__fair_remove(&loan->queued_at->fair, loan->flow, &loan->in_flow);
	weft__gauge_add(&loan->queued_at->unanswered, -1);
	weft__channels(loan->context)->backlog.count--;
}

/* ---- serving ---- */

/* A token bucket: a client is busy while it takes more than one part in BUSY_DIVISOR of the worker's time. */
static void update_busy_time(struct weft__fair_flow *flow, uint64_t now_ns)
{
	uint64_t from_ns = MAX(flow->busy_until_ns, now_ns - MIN(now_ns, BUSY_BURST_NS));

	flow->busy_until_ns = MIN(from_ns, now_ns) + BUSY_DIVISOR * flow->service_ns;
}

static bool is_client_busy(const struct weft_loan *loan)
{
	return loan->flow->busy_until_ns > weft_worker_now(loan->context->worker);
}

static void run_handler(struct weft__endpoint *endpoint, const struct weft_loan *loan, struct weft_rx *rx)
{
	struct weft__channels *channels = weft__channels(endpoint->context);
	uint64_t start_ns = weft_worker_renew_now(rx->worker), took_ns;

	loan->flow->refs++; /* the lane may close while the handler polls */
	channels->burst.depth++;
	if (rx->is_request && (weft__trace_is_on() || loan->trace.state != WEFT_TRACE_NONE))
		weft__serve_queued_traced(endpoint, loan, rx);
	else
		endpoint->calls.handler(rx, endpoint->calls.handler_user);
	channels->burst.depth--;
	took_ns = weft_worker_renew_now(rx->worker) - start_ns;
	weft__shedder_on_served(&endpoint->shedder, took_ns);
	channels->backlog.service_ns = endpoint->shedder.service_ns;
	if (endpoint->here)
		weft__fair_charge(&endpoint->fair, loan->flow, took_ns);
	update_busy_time(loan->flow, start_ns + took_ns);
	weft__fair_flow_put(loan->flow);
	if (took_ns >= WEFT__LONG_HANDLER_NS)
		channels->transfer_share.handler_ns += took_ns;
	if (took_ns >= WEFT__SLOW_HANDLER_NS)
		weft__backlog_begin(endpoint->context, took_ns);
	else if (channels->backlog.probation)
		channels->backlog.probation--;
}

void weft__backlog_serve(struct weft__endpoint *endpoint, struct weft_loan *loan)
{
	struct weft__dequeued request = {.deadline_ns = loan->deadline_ns,
					 .timeout_ns = loan->timeout_ns,
					 .service_ns = loan->queued_at ? loan->flow->service_ns : 0,
					 .has_overtaken = &loan->link != endpoint->unexpected.next};
	struct weft_rx rx;

	endpoint->fifo_count -= endpoint->fifo_count > 0;
	weft__rx_of_loan(endpoint, loan, &rx);
	weft__gauge_add(&endpoint->unanswered, 1);
	weft__message_unqueue(loan);
	if (weft__deadline_drops(endpoint, &endpoint->shedder, &request))
		(void)weft_reply_error(&rx, -WEFT_ETIMEDOUT);
	else if (!loan->queued_at)
		endpoint->calls.handler(&rx, endpoint->calls.handler_user);
	else if (!weft__link_sheds_handler(loan->lane, loan->deadline_ns))
		run_handler(endpoint, loan, &rx);
	weft__gauge_add(&endpoint->unanswered, -1);
	weft_loan_release(loan);
}

/*
 * During a pause for transfers, a long request runs only if its client has used less than its share. A channel's only client has
 * nobody to compare with, so it waits if it is busy, or if so many clients wait that none of them can be.
 */
static bool is_paused(const struct weft_loan *loan)
{
	const struct weft__transfer_share *share = &weft__channels(loan->context)->transfer_share;
	const struct weft__fair_queue *fair = &loan->queued_at->fair;

	if (!share->until_ns || loan->flow->service_ns < WEFT__LONG_HANDLER_NS ||
	    loan->flow->finish_ns < fair->virtual_ns)
		return false;
	return fair->flow_count > 1 || share->flow_count >= BUSY_DIVISOR || is_client_busy(loan);
}

/* While replies pile up, a lane's requests wait until its earlier replies have left. */
static bool waits_for_replies(const struct weft_loan *loan)
{
	return loan->lane && weft__replies_pile_up(loan->context) &&
	       (loan->lane->link->lanes.numbers[loan->lane->id].replies || weft__replies_are_full(loan->context));
}

static bool may_run(struct weft_list *in_flow)
{
	const struct weft_loan *loan = WEFT_CONTAINER_OF(in_flow, struct weft_loan, in_flow);

	return loan->deadline_ns <= weft_worker_now(loan->context->worker) ||
	       !(is_paused(loan) || waits_for_replies(loan));
}

/* A full backlog cannot let requests wait. */
static struct weft_loan *next_of(struct weft__endpoint *endpoint)
{
	struct weft__context *context = endpoint->context;
	bool may_wait = (weft__channels(context)->transfer_share.until_ns || weft__replies_pile_up(context)) &&
			!weft__backlog_is_full(context);
	struct weft_list *next;

	if (!endpoint->queued_count || !endpoint->calls.handler)
		return NULL;
	if (endpoint->fifo_count)
		return WEFT_CONTAINER_OF(endpoint->unexpected.next, struct weft_loan, link);
	next = weft__fair_peek(&endpoint->fair, may_wait ? may_run : NULL);
	return next ? WEFT_CONTAINER_OF(next, struct weft_loan, in_flow) : NULL;
}

/* Channels take turns, but one whose next client is busy lets the others go first. */
static struct weft__endpoint *next_endpoint(struct weft__context *context)
{
	struct weft__endpoint *next = NULL;
	bool is_next_busy = true;

	WEFT_LIST_FOR_EACH(at, &weft__channels(context)->endpoints.all) {
		struct weft__endpoint *endpoint = WEFT_CONTAINER_OF(at, struct weft__endpoint, in_context);
		const struct weft_loan *loan = next_of(endpoint);
		bool is_busy = loan && loan->queued_at && is_client_busy(loan);

		if (!loan || (next && (is_busy == is_next_busy ? endpoint->last_slice >= next->last_slice : is_busy)))
			continue;
		next = endpoint;
		is_next_busy = is_busy;
	}
	return next;
}

unsigned int weft__backlog_run(struct weft__context *context)
{
	struct weft__channels *channels = weft__channels(context);
	struct weft__endpoint *endpoint = next_endpoint(context);
	uint64_t start_ns = weft_worker_renew_now(context->worker), batch_ns = start_ns;
	unsigned int count = 0;
	struct weft_loan *loan;

	if (!endpoint)
		return 0;
	endpoint->last_slice = ++channels->backlog.slices;
	endpoint->slice_depth++;
	while ((loan = next_of(endpoint))) {
		uint64_t now_ns;

		channels->replies.is_next_queued = !channels->backlog.probation && endpoint->queued_count > 1;
		weft__backlog_serve(endpoint, loan);
		channels->replies.is_next_queued = false;
		count++;
		now_ns = weft_worker_now(context->worker);
		if (now_ns - start_ns >= (channels->backlog.probation ? WEFT__SLOW_HANDLER_NS : FAST_SLICE_NS))
			break;
		if (now_ns - batch_ns >= BATCH_NS) {
			weft__batch_flush(context);
			batch_ns = now_ns;
		}
	}
	if (!--endpoint->slice_depth && !endpoint->here) /* a handler has closed the channel */
		free(endpoint);
	weft__batch_flush(context);
	return count;
}
