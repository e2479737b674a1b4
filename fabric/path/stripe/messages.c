/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A striped message stays a message of the primary path. Its receiver grants only the first stripe there, asks for the others with
 * a SPLIT frame, and sends COMPLETE when it has them all. Until then it can grant the rest instead, so no subflow can lose data.
 */
#include "path/stripe/group.h"

#include <string.h>
#include <sys/param.h>

#define PRIMARY_RELIEF_BYTES 49152u /* its stripe is shorter, because it also does the work for the whole message */
#define LEAD_MAX_NS UINT64_C(2000000000)
#define BLOCKING_FACTOR 8u      /* a message queues behind at most this many times its length from other streams */
#define DEFER_BYTES_PER_NS 100u /* at 100 Gb/s, the message takes eight round trips */

static uint64_t stripe_start(uint64_t total_bytes, unsigned int width, unsigned int index)
{
	uint64_t each_bytes = (total_bytes + PRIMARY_RELIEF_BYTES) / width / WEFT__GRAIN_BYTES * WEFT__GRAIN_BYTES;

	if (index == width)
		return total_bytes;
	return index ? index * each_bytes - PRIMARY_RELIEF_BYTES : 0;
}

static uint64_t stripe_len(uint64_t total_bytes, unsigned int width, unsigned int index)
{
	return stripe_start(total_bytes, width, index + 1) - stripe_start(total_bytes, width, index);
}

static uint64_t now_of(const struct weft__stripe_primary *primary)
{
	return weft_worker_now(weft__path_port(primary->path)->worker);
}

/* Whether all subflows have finished with that message. */
static bool is_done(const struct weft__stripe_primary *primary, bool is_tx, uint32_t number)
{
	for (unsigned int i = 1; i < primary->width; i++) {
		const struct weft__subflow *subflow = &primary->group->subflows[i - 1];
		/* seq_cst: pairs with report_done() in subflow.c. */
		uint32_t done = atomic_load_explicit(is_tx ? &subflow->tx_done : &subflow->rx_done,
						     memory_order_seq_cst);

		if ((int32_t)(done - number) <= 0)
			return false;
	}
	return primary->width;
}

/* The same, and if they have not, they will wake the primary. */
static bool await_done(const struct weft__stripe_primary *primary, bool is_tx, uint32_t number)
{
	if (is_done(primary, is_tx, number))
		return true;
	/* seq_cst: pairs with report_done() in subflow.c. */
	atomic_store_explicit(is_tx ? &primary->group->is_tx_awaited : &primary->group->is_rx_awaited, true,
			      memory_order_seq_cst);
	return is_done(primary, is_tx, number);
}

/* ---- the sender ---- */

/* Frames may repeat and overtake each other. One that is ignored makes the receiver fall back. */
void weft__stripes_on_split(struct weft__stripe_primary *primary, const struct weft__frame *frame)
{
	struct weft__outgoing *outgoing = weft__outgoing_find_ungranted(primary->path, frame);
	unsigned int width = atomic_load_explicit(&primary->group->width, memory_order_relaxed);
	uint32_t number = (uint32_t)frame->offset_bytes;

	if (!outgoing || outgoing->is_striped || frame->offset_bytes >> 32 != primary->generation || !width ||
	    outgoing->total_bytes < width * WEFT__STRIPE_MIN_BYTES || number - primary->tx_first >= WEFT__TX_STRIPES ||
	    primary->tx[number % WEFT__TX_STRIPES])
		return;
	outgoing->is_striped = true;
	primary->tx[number % WEFT__TX_STRIPES] = outgoing;
	for (unsigned int i = 1; i < width; i++) {
		struct weft__tx_stripe *stripe = &primary->group->subflows[i - 1].tx[number % WEFT__TX_STRIPES];
		uint64_t at = outgoing->offset_bytes + stripe_start(outgoing->total_bytes, width, i);

		weft__external_buf_init(&stripe->external, outgoing->buf->data + at,
					stripe_len(outgoing->total_bytes, width, i), weft__subflow_on_sent);
		stripe->subflow = &primary->group->subflows[i - 1];
		stripe->yields = weft__port_is_low_latency(weft__path_port(primary->path));
	}
	while (primary->tx_next - primary->tx_first < WEFT__TX_STRIPES &&
	       primary->tx[primary->tx_next % WEFT__TX_STRIPES])
		primary->tx_next++;
	/* release: pairs with has_unstarted() in subflow.c. */
	atomic_store_explicit(&primary->group->tx_count, primary->tx_next, memory_order_release);
	weft__stripe_group_wake(primary->group);
}

static void release_outgoing(struct weft__outgoing **slot)
{
	struct weft__outgoing *outgoing = *slot;

	*slot = NULL;
	outgoing->is_striped = false;
	weft__outgoing_arrived(outgoing, 0, false);
}

static bool has_delivered_message(const struct weft__stripe_primary *primary)
{
	for (unsigned int i = 0; i < WEFT__TX_STRIPES; i++)
		if (primary->tx[i] && primary->tx[i]->arrived_bytes == primary->tx[i]->total_bytes)
			return true;
	return false;
}

static void collect_sent(struct weft__stripe_primary *primary)
{
	while (has_delivered_message(primary)) {
		if (!await_done(primary, true, primary->tx_first)) {
			primary->tx_wait_ns = MIN(primary->tx_wait_ns, now_of(primary));
			return;
		}
		release_outgoing(&primary->tx[primary->tx_first++ % WEFT__TX_STRIPES]);
		primary->tx_wait_ns = WEFT_NEVER;
	}
}

/* ---- the receiver ---- */

static void set_target(struct weft__rx_stripe *stripe, const struct weft__incoming *incoming, unsigned int index)
{
	stripe->target.buffer = (incoming->target ? incoming->target->buffer : incoming->buf->data) +
				stripe_start(incoming->total_bytes, incoming->path->stripes->width, index);
	stripe->target.is_exposed = incoming->target && incoming->target->is_exposed;
}

static void ask_subflows(struct weft__stripe_primary *primary, struct weft__incoming *incoming)
{
	unsigned char *to = weft__control_frame_reserve(primary->path, WEFT__GRANT_BYTES);
	unsigned int slot = primary->rx_next % WEFT__RX_STRIPES;

	if (!to)
		return;
	weft__stripe_frame_write(to, WEFT__FRAME_SPLIT, incoming->stream, incoming->sequence,
				 (uint64_t)primary->generation << 32 | primary->rx_next);
	for (unsigned int i = 1; i < primary->width; i++) {
		struct weft__rx_stripe *stripe = &primary->group->subflows[i - 1].rx[slot];

		*stripe = (struct weft__rx_stripe){.len_bytes = stripe_len(incoming->total_bytes, primary->width, i)};
		set_target(stripe, incoming, i);
	}
	incoming->is_striped = true;
	incoming->own_bytes = stripe_len(incoming->total_bytes, primary->width, 0);
	primary->rx[slot].incoming = incoming;
	primary->rx[slot].split_ns = now_of(primary);
	/* release: pairs with weft__subflow_take(). */
	atomic_store_explicit(&primary->group->rx_count, ++primary->rx_next, memory_order_release);
	if (primary->rx_state != WEFT__STRIPES_WORKING)
		weft__stripes_wake(weft__path_port(primary->path));
}

/* Subflows send in order, whereas the streams of the primary path take turns. */
static bool would_queue(const struct weft__stripe_primary *primary, const struct weft__incoming *incoming)
{
	uint64_t bytes = 0;

	for (uint32_t number = primary->rx_first; number != primary->rx_next; number++) {
		const struct weft__incoming *other = primary->rx[number % WEFT__RX_STRIPES].incoming;

		bytes += other && other->stream != incoming->stream ? other->total_bytes : 0;
	}
	return primary->rx_next - primary->rx_first == WEFT__RX_STRIPES ||
	       bytes > BLOCKING_FACTOR * incoming->total_bytes;
}

/* The primary alone would have to move what arrives before the target is known. For a long message, a round trip is cheaper. */
static bool awaits_target(const struct weft__stripe_primary *primary, const struct weft__incoming *incoming)
{
	if (incoming->granted_bytes > WEFT__UNSCHEDULED_BYTES)
		return false;
	return weft__path_port(primary->path)->incoming.offered == incoming ||
	       (primary->is_placing && !incoming->offered &&
		incoming->total_bytes / DEFER_BYTES_PER_NS >= primary->path->recovery.min_rtt_ns);
}

void weft__stripes_split(struct weft__incoming *incoming)
{
	struct weft__stripe_primary *primary = NULL;

	if (incoming->is_striped || incoming->waits)
		return;
	if (weft__stripes_want(incoming->path, incoming->stream, false, incoming->total_bytes))
		primary = incoming->path->stripes;
	incoming->own_bytes = incoming->total_bytes;
	if (!primary || !primary->width || incoming->total_bytes < primary->width * WEFT__STRIPE_MIN_BYTES ||
	    incoming->granted_bytes >= stripe_len(incoming->total_bytes, primary->width, 0))
		return;
	if (awaits_target(primary, incoming))
		incoming->own_bytes = WEFT__UNSCHEDULED_BYTES;
	else if (!would_queue(primary, incoming))
		ask_subflows(primary, incoming);
}

static uint64_t move_stripes(struct weft__stripe_primary *primary, unsigned int slot)
{
	uint64_t moved_bytes = 0;

	for (unsigned int i = 1; i < primary->width; i++) {
		struct weft__subflow *subflow = &primary->group->subflows[i - 1];
		struct weft__rx_stripe *stripe = &subflow->rx[slot];
		const char *from = stripe->target.buffer;

		(void)weft__subflow_acquire(subflow, WEFT__ACCESS_HELD);
		set_target(stripe, primary->rx[slot].incoming, i);
		memcpy(stripe->target.buffer, from, stripe->written_bytes);
		moved_bytes += stripe->written_bytes;
		weft__subflow_release(subflow);
	}
	return moved_bytes;
}

uint64_t weft__stripes_move(struct weft__incoming *incoming)
{
	for (unsigned int slot = 0; incoming->is_striped && slot < WEFT__RX_STRIPES; slot++)
		if (incoming->path->stripes->rx[slot].incoming == incoming)
			return move_stripes(incoming->path->stripes, slot);
	return 0;
}

void weft__stripes_on_answer(struct weft__incoming *incoming, bool has_target)
{
	incoming->path->stripes->is_placing = has_target;
	if (!incoming->is_striped)
		incoming->own_bytes = incoming->total_bytes;
	weft__path_port(incoming->path)->grants.due = true;
}

/* False: try again in the next turn. */
static bool complete(struct weft__incoming *incoming)
{
	struct weft__path *path = incoming->path;
	struct weft__path_port *port = weft__path_port(path);
	unsigned char *to = port->rx.ready_path || port->incoming.offered
				    ? NULL
				    : weft__control_frame_reserve(path, WEFT__GRANT_BYTES);

	if (!to)
		return false;
	weft__stripe_frame_write(to, WEFT__FRAME_COMPLETE, incoming->stream, incoming->sequence, incoming->own_bytes);
	/* A closing path must deliver the frame, or the sender would report the message as lost. */
	weft__unit_mark_data(path->scheduler.open[WEFT__QUEUE_CONTROL]);
	incoming->is_striped = false;
	weft__incoming_complete(incoming);
	return true;
}

/* Alone, the primary would take `width` times as long as for its own stripes. So it may wait that long for the subflows. */
static void count_lag(struct weft__stripe_primary *primary)
{
	uint64_t end_ns = now_of(primary);

	if (primary->rx_state == WEFT__STRIPES_WORKING) {
		uint64_t age_ns = end_ns - primary->rx[primary->rx_first % WEFT__RX_STRIPES].split_ns;

		primary->lag_ns -= (int64_t)((end_ns - primary->rx_state_ns) * primary->width);
		primary->lag_ns = MAX(primary->lag_ns, -(int64_t)MIN(age_ns * primary->width, LEAD_MAX_NS));
	} else if (primary->rx_state == WEFT__STRIPES_WAITING) {
		if (is_done(primary, false, primary->rx_waited)) { /* a handler may have kept us from noticing */
			end_ns = primary->rx_state_ns;
			for (unsigned int i = 1; i < primary->width; i++)
				end_ns = MAX(end_ns, atomic_load_explicit(&primary->group->subflows[i - 1].rx_done_ns,
									  memory_order_relaxed));
		}
		primary->lag_ns += (int64_t)(end_ns - primary->rx_state_ns);
	}
	primary->rx_state_ns = now_of(primary);
}

static void collect_received(struct weft__stripe_primary *primary)
{
	count_lag(primary);
	primary->rx_state = WEFT__STRIPES_IDLE;
	primary->rx_waited = primary->rx_next - 1;
	for (uint32_t number = primary->rx_first; number != primary->rx_next; number++) {
		struct weft__incoming **slot = &primary->rx[number % WEFT__RX_STRIPES].incoming;

		if (*slot && !weft__incoming_has_own_part(*slot))
			primary->rx_state = WEFT__STRIPES_WORKING;
		else if (*slot && !await_done(primary, false, number))
			primary->rx_state = primary->rx_state ?: WEFT__STRIPES_WAITING;
		else if (*slot && !complete(*slot))
			weft__stripes_wake(weft__path_port(primary->path));
		else
			*slot = NULL;
		primary->rx_first += !*slot && number == primary->rx_first;
	}
}

void weft__stripes_collect(struct weft__stripe_primary *primary)
{
	atomic_store_explicit(&primary->group->is_tx_awaited, false, memory_order_relaxed);
	atomic_store_explicit(&primary->group->is_rx_awaited, false, memory_order_relaxed);
	collect_sent(primary);
	collect_received(primary);
}

void weft__stripes_reclaim(struct weft__stripe_primary *primary)
{
	for (unsigned int i = 0; i < WEFT__TX_STRIPES; i++)
		if (primary->tx[i])
			release_outgoing(&primary->tx[i]);
	for (unsigned int i = 0; i < WEFT__RX_STRIPES; i++) {
		struct weft__incoming *incoming = primary->rx[i].incoming;

		if (!incoming)
			continue;
		primary->rx[i].incoming = NULL;
		incoming->is_striped = false;
		incoming->own_bytes = incoming->total_bytes;
	}
	primary->tx_first = primary->tx_next = primary->rx_first = primary->rx_next = 0;
	primary->rx_state = WEFT__STRIPES_IDLE;
	primary->lag_ns = 0;
}
