/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a leaf receives from the member. Lent packets are read in place. A member that is not trusted could change them
 * while they are parsed, so they are then copied, unless the port's owner is prepared for that.
 */
#include "member/leaf.h"

#include <sys/param.h>

#define ALIGN_BYTES 8u /* as weft_net_rx promises */

/* Fills one packet of the caller's, from the current frame. A copy goes to *to. False: it is dropped. */
static bool take_packet(struct leaf_port *port, const unsigned char *bytes, uint64_t len_bytes, uint8_t ecn,
			unsigned char **to, struct weft_net_rx *packet)
{
	const struct weft_rx_frame *frame = &port->rx.frames[port->rx.at];
	bool is_copied = !frame->loan_data || !(port->trusts_member || port->accepts_shared_rx) ||
			 (uintptr_t)bytes % ALIGN_BYTES;
	unsigned int steer;

	if (len_bytes < WEFT_NET_STEER_BYTES || len_bytes > MEMBER_TAKES_BYTES) {
		port->stats.rx_dropped++;
		return false;
	}
	if (is_copied)
		bytes = memcpy(*to, bytes, len_bytes);
	steer = (unsigned int)(bytes[0] << 8 | bytes[1]);
	if (steer != port->base.steer && (steer || port->base.index)) {
		port->stats.rx_dropped++; /* it was for this slot's former leaf, or for ours of before */
		return false;
	}
	*packet = (struct weft_net_rx){.data = bytes,
				       .len_bytes = (uint32_t)len_bytes,
				       .ecn = ecn,
				       .from = port->rx.ends.from,
				       .to = port->rx.ends.to};
	port->stats.rx_packets++;
	port->stats.rx_bytes += len_bytes;
	if (!is_copied) {
		port->rx.lender = frame->path;
		port->rx.is_shared = !port->trusts_member;
		return true;
	}
	*to += roundup(len_bytes, WEFT_CACHE_LINE);
	port->stats.copies++;
	port->stats.copied_bytes += len_bytes;
	return true;
}

/* Takes at most one packet from the current frame, and sets *is_done when that has no more. */
static bool read_frame(struct leaf_port *port, unsigned char **to, struct weft_net_rx *packet, bool *is_done)
{
	struct leaf_rx *rx = &port->rx;
	const struct weft_rx_frame *frame = &rx->frames[rx->at];
	struct member_meta meta = member_meta_unpack(frame->meta);
	const unsigned char *bytes = frame->loan_data ? frame->loan_data : frame->data;
	uint64_t len_bytes = frame->loan_data ? frame->loan_len_bytes : frame->len_bytes, each;

	switch (meta.kind) {
	case MEMBER_PACKET:
	case MEMBER_BURST_ENDS:
		if (len_bytes < sizeof rx->ends)
			break;
		port->relay_delay_us = meta.delay_us;
		port->capacity_kib = meta.capacity_kib;
		memcpy(&rx->ends, bytes, sizeof rx->ends);
		return meta.kind == MEMBER_PACKET &&
		       take_packet(port, bytes + sizeof rx->ends, len_bytes - sizeof rx->ends, meta.ecn, to, packet);
	case MEMBER_PACKETS:
		if (meta.packet_bytes < WEFT_NET_STEER_BYTES || len_bytes > MEMBER_BURST_BYTES)
			break;
		each = MIN(meta.packet_bytes, len_bytes - rx->offset);
		bytes += rx->offset;
		rx->offset += (uint32_t)each;
		*is_done = rx->offset == len_bytes;
		return take_packet(port, bytes, each, meta.ecn, to, packet);
	case MEMBER_MTU:
		weft__leaf_mtu_learn(port, frame, meta.room_bytes);
		return false;
	case MEMBER_FEATURES:
		port->sends_bursts = meta.features & MEMBER_FEATURE_BURSTS;
		port->splits_bursts = port->sends_bursts && port->pool && meta.features & MEMBER_FEATURE_SPLIT;
		weft__leaf_socket_on_heartbeat(port);
		return false;
	default:
		return false;
	}
	port->stats.rx_dropped++;
	return false;
}

static void release_frames(struct leaf_port *port)
{
	struct leaf_rx *rx = &port->rx;

	for (; rx->released < rx->at; rx->released++) {
		const struct weft_rx_frame *frame = &rx->frames[rx->released];

		if (frame->loan_data && port->line == frame->path)
			port->shm->release(frame->path, frame->loan_id);
	}
}

static unsigned int read_frames(struct leaf_port *port, struct weft_net_rx *packets, unsigned int max)
{
	struct leaf_rx *rx = &port->rx;
	unsigned char *to = rx->bytes;
	unsigned int taken = 0;

	while (taken < max && rx->at < rx->count) {
		bool is_done = true;

		taken += read_frame(port, &to, &packets[taken], &is_done);
		if (!is_done)
			continue;
		rx->at++;
		rx->offset = 0;
	}
	if (!rx->lender)
		release_frames(port);
	return taken;
}

unsigned int weft__leaf_rx(struct weft_net_port *base, struct weft_net_rx *packets, unsigned int max)
{
	struct leaf_port *port = leaf_port_of(base);
	struct leaf_rx *rx = &port->rx;
	unsigned int taken;

	if (rx->lender) {
		rx->is_shared = false;
		release_frames(port);
		weft__leaf_leave_lender(port);
	}
	if (WEFT_UNLIKELY(!port->line)) {
		weft__leaf_leave_ended(port);
		if (!port->asked)
			weft__leaf_request_connect(port);
	}
	max = MIN(max, MEMBER_BURST);
	/* Frames without packets must not look like an empty connection. */
	do {
		if (rx->at == rx->count) {
			rx->released = rx->at = rx->count = 0;
			rx->count = port->shm->rx(port->shm, rx->frames, max);
		}
		taken = read_frames(port, packets, max);
	} while (!taken && rx->count == max && ++rx->empty_polls % MEMBER_BURST);
	if (rx->count || port->shm->flush_due)
		weft__member_turn(port->shm);
	if (base->waiting_bytes)
		weft__leaf_count_waiting(port);
	return taken;
}
