/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Once and in order, end to end: go-back-N with cumulative acknowledgements. Links are reliable, so a message is lost only
 * with its route or in a relay's full queue, and a receiver needs no buffer for reordering.
 */
#include "overlay/routing/private.h"

#include <sys/param.h>
#include <weft/errors.h>

#define ACK_DELAY_NS (2 * OVERLAY_MS)
#define ACK_BYTES (ROUTING_WINDOW_BYTES / 8)
#define CONGESTION_WINDOW_MIN_BYTES ACK_BYTES
#define TIMEOUT_NS (200 * OVERLAY_MS)
#define TIMEOUT_MAX_NS (3000 * OVERLAY_MS)
#define CHEAP_RETRANSMIT_BYTES (32 * OVERLAY_KIB)
#define GIVE_UP_NS (15000 * OVERLAY_MS)

/* The body of DATA; that of ACK ends after ack. */
struct route_segment {
	uint64_t ack;   /* the next message that the sender expects */
	uint64_t start; /* the sender's first message to this process */
	uint64_t base;  /* it has no earlier message left */
	uint64_t seq;
	unsigned int service;
};

void weft__transfer_watch(struct weft__router *router, struct weft__route_session *session)
{
	uint64_t delay_ns = (TIMEOUT_NS << session->timeouts) + 2 * session->ack_delay_ns;

	if (session->follows_links) /* a failure costs a handshake, which an overloaded cluster can least afford */
		delay_ns = MAX(delay_ns, ROUTING_LINK_ROUNDS * weft__membership_round_ns(router->membership));
	if (!weft__session_is_waiting(session) || !session->route.count) {
		session->timeout_ns = WEFT_NEVER;
	} else if (session->timeout_ns == WEFT_NEVER) {
		session->timeout_ns = router->context->now_ns +
				      (delay_ns < TIMEOUT_MAX_NS ? delay_ns : TIMEOUT_MAX_NS) + session->route_rtt_ns;
		weft__router_wake_at(router, session->timeout_ns);
	}
}

static void mark_acked(struct weft__route_session *session)
{
	session->ack_ns = WEFT_NEVER;
	session->unacked_received_bytes = 0;
}

bool weft__transfer_step(struct weft__router *router, struct weft__route_session *session)
{
	const struct weft__message_log *log = &session->unacked;
	const struct weft__log_entry *entry;
	uint8_t bytes[ROUTING_FIELDS_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	if (!session->route.count || session->next == log->next ||
	    weft__log_bytes_from(log, 0) - weft__log_bytes_from(log, session->next) >= session->congestion_window_bytes)
		return false;
	entry = weft__log_entry(log, session->next);
	weft__route_encode_header(&out, router->context->boot_id, session->peer->boot_id, &session->route, 1);
	weft__encode_uint(&out, session->peer->expected, 8);
	weft__encode_uint(&out, session->peer->start, 8);
	weft__encode_uint(&out, log->first, 8);
	weft__encode_uint(&out, session->next, 8);
	weft__encode_uint(&out, entry->tag, 1);
	if (weft__route_emit(router, session->route.ids[1], ROUTING_DATA, &out, log->data + entry->offset,
			     entry->len_bytes) < 0)
		return false;
	if (session->next++ < session->transmitted)
		router->context->stats.retransmitted++;
	else
		session->transmitted = session->next;
	return true;
}

/* Only a message that has not had to wait carries the acknowledgement as promptly as an ACK would. */
static void transmit(struct weft__router *router, struct weft__route_session *session)
{
	bool is_link_idle = weft__log_bytes_from(&session->unacked, 0) < ACK_BYTES;

	while (weft__transfer_step(router, session))
		if (is_link_idle)
			mark_acked(session);
	weft__transfer_watch(router, session);
}

void weft__transfer_restart(struct weft__router *router, struct weft__route_session *session)
{
	if (!session->is_queued || session->route.count != 2)
		session->next = session->unacked.first;
	session->is_queued = false;
	session->timeout_ns = WEFT_NEVER;
	if (!weft_list_empty(&session->pings))
		weft__ping_send(router, session);
	transmit(router, session);
}

static bool is_window_full(const struct weft__route_session *session)
{
	return weft__log_bytes_from(&session->unacked, 0) >= ROUTING_WINDOW_BYTES;
}

static int send_message(struct weft__router *router, uint64_t to, unsigned int service, const void *data,
			size_t len_bytes, bool may_connect)
{
	uint64_t now_ns = router->context->now_ns;
	struct weft__route_session *session;
	uint8_t *copy;
	int rc;

	if (service >= WEFT_OVERLAY_SERVICES)
		return weft_set_error(WEFT_EINVAL, "cannot send to service %u: the highest is %d", service,
				      WEFT_OVERLAY_SERVICES - 1);
	if (len_bytes > WEFT_OVERLAY_MESSAGE_MAX)
		return weft_set_error(WEFT_EMSGSIZE, "cannot send %zu bytes: split it into messages of at most %d",
				      len_bytes, WEFT_OVERLAY_MESSAGE_MAX);
	rc = weft__router_connect(router, to, &session);
	if (rc < 0)
		return rc;
	if (is_window_full(session)) {
		session->is_blocked = true;
		return weft_set_error_static(WEFT_EAGAIN,
					     "the window to that member is full: try again after on_writable");
	}
	weft__discovery_choose(router, session, may_connect);
	copy = weft__log_append(&session->unacked, len_bytes, service, (int64_t)now_ns);
	if (!copy)
		return weft_set_error_static(WEFT_ENOMEM, "no memory for a message to another member");
	if (len_bytes)
		memcpy(copy, data, len_bytes);
	if (session->give_up_ns == WEFT_NEVER) {
		session->give_up_ns = now_ns + GIVE_UP_NS;
		weft__router_wake_at(router, session->give_up_ns);
	}
	if (weft__discovery_prepare(router, session))
		transmit(router, session);
	return 0;
}

int weft__router_send(struct weft__router *router, uint64_t to, unsigned int service, const void *data,
		      size_t len_bytes)
{
	return send_message(router, to, service, data, len_bytes, true);
}

int weft__router_send_control(struct weft__router *router, uint64_t to, unsigned int service, const void *data,
			      size_t len_bytes)
{
	return send_message(router, to, service, data, len_bytes, false);
}

static void release(struct weft__route_session *session, uint64_t seq)
{
	weft__log_advance(&session->unacked, seq);
	if (session->next < seq)
		session->next = seq;
	session->timeouts = 0;
	session->timeout_ns = session->give_up_ns = WEFT_NEVER;
}

/* The application hears of it in the next tick, because this may be called from within the membership. */
void weft__transfer_give_up(struct weft__router *router, struct weft__route_session *session)
{
	session->undelivered += session->unacked.next - session->unacked.first;
	release(session, session->unacked.next);
	weft__router_wake_at(router, router->context->now_ns);
}

static void notify_writable(struct weft__router *router, struct weft__route_session *session)
{
	struct weft__overlay_io *io = &router->context->io;

	if (!session->is_blocked || is_window_full(session))
		return;
	session->is_blocked = false;
	if (io->on_writable)
		io->on_writable(io->user);
}

static void receive_ack(struct weft__router *router, struct weft__route_session *session, uint64_t ack)
{
	const struct weft__message_log *log = &session->unacked;
	uint64_t now_ns = router->context->now_ns, delay_ns;

	if (ack <= log->first || ack > log->next)
		return;
	delay_ns = now_ns - (uint64_t)weft__log_entry(log, ack - 1)->time_ns;
	session->ack_delay_ns += delay_ns / 8 - session->ack_delay_ns / 8;
	if (session->congestion_window_bytes < ROUTING_WINDOW_BYTES)
		session->congestion_window_bytes += (weft__log_bytes_from(log, 0) - weft__log_bytes_from(log, ack)) /
						    16;
	release(session, ack);
	if (!weft__log_is_empty(log))
		session->give_up_ns = now_ns + GIVE_UP_NS;
	transmit(router, session);
}

/* If it is lost, the sender retransmits and gets another. */
static void send_ack(struct weft__router *router, struct weft__route_session *session)
{
	uint8_t bytes[ROUTING_FIELDS_BYTES];
	struct weft__encoder out = WEFT__ENCODER(bytes);

	weft__route_encode_header(&out, router->context->boot_id, session->peer->boot_id, &session->ack_route, 1);
	weft__encode_uint(&out, session->peer->expected, 8);
	(void)weft__route_emit(router, session->ack_route.ids[1], ROUTING_ACK, &out, NULL, 0);
	mark_acked(session);
}

static void receive_data(struct weft__router *router, struct weft__route_session *session,
			 const struct route_segment *segment, const struct weft__decoder *payload)
{
	struct weft__overlay_context *context = router->context;
	struct weft__route_peer *peer = session->peer;
	struct weft_overlay_message message = {.origin = peer->id,
					       .origin_boot_id = peer->boot_id,
					       .service = segment->service,
					       .data = payload->next,
					       .len_bytes = payload->left_bytes};
	bool is_next;

	if (peer->expected < segment->start)
		peer->expected = segment->start;
	if (peer->expected < segment->base) {
		peer->missed += segment->base - peer->expected;
		peer->expected = segment->base;
	}
	is_next = segment->seq == peer->expected;
	peer->expected += is_next;
	session->unacked_received_bytes += weft__log_cost(message.len_bytes);
	/* The first message that is retransmitted is answered at once, and on its own path, which is known to work. */
	if (session->unacked_received_bytes >= ACK_BYTES || (!is_next && segment->seq == segment->base)) {
		send_ack(router, session);
	} else if (session->ack_ns == WEFT_NEVER) {
		/* Rounded, so that one tick serves many sessions. */
		session->ack_ns = (context->now_ns / ACK_DELAY_NS + 1) * ACK_DELAY_NS;
		weft__router_wake_at(router, session->ack_ns);
	}
	if (!is_next)
		return;
	message.missed = peer->missed;
	peer->missed = 0;
	context->io.on_message(&message, context->io.user);
}

static bool decode_segment(struct weft__overlay_frame *frame, struct route_segment *segment)
{
	struct weft__decoder *in = &frame->body;

	segment->ack = weft__decode_uint(in, 8);
	if (frame->type == ROUTING_ACK)
		return !in->failed;
	segment->start = weft__decode_uint(in, 8);
	segment->base = weft__decode_uint(in, 8);
	segment->seq = weft__decode_uint(in, 8);
	segment->service = (unsigned int)weft__decode_uint(in, 1);
	return !in->failed && segment->start <= segment->base && segment->base <= segment->seq &&
	       segment->seq < OVERLAY_SEQ_MAX && segment->service < WEFT_OVERLAY_SERVICES &&
	       in->left_bytes <= WEFT_OVERLAY_MESSAGE_MAX;
}

bool weft__transfer_receive(struct weft__router *router, struct weft__overlay_frame *frame,
			    const struct weft__route_header *header)
{
	struct weft__decoder body = frame->body;
	struct weft__route_session *session;
	struct route_segment segment = {0};

	if (!decode_segment(frame, &segment))
		return false;
	if (!weft__route_is_at_target(header)) {
		const struct weft__overlay_io *io = &router->context->io;

		if (frame->type == ROUTING_DATA && io->on_relay)
			io->on_relay(&(struct weft_overlay_message){.origin = header->path.ids[0],
								    .service = segment.service,
								    .data = frame->body.next,
								    .len_bytes = frame->body.left_bytes},
				     io->user);
		weft__forward(router, header, frame->type, body.next, body.left_bytes);
		return true;
	}
	/* It is meant for an earlier process with this name, which may have received it already. */
	if (header->target_boot_id != router->context->boot_id)
		return true;
	session = weft__router_session(router, header->path.ids[0], header->source_boot_id);
	if (!session)
		return true;
	receive_ack(router, session, segment.ack);
	if (frame->type == ROUTING_DATA) {
		weft__route_reverse(&session->ack_route, &header->path);
		receive_data(router, session, &segment, &frame->body);
	}
	notify_writable(router, session);
	return true;
}

/*
 * A direct link loses nothing unless it goes down, so if the search finds it again, it is only slow. An acknowledgement can
 * still be lost, so the sender retransmits anyway if that costs little, or after several timeouts in a row.
 */
static void time_out(struct weft__router *router, struct weft__route_session *session)
{
	bool is_direct = session->route.count == 2;

	session->timeouts += session->timeouts < ROUTING_TIMEOUTS_MAX;
	session->congestion_window_bytes /= 2;
	if (session->congestion_window_bytes < CONGESTION_WINDOW_MIN_BYTES)
		session->congestion_window_bytes = CONGESTION_WINDOW_MIN_BYTES;
	if (weft__session_is_patient(router, session) && !session->follows_links) {
		session->timeout_ns = WEFT_NEVER;
		weft__transfer_watch(router, session);
		return;
	}
	weft__discovery_reset(router, session, true);
	session->is_queued = is_direct && session->timeouts < ROUTING_TIMEOUTS_MAX &&
			     weft__log_bytes_from(&session->unacked, 0) > CHEAP_RETRANSMIT_BYTES;
}

void weft__transfer_tick(struct weft__router *router, struct weft__route_session *session)
{
	struct weft__overlay_context *context = router->context;
	uint64_t undelivered;

	if (session->ack_ns <= context->now_ns)
		send_ack(router, session);
	if (session->give_up_ns <= context->now_ns)
		weft__transfer_give_up(router, session);
	weft__transfer_watch(router, session);
	if (session->timeout_ns <= context->now_ns)
		time_out(router, session);
	if (weft__session_is_waiting(session)) {
		(void)weft__discovery_prepare(router, session);
	} else {
		session->discover_ns = WEFT_NEVER;
		session->discoveries = 0;
		session->path_deadline_ns = 0;
	}
	undelivered = session->undelivered;
	session->undelivered = 0;
	context->stats.undelivered += undelivered;
	if (undelivered && context->io.on_undelivered)
		context->io.on_undelivered(session->peer->id, undelivered, context->io.user);
	notify_writable(router, session);
	weft__router_wake_at(router, session->ack_ns);
	weft__router_wake_at(router, session->timeout_ns);
	weft__router_wake_at(router, session->give_up_ns);
	weft__router_wake_at(router, session->discover_ns);
}
