/* SPDX-License-Identifier: Apache-2.0 */
/*
 * In-order small messages are delivered straight from the packet, and early ones are held. A packet with a frame that
 * found no space is not acknowledged, so that it is retransmitted.
 */
#include "path/receive/receive.h"

#include "path/fragment.h"
#include "path/receive/deliver.h"
#include "path/recovery/rtt.h"

#include <string.h>
#include <weft/errors.h>

/* No sender that respects its window is further ahead. */
#define AHEAD_MAX (UINT32_C(1) << 20)
/* A gap this long between polls is a local stall, and does not count as the peers' silence. A sleeping worker polls at
 * least once a second, for its paths' timers. */
#define STALL_NS UINT64_C(1500000000)

static void look_for_more(struct weft__path *path, uint8_t stream)
{
	struct weft__path_port *port = weft__path_port(path);

	if (path->rx.held_streams[stream / 64] >> stream % 64 & 1) {
		port->rx.ready_path = path;
		port->rx.ready_stream = stream;
	}
}

/*
 * Takes the next held or reassembled message of the ready stream; false: there is none. With frame NULL, it only
 * checks.
 */
static bool take_ready(struct weft__path_port *port, struct weft_rx_frame *frame)
{
	struct weft__path *path = port->rx.ready_path;
	uint8_t stream = port->rx.ready_stream;
	uint32_t next = path->rx.next[stream];
	struct weft__incoming *incoming = weft__incoming_whole(path, stream, next);
	struct weft__held *held;

	if (!frame && (incoming || weft__reorder_has(path, stream, next)))
		return true;
	held = incoming ? NULL : weft__reorder_take(path, stream, next);
	if (incoming)
		weft__incoming_lend(incoming, frame);
	else if (held)
		weft__path_deliver(path, held->meta, held->data, held->len_bytes, frame);
	if (incoming || held) {
		path->rx.next[stream]++;
		return true;
	}
	port->rx.ready_path = NULL;
	weft__incoming_offer(path, stream);
	if (!path->reorder.count && !path->incoming.count)
		path->rx.held_streams[stream / 64] &= ~(UINT64_C(1) << stream % 64);
	return false;
}

/* ---- frames ---- */

/* How far a message is ahead of the next to be delivered; negative: a duplicate. */
static int32_t ahead(const struct weft__path *path, const struct weft__frame *frame)
{
	return (int32_t)(frame->sequence - path->rx.next[frame->stream]);
}

/* What a frame led to. */
enum outcome {
	TAKEN,     /* nothing to deliver */
	DELIVERED, /* one frame for the layer above */
	REFUSED,   /* no space: the packet must be retransmitted */
	BROKEN,    /* the path has ended over it */
};

static enum outcome take_message(struct weft__path *path, const struct weft__frame *frame, struct weft_rx_frame *up)
{
	int32_t early = ahead(path, frame);

	if (early < 0 || (early && weft__reorder_has(path, frame->stream, frame->sequence)))
		return TAKEN;
	if (early)
		return weft__reorder_insert(path, frame) ? TAKEN : REFUSED;
	if (!up)
		return DELIVERED; /* not yet */
	weft__path_deliver(path, frame->meta, frame->data, frame->len_bytes, up);
	path->rx.next[frame->stream]++;
	look_for_more(path, frame->stream);
	return DELIVERED;
}

static enum outcome take_large(struct weft__path *path, const struct weft__frame *frame)
{
	int32_t early = ahead(path, frame);
	int rc;

	if (early < 0)
		return TAKEN;
	rc = path->subflow ? weft__subflow_take(path, frame) : weft__incoming_take(path, frame);
	if (rc < 0)
		return BROKEN;
	if (!early && rc == 1 && !path->subflow)
		look_for_more(path, frame->stream);
	return rc == 1 ? TAKEN : REFUSED;
}

static enum outcome take_frame(struct weft__path *path, const struct weft__frame *frame, const struct weft__ack *ack,
			       struct weft_rx_frame *up)
{
	bool on_stream = frame->kind == WEFT__FRAME_MESSAGE || frame->kind == WEFT__FRAME_LARGE ||
			 frame->kind == WEFT__FRAME_CHUNK;

	weft__path_port(path)->rx.ack_eliciting |= frame->kind != WEFT__FRAME_ACK && frame->kind != WEFT__FRAME_CLOSE;
	if (frame->stream >= WEFT__STREAMS || (on_stream && ahead(path, frame) > (int32_t)AHEAD_MAX)) {
		weft__path_violation(path, "a sequence number too far ahead, or an invalid stream");
		return BROKEN;
	}
	if (frame->kind == WEFT__FRAME_MESSAGE && frame->len_bytes > WEFT__INLINE_MAX) {
		weft__path_violation(path, "a small message that is too long");
		return BROKEN;
	}
	/* A closing path still needs grants and credit for what it drains. */
	if (path->state != WEFT__PATH_UP && frame->kind != WEFT__FRAME_ACK && frame->kind != WEFT__FRAME_CLOSE &&
	    (on_stream || path->state != WEFT__PATH_CLOSING)) {
		if (on_stream && !path->lifecycle.close_ns)
			path->lifecycle.close_ns = path->lifecycle.last_rx_ns;
		return on_stream ? REFUSED : TAKEN; /* the sender must not think that it arrived */
	}
	switch (frame->kind) {
	case WEFT__FRAME_MESSAGE:
		return WEFT_UNLIKELY(path->subflow) ? take_large(path, frame) : take_message(path, frame, up);
	case WEFT__FRAME_LARGE:
	case WEFT__FRAME_CHUNK:
		return take_large(path, frame);
	case WEFT__FRAME_GRANT:
		weft__outgoing_granted(path, frame);
		return path->state != WEFT__PATH_ENDED ? TAKEN : BROKEN;
	case WEFT__FRAME_ALLOW:
	case WEFT__FRAME_CREDIT:
	case WEFT__FRAME_REPLY_GRANT:
		weft__admission_on_frame(path, frame);
		return path->state != WEFT__PATH_ENDED ? TAKEN : BROKEN;
	case WEFT__FRAME_SUBFLOWS:
	case WEFT__FRAME_SPLIT:
	case WEFT__FRAME_COMPLETE:
		weft__stripes_on_frame(path, frame);
		return path->state != WEFT__PATH_ENDED ? TAKEN : BROKEN;
	case WEFT__FRAME_RETURN:
		weft__credit_on_return(path, frame);
		return TAKEN;
	case WEFT__FRAME_ACK:
		return path->state == WEFT__PATH_ENDED || weft__ack_receive(path, ack) ? TAKEN : BROKEN;
	case WEFT__FRAME_CLOSE:
		weft__path_closed_by_peer(path);
		return BROKEN;
	case WEFT__FRAME_PING:
		return TAKEN;
	}
	return BROKEN;
}

/* ---- packets ---- */

/* The path of a valid, new packet; NULL: the packet is dropped. */
static struct weft__path *packet_begin(struct weft__path_port *port, struct weft_net_rx *packet)
{
	struct weft__packet_header header;
	struct weft__path *path;

	if (WEFT_UNLIKELY(port->rx.prepares_packets) && !weft__prepare_packet(port, packet))
		return NULL;
	if (WEFT_UNLIKELY(weft__is_fragment(packet)) && !weft__fragment_take(port))
		return NULL;
	if (weft__packet_header_read(packet->data, packet->len_bytes, &header) < 0 || header.form != WEFT__FORM_PATH ||
	    !(path = weft__path_by_id(port, header.path)) || path->state == WEFT__PATH_ENDED ||
	    !weft__path_is_from_peer(path, packet) || !weft__packet_open(path, packet)) {
		weft__packet_reject(port, packet);
		return NULL;
	}
	port->path_stats.rx_packets++;
	if (!weft__ranges_is_new(&path->ack.received, header.number)) {
		port->path_stats.doubles++;
		path->ack.pending += path->ack.received.count != 0; /* our acknowledgement was lost, it seems */
		path->ack.immediate = true;
		weft__path_dirty(path);
		return NULL;
	}
	path->lifecycle.last_rx_ns = weft_worker_now(port->worker);
	port->rx.packet_number = header.number;
	port->rx.ack_now = header.ack_now;
	port->rx.packet_refused = port->rx.ack_eliciting = false;
	port->rx.frame_at = WEFT__PACKET_HEADER;
	return path;
}

/* All of a packet was read. */
static void packet_end(struct weft__path_port *port, struct weft__path *path, const struct weft_net_rx *packet)
{
	uint64_t now_ns = weft_worker_now(port->worker);
	bool in_order;

	if (port->rx.packet_refused) {
		port->path_stats.refused++;
		/* So that the peer knows that we are alive, and what has arrived. */
		path->ack.pending += path->ack.received.count != 0;
		path->ack.immediate = true;
		weft__path_dirty(path);
		return;
	}
	in_order = !path->ack.received.count || port->rx.packet_number == path->ack.received.at[0].last + 1;
	if (!path->ack.received.count || port->rx.packet_number > path->ack.received.at[0].last) {
		path->ack.largest_ns = now_ns;
		path->ack.host_delay = port->rx.host_delay;
	} else {
		weft__ranges_note_reordering(&path->ack.received);
	}
	(void)weft__ranges_add(&path->ack.received, port->rx.packet_number);
	path->ack.ce_count += packet->ecn == WEFT_ECN_CE;
	weft__budget_on_packet(path, packet->len_bytes, packet->ecn == WEFT_ECN_CE);
	if (port->rx.ack_eliciting)
		weft__ack_schedule(path, !in_order || packet->ecn == WEFT_ECN_CE, port->rx.ack_now);
}

static void packet_leave(struct weft__path_port *port)
{
	if (port->reorder.packet_copy)
		weft_buf_put(port->reorder.packet_copy);
	port->reorder.packet_copy = NULL;
	port->rx.packet_path = NULL;
	port->rx.packet_at++;
}

/*
 * Continues in the current packet. 1: a frame for the layer above. 0: the packet is done. -1: a stream has become
 * ready.
 */
static int read_on(struct weft__path_port *port, struct weft__path *path, struct weft_rx_frame *up)
{
	const struct weft_net_rx *packet = &port->rx.packets[port->rx.packet_at];
	uint32_t begin = port->rx.frame_at;
	struct weft__frame frame;
	struct weft__ack ack;
	int rc;

	while ((rc = weft__frame_read(packet->data, packet->len_bytes, &port->rx.frame_at, &frame, &ack)) > 0) {
		enum outcome outcome = take_frame(path, &frame, &ack, up);

		if (outcome == DELIVERED) {
			if (!up)
				port->rx.frame_at = begin;
			return 1;
		}
		if (outcome == BROKEN)
			return 0;
		begin = port->rx.frame_at;
		port->rx.packet_refused |= outcome == REFUSED;
		if (port->rx.ready_path)
			return -1;
	}
	if (rc < 0)
		weft__path_violation(path, "a malformed frame in a packet with a valid checksum");
	else
		packet_end(port, path, packet);
	return 0;
}

enum step { STEP_FRAME, STEP_PACKET_DONE, STEP_STOP };

/* Reads up to the next frame for the layer above, or to the end of a packet. With up NULL, it stops before that frame. */
static __attribute__((noinline)) enum step next_frame(struct weft__path_port *port, struct weft_rx_frame *up)
{
	for (;;) {
		struct weft__path *path = port->rx.packet_path;
		int rc;

		if (port->rx.ready_path && take_ready(port, up))
			return STEP_FRAME;
		if (port->incoming.offered)
			return STEP_STOP;
		if (!path && port->rx.packet_at < port->rx.packet_count)
			path = port->rx.packet_path = packet_begin(port, &port->rx.packets[port->rx.packet_at]);
		if (!path) {
			if (port->rx.packet_at >= port->rx.packet_count)
				return STEP_STOP;
			port->rx.packet_at++;
			continue;
		}
		rc = read_on(port, path, up);
		if (rc == 1)
			return STEP_FRAME;
		if (rc == 0) {
			packet_leave(port);
			return STEP_PACKET_DONE;
		}
	}
}

/* ---- in-order small messages and chunks; everything else is left to next_frame ---- */

/* Consecutive in-order messages of the current packet. */
static unsigned int take_messages(struct weft__path *path, const struct weft_net_rx *packet,
				  struct weft_rx_frame *frames, unsigned int max)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t at = port->rx.frame_at, len_bytes = packet->len_bytes, taken_bytes = 0;
	const unsigned char *bytes = packet->data;
	struct weft__message message;
	unsigned int count = 0;

	while (count < max && weft__message_read(bytes, len_bytes, at, &message) &&
	       weft__path_is_next_in_stream(path, &message)) {
		frames[count++] = (struct weft_rx_frame){.path = &path->base,
							 .meta = message.meta,
							 .data = message.data,
							 .len_bytes = message.len_bytes};
		path->rx.next[message.stream] = message.sequence + 1;
		taken_bytes += message.len_bytes;
		at = message.end;
	}
	port->rx.frame_at = at;
	port->rx.ack_eliciting |= count > 0;
	port->stats.rx_frames += count;
	port->stats.rx_inline_bytes += taken_bytes;
	return count;
}

/* The rest of the packet, if that is the next chunk of the message at hand. */
static bool take_next_chunk(struct weft__path *path, const struct weft_net_rx *packet)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__frame chunk;

	if (port->incoming.offered ||
	    !weft__last_chunk_read((const unsigned char *)packet->data + port->rx.frame_at,
				   packet->len_bytes - port->rx.frame_at, &chunk) ||
	    !weft__incoming_append(path, &chunk))
		return false;
	port->rx.ack_eliciting = true;
	return true;
}

/* Packets that hold only those, after at most an ACK with one range. */
static unsigned int take_in_order(struct weft__path_port *port, struct weft_rx_frame *frames, unsigned int max)
{
	unsigned int count = 0;

	while (count < max && port->rx.packet_at < port->rx.packet_count && !port->rx.ready_path) {
		struct weft_net_rx *packet = &port->rx.packets[port->rx.packet_at];
		struct weft__path *path = port->rx.packet_path;
		bool has_chunk;

		if (!path && !(path = port->rx.packet_path = packet_begin(port, packet))) {
			port->rx.packet_at++;
			continue;
		}
		if (path->state != WEFT__PATH_UP)
			break;
		port->rx.frame_at += weft__ack_defer(path, (const unsigned char *)packet->data + port->rx.frame_at,
						     packet->len_bytes - port->rx.frame_at);
		count += take_messages(path, packet, frames + count, max - count);
		has_chunk = port->rx.frame_at < packet->len_bytes;
		if (has_chunk && !take_next_chunk(path, packet))
			break;
		packet_end(port, path, packet);
		packet_leave(port);
		if (has_chunk && port->rx.frame_at == WEFT__PACKET_HEADER)
			weft__series_receive(path);
	}
	return count;
}

/* ---- bursts ---- */

static bool is_read(const struct weft__path_port *port)
{
	return port->rx.packet_at >= port->rx.packet_count && !port->rx.ready_path;
}

static __attribute__((flatten, noinline)) unsigned int take_burst(struct weft__path_port *port,
								  struct weft_rx_frame *frames, unsigned int max)
{
	for (unsigned int count = 0;;) {
		enum step step;

		count += take_in_order(port, frames + count, max - count);
		if (count == max || is_read(port) || (step = next_frame(port, &frames[count])) == STEP_STOP)
			return count;
		count += step == STEP_FRAME;
	}
}

static void note_unseen(struct weft__path_port *port, uint64_t since_ns)
{
	uint64_t now_ns = weft_worker_now(port->worker);

	port->rx.unseen_ns = now_ns - since_ns;
	if (WEFT_UNLIKELY(port->rx.unseen_ns > STALL_NS))
		port->rx.awake_ns = now_ns;
}

static inline __attribute__((always_inline)) void poll_net(struct weft__path_port *port)
{
	if (WEFT_UNLIKELY(port->fast.untimed))
		weft__fast_path_timestamp(port);
	weft__ack_process_deferred(port); /* it is older than what this poll brings */
	note_unseen(port, port->rx.polled_ns);
	if (port->rx.is_drained)
		port->rx.drained_ns = port->rx.polled_ns;
	port->rx.polled_ns = weft_worker_now(port->worker);
	port->rx.clock_is_new = false;
	port->rx.packet_at = 0;
	port->rx.packet_count = port->migration.has_polled
					? weft__migration_rx(port)
					: port->net->rx(port->net, port->rx.packets, WEFT__NET_BURST);
	port->rx.is_drained = port->rx.packet_count < port->rx.full_count;
	if (port->rx.packet_count && WEFT_UNLIKELY(port->rx.prepares_bursts))
		weft__prepare_burst(port);
}

__attribute__((noinline)) void weft__port_time_arrival(struct weft__path_port *port)
{
	/* Whatever a poll returns has arrived since the net was last drained. That needs no timestamps from the NIC. */
	port->rx.wait_ns = weft_worker_renew_now(port->worker) - port->rx.drained_ns;
	if (port->net->driver->caps & WEFT_NET_RELAYED && !port->migration.is_burst_direct)
		port->rx.wait_ns += port->net->driver->relay_delay_ns(port->net);
	port->rx.host_delay = weft__host_delay_encode(port->rx.wait_ns);
	note_unseen(port, port->rx.polled_ns - port->rx.unseen_ns);
	port->rx.clock_is_new = true;
	port->base.flush_due = true; /* the end of the turn, after which the clock is no longer new */
}

bool weft__path_has_unread(struct weft_port *port)
{
	return !is_read(weft__port_of(port));
}

void weft__path_process_control(struct weft__path_port *port)
{
	/* A net may send nothing until it is reaped, for example while it resolves routes. */
	if (!port->rx.polled_since_reap && port->net->reap_due)
		port->net->reap(port->net);
	/*
	 * A caller that receives in every turn needs no second poll, and a message found by one would wait for that
	 * turn's sending.
	 */
	if (is_read(port) && !port->rx.delivered && !port->rx.polled_since_reap) {
		poll_net(port);
		if (port->rx.packet_count)
			weft__port_time_arrival(port);
	}
	port->rx.polled_since_reap = false;
	while (next_frame(port, NULL) == STEP_PACKET_DONE)
		continue;
	weft__ack_process_deferred(port);
	if (!weft_list_empty(&port->lifecycle.ended))
		weft__paths_report_down(port);
}

static __attribute__((noinline)) unsigned int take_any(struct weft__path_port *port, struct weft_rx_frame *frames,
						       unsigned int max)
{
	unsigned int count = is_read(port) ? 0 : take_burst(port, frames, max);

	port->rx.delivered = count;
	if (!count) /* nothing came with it, and the worker may go to sleep */
		weft__ack_process_deferred(port);
	if (port->grants.due)
		weft__grants_give(port);
	if (!weft_list_empty(&port->lifecycle.ended) && !count)
		weft__paths_report_down(port);
	return count;
}

__attribute__((flatten)) unsigned int weft__path_rx(struct weft_port *base, struct weft_rx_frame *frames,
						    unsigned int max)
{
	struct weft__path_port *port = weft__port_of(base);

	weft__port_assert_owner(port);
	port->rx.polled_since_reap = true;
	/* Earlier frames have been handled. Waiting for an empty poll could take for ever. */
	if (WEFT_UNLIKELY(!weft_list_empty(&port->lifecycle.ended)))
		weft__paths_report_down(port);
	while (!weft_list_empty(&port->reorder.delivered))
		weft__reorder_release(port, WEFT_CONTAINER_OF(port->reorder.delivered.next, struct weft__held, link));
	if (port->net->reap_due)
		port->net->reap(port->net);
	if (WEFT_LIKELY(is_read(port))) {
		poll_net(port);
		if (WEFT_LIKELY(port->rx.packet_count == 1 && max && !port->grants.due &&
				weft__fast_path_receive(port, frames))) {
			port->rx.delivered = true;
			return 1;
		}
		if (port->rx.packet_count)
			weft__port_time_arrival(port);
	}
	return take_any(port, frames, max);
}
