/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Direct placement. A message with a target keeps its reassembly buffer untouched, so that it can move back at any
 * time.
 */
#include "path/direct.h"

#include "path/path_private.h"

#include <string.h>

static uint64_t copy_part(const struct weft__incoming *incoming, char *to, const char *from, uint64_t begin,
			  uint64_t end)
{
	end = end < incoming->total_bytes ? end : incoming->total_bytes;
	if (begin >= end)
		return 0;
	memcpy(to + begin, from + begin, end - begin);
	return end - begin;
}

static bool has_grain(const struct weft__incoming *incoming, uint64_t offset_bytes)
{
	uint64_t bit = offset_bytes % WEFT__WINDOW_BYTES / WEFT__GRAIN_BYTES;

	return (incoming->window ? incoming->window->bits : incoming->first_bits)[bit / 64] >> bit % 64 & 1;
}

/* Copies only what has arrived: the gaps hold stale memory. */
static uint64_t move(const struct weft__incoming *incoming, char *to, const char *from)
{
	uint64_t begin = 0, at = incoming->base_bytes, moved_bytes = 0;

	for (; at < incoming->reached_bytes; at += WEFT__GRAIN_BYTES)
		if (!has_grain(incoming, at)) {
			moved_bytes += copy_part(incoming, to, from, begin, at);
			begin = at + WEFT__GRAIN_BYTES;
		}
	return moved_bytes + copy_part(incoming, to, from, begin, at);
}

void weft__direct_enable(struct weft_port *port, size_t above_bytes)
{
	weft__port_of(port)->incoming.offers_above_bytes = above_bytes;
}

bool weft__direct_offer(struct weft_port *port, struct weft__offer *out)
{
	struct weft__incoming *incoming = weft__port_of(port)->incoming.offered;

	if (!incoming)
		return false;
	*out = (struct weft__offer){weft__incoming_frame(incoming), incoming->base_bytes, incoming->buf};
	weft_buf_ref(out->buf); /* a send may end the path meanwhile */
	return true;
}

uint64_t weft__direct_answer(struct weft_port *port, const struct weft__offer *offer, struct weft__target *target)
{
	struct weft__incoming *incoming = weft__port_of(port)->incoming.offered;

	weft__port_of(port)->incoming.offered = NULL;
	weft_buf_put(offer->buf);
	if (incoming && incoming->path->stripes)
		weft__stripes_on_answer(incoming, target);
	if (!incoming || !target)
		return 0;
	incoming->target = target;
	target->incoming = incoming;
	return move(incoming, target->buffer, incoming->buf->data) + weft__stripes_move(incoming);
}

static void part(struct weft__target *target)
{
	target->incoming->target = NULL;
	target->incoming = NULL;
}

bool weft__direct_finish(struct weft__target *target, const struct weft_rx_frame *frame)
{
	if (!target->incoming || frame->loan_data != target->incoming->buf->data)
		return false;
	part(target);
	return true;
}

uint64_t weft__direct_withdraw(struct weft__target *target)
{
	struct weft__incoming *incoming = target->incoming;

	if (!incoming)
		return 0;
	part(target);
	return move(incoming, incoming->buf->data, target->buffer) + weft__stripes_move(incoming);
}

struct weft_buf *weft__direct_buffer(const struct weft_rx_frame *frame)
{
	const struct weft__incoming *incoming = &weft__port_of(frame->path->port)->incoming.table[frame->loan_id];

	WEFT_ASSERT(incoming->lent && incoming->buf->data == frame->loan_data);
	return incoming->buf->pool ? incoming->buf : NULL;
}
