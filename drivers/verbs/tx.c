/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending: frames that are ready together share a packet.
 */
#include "verbs/receives.h"
#include "verbs/verbs.h"

#include <string.h>
#include <weft/errors.h>

void weft__verbs_close_packet(struct verbs_path *path)
{
	struct verbs_slot *slot = path->open;

	if (!slot)
		return;
	path->open = NULL;
	weft__verbs_send_slot(path, slot);
	if (path->open_bytes) {
		path->unacked_bytes += path->open_bytes;
		path->unacked_until = path->posted;
		path->open_bytes = 0;
	}
}

uint64_t weft__verbs_unacked_bytes(struct weft_path *base)
{
	struct verbs_path *path = weft__verbs_path_of(base);
	uint64_t loan_bytes = path->lent_bytes + (uint64_t)path->lent_count * VERBS_LEND_BYTES;

	/* Unsignalled sends get no completion any more, so after a goodbye only the layer above knows what was read. */
	if (path->bye_received && path->state != VERBS_UP)
		return path->open_bytes + loan_bytes;
	if (path->unacked_bytes && path->unsignalled && path->state == VERBS_UP && !path->ending &&
	    weft__verbs_has_room(path, VERBS_REQUESTS / 4)) {
		weft__verbs_say(path, VERBS_NOTHING, 0, 0); /* signalled: its completion covers those before it */
		weft__verbs_ring(path->port);
	}
	return path->open_bytes + path->unacked_bytes + loan_bytes;
}

static struct verbs_slot *new_packet(struct verbs_path *path)
{
	struct verbs_slot *slot;

	/* Room for the end of a path and for answers is left. */
	if (!path->window || !weft__verbs_has_room(path, VERBS_REQUESTS / 2) || path->ending)
		return NULL;
	slot = weft__verbs_packet_take(path);
	if (!slot)
		return NULL;
	path->window--;
	slot->len_bytes = 0;
	return slot;
}

/* A packet with room for a frame of len_bytes; NULL: the peer has read too little, or too much is in flight. */
static unsigned char *frame_room(struct verbs_path *path, uint32_t len_bytes)
{
	uint32_t room = weft__verbs_frame_room(len_bytes);
	struct verbs_slot *slot = path->open;

	if (slot && slot->len_bytes + room > VERBS_PACKET_BYTES)
		weft__verbs_close_packet(path);
	if (!path->open)
		path->open = new_packet(path);
	if (!path->open) {
		/* What has come may say that there is room again. */
		weft__verbs_harvest(path->port);
		path->open = new_packet(path);
	}
	slot = path->open;
	if (!slot)
		return NULL;
	slot->len_bytes += room;
	return slot->data + slot->len_bytes - room;
}

static void write_frame(unsigned char *to, uint8_t kind, enum weft_class class_, uint64_t meta, const void *head,
			uint32_t head_len, const void *data, uint32_t data_len)
{
	struct verbs_frame frame = {.kind = kind,
				    .class_ = (uint8_t)class_,
				    .len_bytes = head_len + data_len,
				    .meta = meta};

	memcpy(to, &frame, sizeof frame);
	if (head_len)
		memcpy(to + sizeof frame, head, head_len);
	if (data_len)
		memcpy(to + sizeof frame + head_len, data, data_len);
}

static int put_data(struct verbs_path *path, enum weft_class class_, uint64_t meta, const void *head, uint32_t head_len,
		    const void *data, uint32_t data_len, unsigned int flags)
{
	struct verbs_port *port = path->port;
	unsigned char *to;

	if (path->state != VERBS_UP)
		return -WEFT_EAGAIN;
	to = frame_room(path, head_len + data_len);
	if (!to) {
		port->stats.full++;
		return -WEFT_EAGAIN;
	}
	write_frame(to, VERBS_DATA, class_, meta, head, head_len, data, data_len);
	if (!(flags & WEFT_TX_CONTROL))
		path->open_bytes += weft__verbs_frame_room(head_len + data_len);
	port->stats.tx_frames++;
	port->stats.tx_inline_bytes += head_len + data_len;
	return 0;
}

static int put_loan(struct verbs_path *path, enum weft_class class_, const struct weft_tx_frame *frame)
{
	struct verbs_port *port = path->port;
	unsigned char *to;
	struct verbs_lend lend;
	int rc;

	if (path->state != VERBS_UP)
		return -WEFT_EAGAIN;
	to = frame_room(path, VERBS_LEND_BYTES + frame->head_len_bytes);
	if (!to) {
		port->stats.full++;
		return -WEFT_EAGAIN;
	}
	rc = weft__verbs_lend(path, frame, &lend);
	if (rc < 0) {
		/* The room is left as it was; a packet without frames is not sent. */
		path->open->len_bytes -= weft__verbs_frame_room(VERBS_LEND_BYTES + frame->head_len_bytes);
		if (!path->open->len_bytes) {
			weft__verbs_packet_give(path, path->open);
			path->open = NULL;
			path->window++;
		}
		return rc;
	}
	write_frame(to, VERBS_LEND, class_, frame->meta, &lend, sizeof lend, frame->head, frame->head_len_bytes);
	port->stats.tx_frames++;
	port->stats.tx_loans++;
	port->stats.loan_bytes += frame->loan_len_bytes;
	return 0;
}

static void note_urgent(struct verbs_path *path, enum weft_class class_, unsigned int flags)
{
	if (class_ == WEFT_CLASS_EXPRESS && !(flags & (WEFT_TX_CONTROL | WEFT_TX_NO_THROTTLE)))
		path->short_reads = VERBS_SHORT_READS;
}

/* Sends what is in packets, or holds it back. */
static void settle(struct verbs_path *path, unsigned int flags)
{
	struct verbs_port *port = path->port;

	if (path->open && flags & WEFT_TX_MORE) {
		weft__verbs_note(&port->owing, &path->in_owing);
		port->base.flush_due = true;
	} else {
		weft__verbs_close_packet(path);
	}
	weft__verbs_ring(port);
}

int weft__verbs_send(struct weft_path *base, enum weft_class class_, uint64_t meta, const void *data,
		     uint32_t len_bytes, unsigned int flags)
{
	struct verbs_path *path = weft__verbs_path_of(base);
	int rc;

	if (len_bytes > VERBS_INLINE_MAX)
		return -WEFT_EMSGSIZE;
	rc = put_data(path, class_, meta, NULL, 0, data, len_bytes, flags);
	if (rc == 0)
		note_urgent(path, class_, flags);
	settle(path, flags);
	return rc;
}

static int put_frame(struct verbs_path *path, enum weft_class class_, const struct weft_tx_frame *frame,
		     unsigned int flags)
{
	if (frame->loan) {
		if (frame->head_len_bytes > VERBS_BESIDE_MAX || frame->data_len_bytes ||
		    frame->loan_len_bytes > VERBS_LOAN_MAX_BYTES)
			return -WEFT_EMSGSIZE;
		return put_loan(path, class_, frame);
	}
	if (frame->head_len_bytes > VERBS_INLINE_MAX ||
	    frame->data_len_bytes > VERBS_INLINE_MAX - frame->head_len_bytes)
		return -WEFT_EMSGSIZE;
	return put_data(path, class_, frame->meta, frame->head, frame->head_len_bytes, frame->data,
			frame->data_len_bytes, flags);
}

unsigned int weft__verbs_tx(struct weft_path *base, enum weft_class class_, const struct weft_tx_frame *frames,
			    unsigned int count, unsigned int flags, int *why)
{
	struct verbs_path *path = weft__verbs_path_of(base);
	unsigned int taken = 0;
	int rc = 0;

	while (taken < count && (rc = put_frame(path, class_, &frames[taken], flags)) == 0)
		taken++;
	if (rc < 0 && why)
		*why = rc;
	if (taken && !frames->loan)
		note_urgent(path, class_, flags);
	settle(path, flags);
	return taken;
}

void weft__verbs_return_credits(struct verbs_port *port)
{
	struct weft_list *first;

	weft__verbs_refill(port);
	while ((first = weft_list_pop_front(&port->owing))) {
		struct verbs_path *path = WEFT_CONTAINER_OF(first, struct verbs_path, in_owing);

		weft__verbs_close_packet(path);
		if (path->owed >= VERBS_WINDOW / 2 && !path->ending && path->state <= VERBS_UP)
			weft__verbs_say(path, VERBS_NOTHING, 0, 0);
	}
	weft__verbs_ring(port);
	port->base.flush_due = false;
}

void weft__verbs_flush(struct weft_port *base)
{
	weft__verbs_return_credits(weft__verbs_port_of(base));
}
