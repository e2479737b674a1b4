/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets at a switch. It answers for leaves that have gone, and shows the resets that it receives to all leaves: only they
 * know whose path one is for.
 */
#include "member/switch_private.h"

/* Paths outlive a restart of the switch, so their leaves get time to return. In ticks, so that a stall does not use it up. */
#define GRACE_TICKS 10u
#define TICK_NS UINT64_C(50000000)
#define SPAN_NS UINT64_C(10000000)
#define RESETS_A_SPAN 16u

void weft__switch_grace_tick(struct weft_timer *timer, void *user)
{
	struct weft_switch *sw = user;

	if (atomic_fetch_add_explicit(&sw->grace_ticks, 1, memory_order_relaxed) < GRACE_TICKS)
		weft_timer_set(sw->opts.runner, timer, weft_clock_now(weft_worker_clock(sw->opts.runner)) + TICK_NS);
}

static bool is_within(struct switch_rate *rate, uint64_t now_ns)
{
	if (now_ns - rate->since_ns >= SPAN_NS)
		*rate = (struct switch_rate){.since_ns = now_ns};
	return rate->count++ < RESETS_A_SPAN;
}

void weft__switch_reset_send(struct weft_switch_queue *queue, const struct switch_leaf *leaf,
			     const struct weft_net_rx *packet)
{
	struct weft_switch *sw = queue->sw;
	unsigned char reset[WEFT_SWITCH_RESET_MAX];
	struct weft_net_tx tx = {.pieces = {{.data = reset}}, .piece_count = 1};
	uint64_t now_ns = weft_worker_now(queue->worker);
	int rc;

	if (!sw->opts.reset || atomic_load_explicit(&leaf->line_count, memory_order_relaxed) ||
	    atomic_load_explicit(&sw->grace_ticks, memory_order_relaxed) <= GRACE_TICKS)
		return;
	tx.pieces[0].len_bytes = sw->opts.reset(packet->data, packet->len_bytes, reset);
	if (!tx.pieces[0].len_bytes || !is_within(&queue->resets_sent, now_ns))
		return;
	queue->card->leaf = 0;
	queue->card->answers = true;
	rc = sw->opts.driver->route_open(queue->card, &packet->from, &tx.route);
	queue->card->answers = false;
	if (rc < 0)
		return;
	weft_net_route_from(tx.route, &packet->to);
	(void)queue->card->tx(queue->card, &tx, 1);
	sw->opts.driver->route_close(&tx.route);
}

bool weft__switch_reset_received(struct weft_switch_queue *queue, const struct weft_net_rx *packet)
{
	struct weft_switch *sw = queue->sw;

	if (!sw->opts.is_reset || !sw->opts.is_reset(packet->data, packet->len_bytes))
		return false;
	if (!is_within(&sw->resets_received, weft_worker_now(queue->worker)))
		return true;
	for (unsigned int i = 1; i < MEMBER_SLOTS; i++)
		if (sw->leaves[i].lines[0])
			weft__switch_hand_over(sw->leaves[i].lines[0], packet);
	return true;
}
