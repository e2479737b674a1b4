/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Receiving: frames are handed up where they lie, in the order of their stream. A loan that is still being read holds up what
 * comes behind it in the same stream, and nothing else.
 */
#include "verbs/receives.h"
#include "verbs/verbs.h"

#include <weft/assert.h>

static struct verbs_incoming *incoming_new(struct verbs_path *path, const struct verbs_read *read, uint8_t stream)
{
	struct verbs_incoming *incoming;

	if (!weft__verbs_may_hold(path))
		return NULL;
	path->places++;
	path->port->free_places--;
	incoming = WEFT_CONTAINER_OF(weft_list_pop_front(&path->port->free_incoming), struct verbs_incoming, link);
	incoming->path = path;
	incoming->read = *read;
	incoming->stream = stream;
	incoming->ready = read->frame.kind == VERBS_DATA;
	incoming->buf = NULL;
	incoming->place = NULL;
	incoming->asked_bytes = 0;
	incoming->reads = 0;
	weft_list_init(&incoming->in_fetching);
	incoming->slot = WEFT_CONTAINER_OF(path->arrived.next, struct verbs_slot, link);
	incoming->slot->refs++;
	weft_list_push_back(&path->held, &incoming->link);
	path->held_count++;
	path->held_of[stream]++;
	path->held_alone += stream >= VERBS_STREAM_ALONE;
	return incoming;
}

/* It is handed up, or nobody wants it. */
static void leave_held(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;

	weft_list_remove(&incoming->link);
	path->held_count--;
	path->held_of[incoming->stream]--;
	path->held_alone -= incoming->stream >= VERBS_STREAM_ALONE;
}

void weft__verbs_incoming_free(struct verbs_incoming *incoming)
{
	struct verbs_path *path = incoming->path;

	if (incoming->buf) {
		path->incoming_bytes -= incoming->read.lend.len_bytes;
		weft_buf_put(incoming->buf);
		incoming->buf = NULL;
	}
	weft_list_remove(&incoming->link);
	weft_list_remove(&incoming->in_fetching);
	weft_list_push_back(&path->port->free_incoming, &incoming->link);
	path->port->free_places++;
	path->places--;
	incoming->path = NULL;
}

void weft__verbs_forget(struct verbs_path *path)
{
	struct weft_list *first;

	WEFT_LIST_FOR_EACH(at, &path->held)
		if (WEFT_CONTAINER_OF(at, struct verbs_incoming, link)->place)
			weft__verbs_unplace(WEFT_CONTAINER_OF(at, struct verbs_incoming, link));
	while ((first = weft_list_pop_front(&path->arrived))) {
		struct verbs_slot *slot = WEFT_CONTAINER_OF(first, struct verbs_slot, link);

		path->arrived_at = 0;
		weft__verbs_slot_put(path->port, slot);
	}
	WEFT_LIST_FOR_EACH(at, &path->held) {
		struct verbs_incoming *incoming = WEFT_CONTAINER_OF(at, struct verbs_incoming, link);

		if (incoming->reads && !path->destroyed)
			continue;
		leave_held(incoming);
		weft__verbs_slot_put(path->port, incoming->slot);
		weft__verbs_incoming_free(incoming);
	}
}

/* ---- one frame up ---- */

static void hand_up(struct verbs_path *path, const struct verbs_read *read, struct verbs_slot *slot,
		    struct weft_rx_frame *frame)
{
	struct verbs_port *port = path->port;

	*frame = (struct weft_rx_frame){.path = &path->base,
					.meta = read->frame.meta,
					.data = read->data,
					.len_bytes = read->len_bytes};
	port->spent[port->spent_count++] = slot;
	port->stats.rx_frames++;
	port->stats.rx_inline_bytes += read->len_bytes;
}

static void hand_up_held(struct verbs_incoming *incoming, struct weft_rx_frame *frame)
{
	struct verbs_path *path = incoming->path;

	leave_held(incoming);
	hand_up(path, &incoming->read, incoming->slot, frame);
	if (!incoming->buf) {
		weft__verbs_incoming_free(incoming);
		return;
	}
	frame->loan_data = incoming->buf->data;
	frame->loan_len_bytes = incoming->read.lend.len_bytes;
	frame->loan_id = (uint32_t)(incoming - path->port->incoming);
	weft_list_push_back(&path->lent_up, &incoming->link);
	path->port->stats.rx_loans++;
	path->port->stats.loan_bytes += frame->loan_len_bytes;
}

/* What has been held and is ready, unless something before it in its stream is not. */
static unsigned int take_held(struct verbs_path *path, struct weft_rx_frame *frames, unsigned int max)
{
	bool blocked[VERBS_STREAMS] = {false}, any = false;
	unsigned int count = 0;

	WEFT_LIST_FOR_EACH(at, &path->held) {
		struct verbs_incoming *incoming = WEFT_CONTAINER_OF(at, struct verbs_incoming, link);
		bool alone = incoming->stream >= VERBS_STREAM_ALONE;

		if (count == max)
			return count;
		if (incoming->ready && !blocked[incoming->stream] && !(alone && any)) {
			hand_up_held(incoming, &frames[count++]);
			continue;
		}
		if (alone)
			break; /* nothing overtakes it */
		blocked[incoming->stream] = any = true;
	}
	path->has_ready = false;
	return count;
}

static bool must_wait(const struct verbs_path *path, uint8_t stream)
{
	return path->held_count && (path->held_alone || stream >= VERBS_STREAM_ALONE || path->held_of[stream]);
}

/* The next frame of the packets that have arrived: whether it was taken, then whether it went up. */
static bool take_frame(struct verbs_path *path, struct weft_rx_frame *frame, bool *up)
{
	struct verbs_port *port = path->port;
	struct verbs_slot *slot = WEFT_CONTAINER_OF(path->arrived.next, struct verbs_slot, link);
	uint32_t at = path->arrived_at;
	struct verbs_incoming *incoming;
	struct verbs_read read;
	uint8_t stream;

	*up = false;
	if (!weft__verbs_frame_read(slot->data, slot->len_bytes, &at, &read) ||
	    (read.frame.kind == VERBS_LEND && path->loans_in == VERBS_LOANS)) {
		port->stats.violations++;
		weft__verbs_path_end(path, WEFT_DOWN_VIOLATION, "the peer sent a malformed frame, or lends too much");
		weft__verbs_forget(path);
		return false;
	}
	stream = port->device->opts.stream_of(read.frame.meta, read.frame.class_);
	if (read.frame.kind == VERBS_DATA && read.frame.class_ == WEFT_CLASS_EXPRESS && stream < VERBS_STREAM_ANSWERS)
		path->short_reads = VERBS_SHORT_READS;
	if (read.frame.kind == VERBS_LEND || must_wait(path, stream)) {
		incoming = incoming_new(path, &read, stream);
		if (!incoming)
			return false; /* until something of it was handed up, or given back */
		if (read.frame.kind == VERBS_LEND) {
			path->loans_in++;
			weft__verbs_fetch(incoming);
		}
	} else {
		slot->refs++;
		hand_up(path, &read, slot, frame);
		*up = true;
	}
	path->arrived_at = at;
	if (at == slot->len_bytes) {
		path->arrived_at = 0;
		weft_list_remove(&slot->link);
		weft__verbs_slot_put(port, slot);
	}
	return true;
}

static unsigned int take_from(struct verbs_path *path, struct weft_rx_frame *frames, unsigned int max)
{
	unsigned int count = path->has_ready ? take_held(path, frames, max) : 0;
	bool up;

	while (count < max && !weft_list_empty(&path->arrived) && take_frame(path, &frames[count], &up))
		count += up;
	return count;
}

unsigned int weft__verbs_rx(struct weft_port *base, struct weft_rx_frame *frames, unsigned int max)
{
	struct verbs_port *port = weft__verbs_port_of(base);
	struct weft_list active;
	struct weft_list *first;
	unsigned int count = 0;

	for (unsigned int i = 0; i < port->spent_count; i++)
		weft__verbs_slot_put(port, port->spent[i]);
	port->spent_count = 0;
	weft__verbs_harvest(port);
	if (WEFT_UNLIKELY(!weft_list_empty(&port->changed)))
		weft__verbs_report_changes(port);
	if (WEFT_UNLIKELY(!weft_list_empty(&port->starved)))
		weft__verbs_retry_starved(port);
	max = max < VERBS_BURST ? max : VERBS_BURST;
	weft_list_init(&active);
	while (count < max && (first = weft_list_pop_front(&port->active))) {
		struct verbs_path *path = WEFT_CONTAINER_OF(first, struct verbs_path, in_active);

		if (path->state == VERBS_UP)
			count += take_from(path, frames + count, max - count);
		if (path->state <= VERBS_UP && (!weft_list_empty(&path->arrived) || path->has_ready))
			weft__verbs_note(&active, &path->in_active);
	}
	while ((first = weft_list_pop_front(&active)))
		weft_list_push_back(&port->active, first);
	if (!weft_list_empty(&port->owing))
		weft__verbs_return_credits(port);
	else
		weft__verbs_ring(port);
	return count;
}

void weft__verbs_release(struct weft_path *base, uint32_t loan_id)
{
	struct verbs_port *port = weft__verbs_path_of(base)->port;

	/* Each once. */
	WEFT_ASSERT(loan_id < VERBS_INCOMING && port->incoming[loan_id].path == weft__verbs_path_of(base));
	weft__verbs_incoming_free(&port->incoming[loan_id]);
}
