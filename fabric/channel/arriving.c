/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The next message of a lane, while it arrives in chunks (path/direct.h) or by RDMA (weft_driver.offer).
 * Nothing of the lane counts it before it is whole.
 *
 * A posted receive that it fills stays posted, and is still for the first message that is whole: so no peer can hold one. A
 * place hook is asked once, and its answer waits for the message, by whichever path that comes. Answers stand among the
 * endpoint's posted receives, which keeps their messages off the straight way to the handler at no cost to that way.
 */
#include "channel/arriving.h"
#include "channel/deliver.h"

#define OPS_LEFT (WEFT__OPS / 4 * 3) /* by answers, which wait for as long as peers like */

/* ---- what the hook said ---- */

static void end_answer(struct weft_op *op)
{
	struct weft_received nothing = {.data = op->as.posted.buffer};

	if (op->as.posted.done)
		op->as.posted.done(NULL, op->status, &nothing, op->user);
}

/* False: it was not asked, or the link has lost its path meanwhile. */
static bool ask(struct weft__rx_lane *lane, const struct weft_rx *rx, size_t first_bytes)
{
	struct weft__link *link = lane->link;
	struct weft__endpoint *endpoint = lane->endpoint;
	struct weft_placement placement = {0};
	struct weft_rx first = *rx;
	struct weft_op *op;

	if (link->context->ops.free_count <= OPS_LEFT)
		return false;
	op = weft__op_get(link->context, WEFT__OP_ANSWER);
	first.len_bytes = first_bytes;
	op->status = endpoint->calls.place(&first, rx->len_bytes, &placement, endpoint->calls.place_user);
	if (op->status != 0)
		placement = (struct weft_placement){0};
	weft__op_of_placement(op, endpoint, &placement, rx->len_bytes);
	op->end = end_answer;
	op->as.posted.tag = rx->tag;
	op->as.posted.immediate = rx->immediate;
	if (link->state != WEFT__LINK_UP) {
		weft__op_finish(op, -WEFT_EPEERRESET);
		return false;
	}
	weft_list_push_back(&endpoint->posted, &op->link);
	lane->answer = op;
	return true;
}

/* Whether there is an answer for this message. One for another ends: the peer has not sent what it began. */
static bool check_answer(struct weft__rx_lane *lane, const struct weft_rx *rx)
{
	const struct weft_op *op = lane->answer;

	if (op && (op->as.posted.len_bytes != rx->len_bytes || op->as.posted.tag != rx->tag ||
		   op->as.posted.immediate != rx->immediate || rx->is_request))
		weft__arriving_drop(lane, -WEFT_EPROTO);
	return lane->answer;
}

bool weft__arriving_recall(struct weft__rx_lane *lane, const struct weft_rx *rx, struct weft_placement *out, int *rc)
{
	struct weft_op *op = lane->answer;

	if (!check_answer(lane, rx))
		return false;
	*out = (struct weft_placement){op->as.posted.buffer, op->as.posted.done, op->user, op->as.posted.stream};
	*rc = op->status;
	lane->answer = NULL;
	weft__op_put(op);
	return true;
}

/* ---- whose buffer is filled ---- */

bool weft__arriving_begin(struct weft__rx_lane *lane, const struct weft_rx *rx, size_t first_bytes)
{
	struct weft_op *op;

	if (lane->filled) /* the same number on two streams */
		return false;
	if (!check_answer(lane, rx) && lane->endpoint->calls.place && !ask(lane, rx, first_bytes))
		return false;
	op = lane->answer;
	if (!op || op->status == -WEFT_EAGAIN)
		op = weft__posted_find(lane->endpoint, rx->tag);
	if (!op || op->status != 0 || op->as.posted.stream || op->as.posted.filler ||
	    op->as.posted.len_bytes < rx->len_bytes)
		return false;
	op->as.posted.filler = lane;
	lane->filled = op;
	lane->target.buffer = op->as.posted.buffer;
	lane->target.is_exposed = op == lane->answer; /* hooks name shared files, and the windows of one-sided writes */
	return true;
}

void weft__arriving_withdraw(struct weft__rx_lane *lane)
{
	struct weft_port *port;

	if (!lane || !lane->filled)
		return;
	port = lane->target_port;
	lane->link->context->stats.copied_bytes += port ? port->driver->withdraw(port, lane->target_loan_id,
										 lane->target.buffer)
							: weft__direct_withdraw(&lane->target);
	lane->target_port = NULL;
	lane->filled->as.posted.filler = NULL;
	lane->filled = NULL;
}

void weft__arriving_place(struct weft__rx_lane *lane, struct weft_port *port, uint32_t loan_id)
{
	if (!port->driver->place(port, loan_id, lane ? lane->target.buffer : NULL) || !lane) {
		weft__arriving_withdraw(lane);
		return;
	}
	lane->target_port = port;
	lane->target_loan_id = loan_id;
}

/* Whether this frame is the message at the target, which is then free. */
static bool is_at_target(struct weft__rx_lane *lane, const struct weft_rx_frame *frame)
{
	if (!lane->target_port)
		return weft__direct_finish(&lane->target, frame);
	if (!frame->loan_data || frame->path->port != lane->target_port || frame->loan_id != lane->target_loan_id)
		return false;
	lane->target_port = NULL;
	return true;
}

struct weft_op *weft__arriving_finish(struct weft__rx_lane *lane, const struct weft_rx_frame *frame)
{
	struct weft_op *op = is_at_target(lane, frame) ? lane->filled : NULL;

	weft__arriving_withdraw(lane);
	if (!op)
		return NULL;
	if (lane->answer && lane->answer != op)
		weft__op_put(lane->answer);
	lane->answer = NULL;
	return op;
}

void weft__arriving_drop(struct weft__rx_lane *lane, int status)
{
	weft__arriving_withdraw(lane);
	if (lane->answer)
		weft__op_finish(lane->answer, status);
	lane->answer = NULL;
}
