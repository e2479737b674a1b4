/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets in. Small messages whose turn it is go up from where they lie in the packet; what came too early is kept; and
 * a packet of which something found no room is not acknowledged, so that it comes again.
 */
#include "path/receive.h"

#include "path/alone.h"
#include "path/fragment.h"
#include "path/held.h"

#include <string.h>
#include <weft/errors.h>

/* Nobody who keeps to his window is further ahead than this. */
#define AHEAD_MAX (UINT32_C(1) << 20)
/* Drivers of coarse times are those where a packet by itself costs much: 250 at most are acknowledged together over udp. */
#define ACK_DELAY_NS_A_PACKET 2000u
#define GAP_PACKETS 3u /* RFC 9002, section 6.1.1 */
/* A port that was not looked at for so long has not heard its peers, whoever was to blame. A worker that sleeps looks once
 * in a second at the least, for the timers of its paths. */
#define STOOD_STILL_NS UINT64_C(1500000000)

static void look_for_more(struct weft__path *path, uint8_t stream)
{
	struct weft__path_port *port = weft__path_port(path);

	if (path->held_streams[stream / 64] >> stream % 64 & 1) {
		port->ready_path = path;
		port->ready_stream = stream;
	}
}

/* The next message of the ready stream that is there already; false: there is none. With frame NULL it stays. */
static bool take_ready(struct weft__path_port *port, struct weft_rx_frame *frame)
{
	struct weft__path *path = port->ready_path;
	uint8_t stream = port->ready_stream;
	uint32_t next = path->rx_next[stream];
	struct weft__incoming *incoming = weft__incoming_whole(path, stream, next);
	struct weft__held *held;

	if (!frame && (incoming || weft__held_has(path, stream, next)))
		return true;
	held = incoming ? NULL : weft__held_take(path, stream, next);
	if (incoming)
		weft__incoming_lend(incoming, frame);
	else if (held)
		weft__path_hand_up(path, held->meta, held->data, held->len_bytes, frame);
	if (incoming || held) {
		path->rx_next[stream]++;
		return true;
	}
	port->ready_path = NULL;
	weft__incoming_offer(path, stream);
	if (!path->held_count && !path->incoming_count)
		path->held_streams[stream / 64] &= ~(UINT64_C(1) << stream % 64);
	return false;
}

/* ---- frames ---- */

/* How far ahead of its stream's turn a message is; negative: it came before. */
static int32_t ahead(const struct weft__path *path, const struct weft__frame *frame)
{
	return (int32_t)(frame->sequence - path->rx_next[frame->stream]);
}

/* What a frame led to. */
enum outcome {
	TAKEN,   /* nothing to hand up */
	HANDED,  /* one frame for the layer above */
	REFUSED, /* no room: the packet must come again */
	BROKEN,  /* the path has ended over it */
};

static enum outcome take_message(struct weft__path *path, const struct weft__frame *frame, struct weft_rx_frame *up)
{
	int32_t early = ahead(path, frame);

	if (early < 0 || (early && weft__held_has(path, frame->stream, frame->sequence)))
		return TAKEN;
	if (early)
		return weft__held_keep(path, frame) ? TAKEN : REFUSED;
	if (!up)
		return HANDED; /* not yet */
	weft__path_hand_up(path, frame->meta, frame->data, frame->len_bytes, up);
	path->rx_next[frame->stream]++;
	look_for_more(path, frame->stream);
	return HANDED;
}

static enum outcome take_large(struct weft__path *path, const struct weft__frame *frame)
{
	int32_t early = ahead(path, frame);
	int rc;

	if (early < 0)
		return TAKEN;
	rc = weft__incoming_take(path, frame);
	if (rc < 0)
		return BROKEN;
	if (!early && rc == 1)
		look_for_more(path, frame->stream);
	return rc == 1 ? TAKEN : REFUSED;
}

static enum outcome take_frame(struct weft__path *path, const struct weft__frame *frame, const struct weft__ack *ack,
			       struct weft_rx_frame *up)
{
	bool on_stream = frame->kind == WEFT__FRAME_MESSAGE || frame->kind == WEFT__FRAME_LARGE ||
			 frame->kind == WEFT__FRAME_CHUNK;

	weft__path_port(path)->packet_eliciting |= frame->kind != WEFT__FRAME_ACK && frame->kind != WEFT__FRAME_CLOSE;
	if (frame->stream >= WEFT__STREAMS || (on_stream && ahead(path, frame) > (int32_t)AHEAD_MAX)) {
		weft__path_violation(path, "a message far ahead of its turn, or of no stream");
		return BROKEN;
	}
	if (frame->kind == WEFT__FRAME_MESSAGE && frame->len_bytes > WEFT__INLINE_MAX) {
		weft__path_violation(path, "a small message that is too long");
		return BROKEN;
	}
	/* Of one that we leave, or that has ended, only what ends the conversation. */
	if (path->state != WEFT__PATH_UP && frame->kind != WEFT__FRAME_ACK && frame->kind != WEFT__FRAME_CLOSE) {
		if (on_stream && !path->part_ns)
			path->part_ns = path->heard_ns;
		return on_stream ? REFUSED : TAKEN; /* the sender must not think that it arrived */
	}
	switch (frame->kind) {
	case WEFT__FRAME_MESSAGE:
		return take_message(path, frame, up);
	case WEFT__FRAME_LARGE:
	case WEFT__FRAME_CHUNK:
		return take_large(path, frame);
	case WEFT__FRAME_GRANT:
		weft__outgoing_granted(path, frame);
		return path->state == WEFT__PATH_UP ? TAKEN : BROKEN;
	case WEFT__FRAME_ALLOW:
		weft__outgoing_allowed(path, frame);
		return path->state == WEFT__PATH_UP ? TAKEN : BROKEN;
	case WEFT__FRAME_ACK:
		return path->state == WEFT__PATH_ENDED || weft__heard_take(path, ack) ? TAKEN : BROKEN;
	case WEFT__FRAME_CLOSE:
		weft__path_closed_by_peer(path);
		return BROKEN;
	case WEFT__FRAME_PING:
		return TAKEN;
	}
	return BROKEN;
}

/* ---- packets ---- */

/* The path of a packet that is in order and new; NULL: it is dropped. */
static struct weft__path *packet_begin(struct weft__path_port *port, const struct weft_net_rx *packet)
{
	struct weft__packet_head head;
	struct weft__path *path;

	if (WEFT_UNLIKELY(weft__is_fragment(packet)) && !weft__fragment_take(port))
		return NULL;
	if (weft__packet_head_read(packet->data, packet->len_bytes, &head) < 0 || head.form != WEFT__FORM_PATH ||
	    !(path = weft__path_by_id(port, head.path)) || path->state == WEFT__PATH_ENDED ||
	    !weft__path_is_from_peer(path, packet) || !weft__packet_intact(packet->data, packet->len_bytes)) {
		weft__packet_reject(port, packet);
		return NULL;
	}
	port->path_stats.rx_packets++;
	if (!weft__ranges_is_new(&path->came, head.number)) {
		port->path_stats.doubles++;
		path->ack_count += path->came.count != 0; /* our acknowledgement was lost, it seems */
		path->ack_at_once = true;
		weft__path_dirty(path);
		return NULL;
	}
	path->heard_ns = weft_worker_now(port->worker);
	port->packet_number = head.number;
	port->packet_hurries = head.hurry;
	port->packet_refused = port->packet_eliciting = false;
	port->frame_at = WEFT__PACKET_HEAD;
	return path;
}

/* Whether one before the last few is missing: as many after it tell its sender that it was lost. */
static bool follows_a_gap(const struct weft__path *path)
{
	return path->came.count > 1 && path->came.at[0].last - path->came.at[0].first < GAP_PACKETS;
}

/* Its sender has got along without an acknowledgement for so many packets: an eighth more next time (decision 0057). */
static void wait_for_more(struct weft__path *path)
{
	unsigned int count = (WEFT__ACK_PACKETS + path->ack_more) * 9 / 8;

	if (count <= path->recovery.timing.ack_delay_ns / ACK_DELAY_NS_A_PACKET)
		path->ack_more = count - WEFT__ACK_PACKETS;
}

/*
 * Whether an acknowledgement that its sender waits for goes with our next urgent message, which is about to. A packet of its own
 * would stand in the way of that, at both ends. Only if no other packet waits for one: who sends more has to learn what that costs.
 */
static bool finds_ride(struct weft__path *path, uint64_t now_ns)
{
	uint64_t by_ns = weft__yield_next_by(&path->yield, &path->recovery);

	if (by_ns <= now_ns || path->ack_count > 1)
		return false;
	if (by_ns < path->ack_due_ns)
		path->ack_due_ns = by_ns;
	return true;
}

/* All of a packet was read. */
static void packet_end(struct weft__path_port *port, struct weft__path *path, const struct weft_net_rx *packet)
{
	uint64_t now_ns = weft_worker_now(port->worker);
	bool in_order;

	if (port->packet_refused) {
		port->path_stats.refused++;
		/* So that the peer hears that we are here, and what has come. */
		path->ack_count += path->came.count != 0;
		path->ack_at_once = true;
		weft__path_dirty(path);
		return;
	}
	in_order = !path->came.count || port->packet_number == path->came.at[0].last + 1;
	if (!path->came.count || port->packet_number > path->came.at[0].last)
		path->largest_seen_ns = now_ns;
	(void)weft__ranges_add(&path->came, port->packet_number);
	path->ce_count += packet->ecn == WEFT_ECN_CE;
	weft__budget_heard(path, packet->len_bytes, packet->ecn == WEFT_ECN_CE);
	if (!port->packet_eliciting)
		return;
	if (!path->ack_count++)
		path->ack_due_ns = now_ns + path->recovery.timing.ack_delay_ns;
	/* Whoever lost something wants to know, and so does he who learns that he was marked, or who waits. */
	if (!in_order || follows_a_gap(path) || packet->ecn == WEFT_ECN_CE ||
	    (port->packet_hurries && !finds_ride(path, now_ns))) {
		path->ack_at_once = true;
		path->ack_more /= 2;
	} else if (path->ack_count >= WEFT__ACK_PACKETS + path->ack_more && !path->ack_at_once) {
		path->ack_at_once = true;
		wait_for_more(path);
	}
	if (path->ack_at_once)
		weft__path_dirty(path);
	else if (port->heard_path !=
		 path) /* whose timer is set when that was seen to, if no answer has acknowledged it by then */
		weft__path_wake_by(path, path->ack_due_ns);
}

static void packet_leave(struct weft__path_port *port)
{
	if (port->packet_copy)
		weft_buf_put(port->packet_copy);
	port->packet_copy = NULL;
	port->packet_path = NULL;
	port->packet_at++;
}

/* Reads on in the packet at hand: 1 with a frame for the layer above, 0 at its end. */
static int read_on(struct weft__path_port *port, struct weft__path *path, struct weft_rx_frame *up)
{
	const struct weft_net_rx *packet = &port->packets[port->packet_at];
	uint32_t begin = port->frame_at;
	struct weft__frame frame;
	struct weft__ack ack;
	int rc;

	while ((rc = weft__frame_read(packet->data, packet->len_bytes, &port->frame_at, &frame, &ack)) > 0) {
		enum outcome outcome = take_frame(path, &frame, &ack, up);

		if (outcome == HANDED) {
			if (!up)
				port->frame_at = begin;
			return 1;
		}
		if (outcome == BROKEN)
			return 0;
		begin = port->frame_at;
		port->packet_refused |= outcome == REFUSED;
		if (port->ready_path)
			return -1;
	}
	if (rc < 0)
		weft__path_violation(path, "a packet that is whole and makes no sense");
	else
		packet_end(port, path, packet);
	return 0;
}

/* The next frame for the layer above out of the burst at hand; false: it has been read. With up NULL what comes before
 * that frame is seen to, and the frame stays. */
static __attribute__((noinline)) bool next_frame(struct weft__path_port *port, struct weft_rx_frame *up)
{
	for (;;) {
		struct weft__path *path = port->packet_path;
		int rc;

		if (port->ready_path && take_ready(port, up))
			return true;
		if (port->offered)
			return false;
		if (!path && port->packet_at < port->packet_count)
			path = port->packet_path = packet_begin(port, &port->packets[port->packet_at]);
		if (!path) {
			if (port->packet_at >= port->packet_count)
				return false;
			port->packet_at++;
			continue;
		}
		rc = read_on(port, path, up);
		if (rc == 1)
			return true;
		if (rc == 0)
			packet_leave(port);
	}
}

/* ---- the straight way, which nearly all small messages and chunks take. What is different in any way is left to next_frame ---- */

/* Those whose turn it is and that lie one behind the other in the packet at hand. */
static unsigned int take_run(struct weft__path *path, const struct weft_net_rx *packet, struct weft_rx_frame *frames,
			     unsigned int max)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t at = port->frame_at, len_bytes = packet->len_bytes, taken_bytes = 0;
	const unsigned char *bytes = packet->data;
	struct weft__message message;
	unsigned int count = 0;

	while (count < max && weft__message_read(bytes, len_bytes, at, &message) &&
	       weft__path_is_turn_of(path, &message)) {
		frames[count++] = (struct weft_rx_frame){.path = &path->base,
							 .meta = message.meta,
							 .data = message.data,
							 .len_bytes = message.len_bytes};
		path->rx_next[message.stream] = message.sequence + 1;
		taken_bytes += message.len_bytes;
		at = message.end;
	}
	port->frame_at = at;
	port->packet_eliciting |= count > 0;
	port->stats.rx_frames += count;
	port->stats.rx_inline_bytes += taken_bytes;
	return count;
}

/* The rest of the packet, if that is the next chunk of the message at hand. */
static bool take_next_chunk(struct weft__path *path, const struct weft_net_rx *packet)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__frame chunk;

	if (port->offered ||
	    !weft__last_chunk_read((const unsigned char *)packet->data + port->frame_at,
				   packet->len_bytes - port->frame_at, &chunk) ||
	    !weft__incoming_go_on(path, &chunk))
		return false;
	port->packet_eliciting = true;
	return true;
}

/* Packets of nothing else, but for the usual acknowledgement before them. */
static unsigned int take_usual(struct weft__path_port *port, struct weft_rx_frame *frames, unsigned int max)
{
	unsigned int count = 0;

	while (count < max && port->packet_at < port->packet_count && !port->ready_path) {
		const struct weft_net_rx *packet = &port->packets[port->packet_at];
		struct weft__path *path = port->packet_path;

		if (!path && !(path = port->packet_path = packet_begin(port, packet))) {
			port->packet_at++;
			continue;
		}
		if (path->state != WEFT__PATH_UP)
			break;
		port->frame_at += weft__heard_take_usual(path, (const unsigned char *)packet->data + port->frame_at,
							 packet->len_bytes - port->frame_at);
		count += take_run(path, packet, frames + count, max - count);
		if (port->frame_at < packet->len_bytes && !take_next_chunk(path, packet))
			break;
		packet_end(port, path, packet);
		packet_leave(port);
	}
	return count;
}

/* ---- bursts ---- */

static bool is_read(const struct weft__path_port *port)
{
	return port->packet_at >= port->packet_count && !port->ready_path;
}

static __attribute__((flatten, noinline)) unsigned int take_burst(struct weft__path_port *port,
								  struct weft_rx_frame *frames, unsigned int max)
{
	for (unsigned int count = 0;; count++) {
		count += take_usual(port, frames + count, max - count);
		if (count == max || is_read(port) || !next_frame(port, &frames[count]))
			return count;
	}
}

static void note_unseen(struct weft__path_port *port, uint64_t since_ns)
{
	uint64_t now_ns = weft_worker_now(port->worker);

	port->unseen_ns = now_ns - since_ns;
	if (WEFT_UNLIKELY(port->unseen_ns > STOOD_STILL_NS))
		port->awake_ns = now_ns;
}

static inline __attribute__((always_inline)) void look(struct weft__path_port *port)
{
	if (WEFT_UNLIKELY(port->untimed))
		weft__alone_time(port);
	weft__heard_see_to(port); /* which came before */
	note_unseen(port, port->looked_ns);
	port->looked_ns = weft_worker_now(port->worker);
	port->clock_is_new = false;
	port->packet_at = 0;
	port->packet_count = port->net->rx(port->net, port->packets, WEFT__NET_BURST);
}

__attribute__((noinline)) void weft__port_time_arrival(struct weft__path_port *port)
{
	(void)weft_worker_renew_now(port->worker);
	note_unseen(port, port->looked_ns - port->unseen_ns);
	port->clock_is_new = true;
	port->base.flush_due = true; /* the end of the turn, after which the clock is no longer new */
}

bool weft__path_has_unread(struct weft_port *port)
{
	return !is_read(weft__port_of(port));
}

void weft__path_see_to_control(struct weft__path_port *port)
{
	/* A net may send nothing until it is reaped, as one that has to ask for its ways. */
	if (!port->rx_since_reap && port->net->reap_due)
		port->net->reap(port->net);
	/* Who receives in each turn needs no second look, and a message that came by it would wait for all of that turn's sending. */
	if (is_read(port) && !port->handed_up && !port->rx_since_reap) {
		look(port);
		if (port->packet_count)
			weft__port_time_arrival(port);
	}
	port->rx_since_reap = false;
	(void)next_frame(port, NULL);
	weft__heard_see_to(port);
	if (!weft_list_empty(&port->ended))
		weft__paths_tell(port);
}

static __attribute__((noinline)) unsigned int take_any(struct weft__path_port *port, struct weft_rx_frame *frames,
						       unsigned int max)
{
	unsigned int count = is_read(port) ? 0 : take_burst(port, frames, max);

	port->handed_up = count;
	if (!count) /* nothing came with it, and the worker may go to sleep */
		weft__heard_see_to(port);
	if (port->grants_due)
		weft__grants_give(port);
	if (!weft_list_empty(&port->ended) && !count)
		weft__paths_tell(port);
	return count;
}

__attribute__((flatten)) unsigned int weft__path_rx(struct weft_port *base, struct weft_rx_frame *frames,
						    unsigned int max)
{
	struct weft__path_port *port = weft__port_of(base);

	port->rx_since_reap = true;
	/* All that came before is done with. Not only when nothing comes: that may be never. */
	if (WEFT_UNLIKELY(!weft_list_empty(&port->ended)))
		weft__paths_tell(port);
	while (!weft_list_empty(&port->spent))
		weft__held_free(port, WEFT_CONTAINER_OF(port->spent.next, struct weft__held, link));
	if (port->net->reap_due)
		port->net->reap(port->net);
	if (WEFT_LIKELY(is_read(port))) {
		look(port);
		if (WEFT_LIKELY(port->packet_count == 1 && max && !port->grants_due &&
				weft__alone_take(port, frames))) {
			port->handed_up = true;
			return 1;
		}
		if (port->packet_count)
			weft__port_time_arrival(port);
	}
	return take_any(port, frames, max);
}
