/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ends the requests whose deadlines have passed, or whose replies a failover has lost.
 */
#include "channel/channels.h"
#include "channel/endpoint.h"
#include "channel/request.h"
#include "channel/sender.h"
#include "context/op.h"
#include "link/upcalls.h"

#include <sys/param.h>

/* Ends what is past its deadline; returns the earliest deadline that remains. */
static uint64_t sweep_sender(struct weft_sender *sender, uint64_t now_ns)
{
	uint32_t window = sender->endpoint->channel->opts.request_window;
	uint32_t left = sender->requests_out;
	uint64_t earliest_ns = WEFT_NEVER;

	for (uint32_t i = 0; left && i < window; i++) {
		struct weft_op *op = sender->requests[i].op;

		if (!op)
			continue;
		left--;
		if (op->as.request.deadline_ns <= now_ns) {
			weft__request_finish(op, op->status ? op->status : -WEFT_ETIMEDOUT);
			continue;
		}
		if (op->status) /* marked by weft__requests_reset */
			op->as.request.deadline_ns = 0;
		earliest_ns = MIN(earliest_ns, op->as.request.deadline_ns);
	}
	return earliest_ns;
}

void weft__requests_sweep(struct weft_timer *timer, void *user)
{
	struct weft__context *context = user;
	struct weft__request_set *requests = &weft__channels(context)->requests;
	uint64_t now_ns = weft_worker_now(context->worker), earliest_ns = WEFT_NEVER;

	requests->is_sweep_soon = false;
	WEFT_LIST_FOR_EACH(at, &requests->senders) {
		uint64_t due_ns = sweep_sender(WEFT_CONTAINER_OF(at, struct weft_sender, in_requesters), now_ns);

		earliest_ns = MIN(earliest_ns, due_ns);
	}
	if (earliest_ns != WEFT_NEVER && !requests->is_sweep_soon) /* a callback may have sent a request */
		weft_timer_set(context->worker, timer, MAX(earliest_ns, now_ns + WEFT__SWEEP_NS));
}

void weft__requests_resume(struct weft__tx_lane *lane, uint32_t next_sequence)
{
	struct weft_sender *sender = lane->sender;
	uint32_t window = sender->endpoint->channel->opts.request_window;

	for (uint32_t i = 0; lane == sender->lane0 && sender->requests_out && i < window; i++) {
		struct weft_op *op = sender->requests[i].op;

		if (op && (int32_t)(op->as.request.sequence - next_sequence) < 0)
			weft__request_finish(op, -WEFT_EPEERRESET);
	}
}
