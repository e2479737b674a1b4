/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ports of a leaf: packets to the member and from it.
 */
#include "member/leaf.h"

#include <stdlib.h>
#include <weft/errors.h>

/* The member gives a packet back when its network has taken it. */
static void count_waiting(struct leaf_port *port)
{
	port->base.waiting_bytes = port->line ? (uint32_t)port->shm->driver->lent_bytes(port->line) : 0;
}

/* ---- sending ---- */

/* The member learns of a way with the first packet on it, and again when it has come again. */
static int tell(struct leaf_port *port, struct leaf_route *route)
{
	struct member_ends ends = {.from = route->own, .to = route->base.to};
	struct weft_net_piece piece = {.data = &ends, .len_bytes = sizeof ends};
	struct member_meta meta = {.kind = MEMBER_ROUTE, .route = route->id};
	int rc = weft__member_put(port->line, NULL, meta, &piece, 1);

	route->told = rc == 0;
	return rc;
}

static uint32_t length_of(const struct weft_net_tx *packet)
{
	uint32_t len = 0;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		len += packet->pieces[i].len_bytes;
	return len;
}

/* False: the line is full. What cannot go for another reason is lost. */
static bool send(struct leaf_port *port, const struct weft_net_tx *packet)
{
	struct leaf_route *route = WEFT_CONTAINER_OF(packet->route, struct leaf_route, base);
	struct member_meta meta = {.kind = MEMBER_PACKET, .ecn = packet->ecn, .route = route->id};
	uint32_t len = length_of(packet);
	int rc = route->told ? 0 : tell(port, route);

	if (rc == 0 && len > route->base.payload_max)
		rc = -WEFT_EMSGSIZE;
	if (rc == 0)
		rc = weft__member_put(port->line, port->pool, meta, packet->pieces, packet->piece_count);
	if (rc == -WEFT_EAGAIN || rc == -WEFT_EQUOTA)
		return false;
	if (rc < 0) {
		port->stats.tx_dropped++;
		return true;
	}
	port->stats.tx_packets++;
	port->stats.tx_bytes += len;
	port->stats.copies++;
	port->stats.copied_bytes += len;
	return true;
}

static unsigned int port_tx(struct weft_net_port *base, const struct weft_net_tx *packets, unsigned int count)
{
	struct leaf_port *port = leaf_port_of(base);
	unsigned int taken = 0;

	if (!port->line) { /* a network without a member loses everything */
		port->stats.tx_dropped += count;
		return count;
	}
	while (taken < count && send(port, &packets[taken]))
		taken++;
	port->stats.tx_full += taken < count;
	weft__member_turn(port->shm);
	count_waiting(port);
	return taken;
}

/* ---- receiving ---- */

/* A packet behind its ends: copied, since the member could change it while it is read. */
static bool take(struct leaf_port *port, const unsigned char *bytes, uint64_t len_bytes, uint8_t ecn, unsigned char *to,
		 struct weft_net_rx *packet)
{
	struct member_ends ends;
	uint32_t len;

	if (len_bytes < sizeof ends + WEFT_NET_STEER_BYTES || len_bytes > sizeof ends + MEMBER_TAKES_BYTES) {
		port->stats.rx_dropped++;
		return false;
	}
	len = (uint32_t)(len_bytes - sizeof ends);
	memcpy(&ends, bytes, sizeof ends);
	memcpy(to, bytes + sizeof ends, len);
	if ((to[0] << 8 | to[1]) != port->base.steer && !(port->base.index == 0 && to[0] == 0 && to[1] == 0)) {
		port->stats.rx_dropped++; /* it was for this slot's former leaf, or for ours of before */
		return false;
	}
	*packet = (struct weft_net_rx){.data = to, .len_bytes = len, .ecn = ecn, .from = ends.from, .to = ends.to};
	port->stats.rx_packets++;
	port->stats.rx_bytes += len;
	port->stats.copies++;
	port->stats.copied_bytes += len;
	return true;
}

static bool take_frame(struct leaf_port *port, const struct weft_rx_frame *frame, unsigned char *to,
		       struct weft_net_rx *packet)
{
	struct member_meta meta = member_meta_unpack(frame->meta);
	bool taken = false;

	switch (meta.kind) {
	case MEMBER_PACKET:
		port->relay_delay_us = meta.delay_us;
		taken = frame->loan_data ? take(port, frame->loan_data, frame->loan_len_bytes, meta.ecn, to, packet)
					 : take(port, frame->data, frame->len_bytes, meta.ecn, to, packet);
		break;
	case MEMBER_ROOM:
		weft__leaf_room_learn(port, frame, meta.room_bytes);
		break;
	}
	if (frame->loan_data && port->line == frame->path)
		port->shm->release(frame->path, frame->loan_id);
	return taken;
}

static unsigned int port_rx(struct weft_net_port *base, struct weft_net_rx *packets, unsigned int max)
{
	struct leaf_port *port = leaf_port_of(base);
	struct weft_rx_frame frames[MEMBER_BURST];
	unsigned int count, taken = 0;

	if (WEFT_UNLIKELY(!port->line)) {
		weft__leaf_leave_ended(port);
		if (!port->asked)
			weft__leaf_ask(port);
	}
	count = port->shm->rx(port->shm, frames, max < MEMBER_BURST ? max : MEMBER_BURST);
	for (unsigned int i = 0; i < count; i++)
		taken += take_frame(port, &frames[i], port->bytes[taken], &packets[taken]);
	if (count || port->shm->flush_due)
		weft__member_turn(port->shm);
	if (base->waiting_bytes)
		count_waiting(port);
	return taken;
}

static void port_reap(struct weft_net_port *base)
{
	weft__member_turn(leaf_port_of(base)->shm);
}

/* ---- life ---- */

int weft__leaf_port_make(struct leaf_net *net, const struct weft_net_port_opts *opts, struct leaf_port **out)
{
	struct leaf_port *port = calloc(1, sizeof *port);
	struct weft_port_opts shm_opts;
	int rc;

	if (port)
		port->bytes = aligned_alloc(WEFT_CACHE_LINE, MEMBER_BURST * sizeof *port->bytes);
	if (!port || !port->bytes) {
		free(port);
		return weft_set_error(WEFT_ENOMEM, "no memory for a port");
	}
	port->base = (struct weft_net_port){.tx = port_tx, .rx = port_rx, .reap = port_reap, .max_burst = MEMBER_BURST};
	port->base.steer = (uint16_t)(atomic_load_explicit(&net->slot, memory_order_relaxed) * MEMBER_STRIDE +
				      opts->index);
	port->base.index = opts->index;
	port->net = net;
	port->worker = opts->worker;
	port->pool = opts->pool;
	weft_port_opts_init(&shm_opts, sizeof shm_opts);
	shm_opts.worker = opts->worker;
	shm_opts.pool = opts->pool;
	shm_opts.user = port;
	rc = weft_port_open(net->shm, net->device, &shm_opts, &port->shm);
	if (rc < 0) {
		free(port->bytes);
		free(port);
		return rc;
	}
	atomic_init(&port->wants, true);
	pthread_mutex_lock(&net->lock);
	weft_list_push_back(&net->ports, &port->in_net);
	pthread_mutex_unlock(&net->lock);
	weft__leaf_ask(port);
	*out = port;
	return 0;
}

void weft__leaf_port_free(struct leaf_port *port)
{
	struct leaf_net *net = port->net;

	pthread_mutex_lock(&net->lock);
	weft_list_remove(&port->in_net);
	pthread_mutex_unlock(&net->lock);
	/* What the runner has posted of its lines is taken before they go. */
	for (unsigned int turns = 0; port->worker != net->runner && turns < 64 && weft_worker_poll(port->worker);)
		turns++;
	net->shm->port_close(&port->shm);
	weft__leaf_routes_free(port);
	free(port->bytes);
	free(port);
}
