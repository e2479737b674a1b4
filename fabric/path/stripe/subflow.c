/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A subflow's worker sends and receives stripes as ordinary large messages of stream 0, in memory that belongs to the primary.
 */
#include "path/stripe/group.h"
#include "path/transmit/control_frames.h"

#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>

bool weft__subflow_enter(struct weft__subflow *subflow)
{
	if (!subflow->depth && !weft__subflow_acquire(subflow, WEFT__ACCESS_HELD))
		return false;
	subflow->depth++;
	return true;
}

void weft__subflow_leave(struct weft__subflow *subflow)
{
	if (!--subflow->depth)
		weft__subflow_release(subflow);
}

/* The access keeps the primary's port open. */
static void wake_primary(struct weft__subflow *subflow)
{
	if (!weft__subflow_enter(subflow))
		return;
	weft__stripes_wake(subflow->group->port);
	weft__subflow_leave(subflow);
}

static void report_done(struct weft__subflow *subflow, _Atomic uint32_t *done, uint32_t count, _Atomic bool *is_awaited)
{
	/* seq_cst: pairs with await_done() in messages.c, so that one of the two sees the other's store. */
	atomic_store_explicit(done, count, memory_order_seq_cst);
	if (atomic_load_explicit(is_awaited, memory_order_seq_cst))
		wake_primary(subflow);
}

/* ---- sending ---- */

static bool has_unstarted(const struct weft__subflow *subflow)
{
	/* acquire: pairs with the release in weft__stripes_on_split(). */
	return subflow->tx_started != atomic_load_explicit(&subflow->group->tx_count, memory_order_acquire);
}

static void start_stripes(struct weft__subflow *subflow)
{
	struct weft__path *path = subflow->path;

	while (has_unstarted(subflow)) {
		struct weft__tx_stripe *stripe = &subflow->tx[subflow->tx_started % WEFT__TX_STRIPES];
		struct weft_buf *buf = &stripe->external.buf;
		struct weft_tx_frame frame = {.loan = buf, .loan_len_bytes = buf->capacity_bytes};

		if (weft__outgoing_start(path, WEFT_CLASS_NORMAL, &frame) < 0)
			return;
		subflow->tx_started++;
		weft_buf_put(buf);
		if (stripe->yields)
			weft__yield_to(&path->yield, &path->recovery, weft_worker_now(subflow->port->worker));
	}
}

void weft__subflow_on_sent(struct weft__external_buf *external)
{
	struct weft__subflow *subflow = WEFT_CONTAINER_OF(external, struct weft__tx_stripe, external)->subflow;
	uint32_t done = atomic_load_explicit(&subflow->tx_done, memory_order_relaxed);

	while (done != subflow->tx_started && !subflow->tx[done % WEFT__TX_STRIPES].external.buf.refs)
		done++;
	report_done(subflow, &subflow->tx_done, done, &subflow->group->is_tx_awaited);
	if (has_unstarted(subflow))
		weft__stripes_wake(subflow->port);
}

/* ---- receiving ---- */

static struct weft__rx_stripe *stripe_of(const struct weft__path *path, uint32_t sequence)
{
	return &path->subflow->rx[sequence % WEFT__RX_STRIPES];
}

static void finish_stripes(struct weft__path *path, uint32_t asked)
{
	struct weft__subflow *subflow = path->subflow;
	struct weft__incoming *incoming;

	while ((incoming = weft__incoming_whole(path, 0, path->rx.next[0]))) {
		weft__incoming_free(incoming);
		path->ack.immediate |= !--asked; /* the sender's completion waits for it, and no packet follows */
		subflow->port->path_stats.rx_stripes++;
		atomic_store_explicit(&subflow->rx_done_ns, weft_worker_now(subflow->port->worker),
				      memory_order_relaxed);
		report_done(subflow, &subflow->rx_done, ++path->rx.next[0], &subflow->group->is_rx_awaited);
	}
}

int weft__subflow_take(struct weft__path *path, const struct weft__frame *frame)
{
	/* acquire: pairs with the release in ask_subflows() of messages.c. */
	uint32_t asked = atomic_load_explicit(&path->subflow->group->rx_count, memory_order_acquire) - path->rx.next[0];
	uint32_t ahead = frame->sequence - path->rx.next[0];
	int rc;

	if (frame->kind == WEFT__FRAME_MESSAGE || frame->stream || ahead >= asked ||
	    frame->total_bytes != stripe_of(path, frame->sequence)->len_bytes) {
		weft__path_violation(path, "a stripe that was not asked for");
		return -WEFT_EPROTO;
	}
	rc = weft__incoming_take(path, frame);
	if (rc == 1)
		finish_stripes(path, asked);
	return rc;
}

struct weft_buf *weft__subflow_buffer(struct weft__incoming *incoming)
{
	struct weft_buf *buf = &incoming->path->subflow->empty.buf;

	incoming->target = &stripe_of(incoming->path, incoming->sequence)->target;
	incoming->offered = true;
	weft_buf_ref(buf);
	return buf;
}

/* Without access the bytes are dropped. The primary has then left the group, and asks for them again. */
void weft__subflow_store(struct weft__incoming *incoming, uint64_t at, uint64_t end, const void *from)
{
	struct weft__rx_stripe *stripe = stripe_of(incoming->path, incoming->sequence);

	if (!weft__subflow_enter(incoming->path->subflow))
		return;
	if (at > stripe->written_bytes)
		memset(stripe->target.buffer + stripe->written_bytes, 0, at - stripe->written_bytes);
	if (from)
		memcpy(stripe->target.buffer + at, from, end - at);
	stripe->written_bytes = MAX(stripe->written_bytes, end);
	weft__subflow_leave(incoming->path->subflow);
}

/* ---- its end ---- */

void weft__subflow_run(struct weft__subflow *subflow)
{
	if (atomic_load_explicit(&subflow->access, memory_order_relaxed) == WEFT__ACCESS_REVOKED)
		weft__subflow_close(subflow);
	else
		start_stripes(subflow);
}

/* Nothing is drained, and the CLOSE is not repeated: the peer does not wait long for a subflow. */
void weft__subflow_close(struct weft__subflow *subflow)
{
	if (subflow->path->state == WEFT__PATH_UP)
		weft__path_send_close(subflow->path, 0);
	weft__path_free(subflow->path);
}

void weft__subflow_detach(struct weft__subflow *subflow)
{
	weft_list_remove(&subflow->in_port);
	atomic_fetch_sub_explicit(&subflow->path->source->subflows, 1, memory_order_relaxed);
	/* release: pairs with state_of() in group.c. */
	atomic_store_explicit(&subflow->state, WEFT__SUBFLOW_DOWN, memory_order_release);
	wake_primary(subflow);
	weft__stripe_group_put(subflow->group);
}
