/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending. Each packet is copied into a registered slot, so a member can also send from its leaves' unregistered memory. A burst
 * is posted at once, and only its last packet is signaled.
 * A payload in a region stays where it is (region.c), and encryption writes straight into the slots.
 */
#include "ud/ud.h"

#include <string.h>
#include <weft/assert.h>

#define HARVEST 16
#define FINISH_NS UINT64_C(250000000) /* a software device on a busy host can take this long */

void weft__ud_harvest(struct ud_port *port)
{
	struct ibv_wc done[HARVEST];
	int count;

	do {
		count = ibv_poll_cq(port->tx_queue, HARVEST, done);
		for (int i = 0; i < count; i++) {
			/* In the order in which they went out. */
			port->sent = done[i].wr_id > port->sent ? done[i].wr_id : port->sent;
			port->broken |= done[i].status != IBV_WC_SUCCESS;
		}
	} while (count == HARVEST);
}

void weft__ud_ring(struct ud_port *port)
{
	struct ud_batch *batch = &port->batch;
	struct ibv_send_wr *bad = NULL;

	if (!batch->count)
		return;
	batch->requests[batch->count - 1].next = NULL;
	batch->requests[batch->count - 1].send_flags |= IBV_SEND_SIGNALED;
	if (ibv_post_send(port->qp, batch->requests, &bad)) {
		/* The signaled request was refused, so earlier ones would never complete: the queue pair must restart. */
		port->stats.tx_dropped += batch->count - (unsigned int)(bad ? bad - batch->requests : 0);
		port->broken = true;
	}
	batch->count = 0;
}

void weft__ud_finish(struct ud_port *port)
{
	struct weft_clock *clock = weft_worker_clock(port->worker);
	uint64_t end_ns = weft_clock_now(clock) + FINISH_NS;

	weft__ud_ring(port);
	while (port->sent < port->posted && !port->broken && weft_clock_now(clock) < end_ns)
		weft__ud_harvest(port);
}

static unsigned char *slot_of(const struct ud_port *port, uint64_t position)
{
	return port->tx_slots + position % port->tx_count * port->stride_bytes;
}

static bool has_room(struct ud_port *port)
{
	if (port->posted - port->sent == port->tx_count) {
		weft__ud_ring(port);
		weft__ud_harvest(port);
	}
	return port->posted - port->sent < port->tx_count;
}

bool weft__ud_enqueue(struct ud_port *port, const struct ud_peer *peer, uint32_t number,
		      const struct weft_net_piece *pieces, unsigned int piece_count)
{
	const struct weft_net_piece *last = &pieces[piece_count - 1];
	const struct ibv_mr *region = piece_count > 1 ? weft__ud_region_of(port, last) : NULL;
	struct ud_batch *batch = &port->batch;
	unsigned char *slot, *to;
	unsigned int at;

	if (!has_room(port))
		return false;
	at = batch->count;
	slot = to = slot_of(port, port->posted);
	for (unsigned int i = 0; i < piece_count - (region != NULL); i++) {
		if (pieces[i].data != to) /* else it was written in place */
			memcpy(to, pieces[i].data, pieces[i].len_bytes);
		to += pieces[i].len_bytes;
	}
	batch->pieces[at][0] = (struct ibv_sge){(uintptr_t)slot, (uint32_t)(to - slot), port->region->lkey};
	batch->requests[at] = (struct ibv_send_wr){
		.wr_id = ++port->posted,
		.next = &batch->requests[at + 1],
		.sg_list = batch->pieces[at],
		.num_sge = 1,
		.opcode = IBV_WR_SEND_WITH_IMM,
		.send_flags = to - slot <= port->inline_max ? IBV_SEND_INLINE : 0,
		.imm_data = htonl((uint32_t)peer->source_id << 16 | weft__ip_address_port(&port->net->address)),
		.wr.ud = {.ah = peer->handle->ah, .remote_qpn = number, .remote_qkey = peer->key}};
	if (region) {
		batch->pieces[at][1] = (struct ibv_sge){(uintptr_t)last->data, last->len_bytes, region->lkey};
		batch->requests[at].num_sge = 2;
		batch->requests[at].send_flags = 0;
		weft__ud_buf_hold(port, last->buf);
	}
	if (++batch->count == UD_BURST)
		weft__ud_ring(port);
	return true;
}

static uint32_t length_of(const struct weft_net_tx *packet)
{
	uint32_t len = 0;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		len += packet->pieces[i].len_bytes;
	return len;
}

/* The queue pair of the port that it names; 0: not known. */
static uint32_t number_of(const struct ud_route *route, const struct weft_net_tx *packet)
{
	/* Nothing overtakes what waits. */
	return route->peer && !route->lookup ? weft__ud_number(route->peer, packet->pieces[0].data) : 0;
}

/* A peer that has not replied yet may be shared, and then takes any steering bytes. */
static bool names_no_port(const struct ud_peer *peer, const struct weft_net_tx *packet)
{
	const unsigned char *header = packet->pieces[0].data;

	return peer && !peer->takes_all && (header[0] << 8 | header[1]) >= (int)WEFT_NET_PORTS_MAX;
}

/* False: there is no room now. */
static bool send_one(struct ud_port *port, const struct weft_net_tx *packet)
{
	struct ud_route *route = weft__ud_route_of(packet->route);
	const struct weft_net_piece *last = &packet->pieces[packet->piece_count - 1];
	uint32_t len = length_of(packet), number;

	if (len > route->base.payload_max || names_no_port(route->peer, packet) || port->broken) {
		port->stats.tx_dropped++;
		return true;
	}
	if (route->peer)
		weft__ud_follow(port, route);
	number = number_of(route, packet);
	if (number ? !weft__ud_enqueue(port, route->peer, number, packet->pieces, packet->piece_count)
		   : !weft__ud_hold(port, packet, len))
		return false;
	port->stats.tx_packets++;
	port->stats.tx_bytes += len;
	if (number && packet->piece_count > 1 && weft__ud_region_of(port, last))
		len -= last->len_bytes;
	else
		port->stats.copies++;
	port->stats.copied_bytes += len;
	return true;
}

unsigned int weft__ud_tx(struct weft_net_port *base, const struct weft_net_tx *packets, unsigned int count)
{
	struct ud_port *port = weft__ud_port_of(base);
	unsigned int taken = 0;

	while (taken < count && send_one(port, &packets[taken]))
		taken++;
	weft__ud_ring(port);
	port->stats.tx_full += taken < count;
	return taken;
}

unsigned int weft__ud_reserve(struct weft_net_port *base, const struct weft_net_tx *first, const uint32_t *lens,
			      void **buffers, unsigned int count)
{
	struct ud_port *port = weft__ud_port_of(base);
	struct ud_route *route = weft__ud_route_of(first->route);
	unsigned int i;

	if (port->broken || names_no_port(route->peer, first))
		return 0;
	if (route->peer)
		weft__ud_follow(port, route);
	if (!number_of(route, first) || !has_room(port))
		return 0;
	for (i = 0; i < count && i < UD_BURST && port->posted + i - port->sent < port->tx_count &&
		    lens[i] <= route->base.payload_max;
	     i++) {
		buffers[i] = slot_of(port, port->posted + i);
		port->reserved_lens[i] = lens[i];
	}
	port->reserved_count = i;
	return i;
}

unsigned int weft__ud_commit(struct weft_net_port *base, const struct weft_net_tx *first)
{
	struct ud_port *port = weft__ud_port_of(base);
	const struct ud_route *route = weft__ud_route_of(first->route);
	uint32_t number = number_of(route, first);

	for (unsigned int i = 0; i < port->reserved_count; i++) {
		struct weft_net_piece piece = {.data = slot_of(port, port->posted),
					       .len_bytes = port->reserved_lens[i]};
		bool has_slot = weft__ud_enqueue(port, route->peer, number, &piece, 1);

		WEFT_ASSERT(has_slot);
		port->stats.tx_packets++;
		port->stats.tx_bytes += piece.len_bytes;
	}
	weft__ud_ring(port);
	return port->reserved_count;
}
