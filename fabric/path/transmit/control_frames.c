/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A PING goes into a unit, and is retransmitted. CLOSE frames, MTU probes and the probes of a long silence get a packet
 * of their own, and are not.
 */
#include "path/transmit/control_frames.h"

#include "path/transmit/packetize.h"

#include <stdatomic.h>

bool weft__path_ping(struct weft__path *path)
{
	unsigned char *to = weft__control_frame_reserve(path, WEFT__FRAME_HEADER);

	if (to)
		weft__plain_write(to, WEFT__FRAME_PING, 0);
	return to;
}

__attribute__((noinline)) void weft__path_request_ack(struct weft__path *path)
{
	if (weft__path_ping(path))
		path->tx.wants_ack_now = true;
}

/* ---- packets without a unit ---- */

/* Writes the packet header, and returns where the frame goes. */
static unsigned char *begin_once(struct weft__path *path, struct weft_net_tx *tx)
{
	unsigned char *to = weft__path_port(path)->tx.headers[0];
	struct weft__packet_header header = {.steer = path->peer_steer,
					     .form = WEFT__FORM_PATH,
					     .path = path->peer_id,
					     .number = path->recovery.next_number};

	weft__packet_header_write(&header, to);
	*tx = (struct weft_net_tx){.route = path->route, .piece_count = 1};
	tx->pieces[0] = (struct weft_net_piece){.data = to, .len_bytes = WEFT__PACKET_HEADER + WEFT__FRAME_HEADER};
	return to + WEFT__PACKET_HEADER;
}

/* Returns whether it went out. */
static bool send_once(struct weft__path *path, struct weft_net_tx *tx)
{
	struct weft__path_port *port = weft__path_port(path);

	weft__packet_seal(path, tx);
	if (weft__packets_tx(path, tx, 1) != 1)
		return false;
	port->path_stats.tx_packets++;
	(void)weft__recovery_sent(&path->recovery, weft_worker_now(port->worker), tx->pieces[0].len_bytes, NULL);
	path->ack_only_packets++;
	return true;
}

/* CLOSE is not ack-eliciting: the peer replies with its own, or the timer repeats it. */
void weft__path_send_close(struct weft__path *path, uint32_t reason)
{
	struct weft_net_tx tx;
	unsigned char *to = begin_once(path, &tx);
	uint32_t ack_bytes = 0;

	/* Without a last acknowledgement the peer would report messages as lost that have arrived. */
	if (path->state == WEFT__PATH_CLOSING && path->ack.received.count)
		ack_bytes = weft__path_write_ack(path, to, tx.pieces[0].len_bytes);
	tx.pieces[0].len_bytes += ack_bytes;
	weft__plain_write(to + ack_bytes, WEFT__FRAME_CLOSE, reason);
	(void)send_once(path, &tx);
}

bool weft__path_ping_once(struct weft__path *path)
{
	struct weft_net_tx tx;

	weft__plain_write(begin_once(path, &tx), WEFT__FRAME_PING, 0);
	weft__packet_set_ack_now(weft__path_port(path)->tx.headers[0]);
	return send_once(path, &tx);
}

/* A padded PING. Its loss counts neither for recovery nor for congestion control. */
static bool probe(struct weft__path *path, uint32_t len_bytes)
{
	static unsigned char padding[WEFT_NET_PAYLOAD_MAX]; /* never written, so it takes no memory */
	struct weft_net_tx tx;
	unsigned char *to = begin_once(path, &tx);
	uint32_t padding_bytes = len_bytes - tx.pieces[0].len_bytes - path->tag_bytes;

	weft__padded_ping_write(to, padding_bytes);
	weft__packet_set_ack_now(weft__path_port(path)->tx.headers[0]);
	tx.pieces[tx.piece_count++] = (struct weft_net_piece){.data = padding, .len_bytes = padding_bytes};
	return send_once(path, &tx);
}

/* Once per path, when the search has settled. */
static void log_black_hole(struct weft__path *path)
{
	const struct weft__mtu *mtu = &path->recovery.mtu;
	char text[WEFT_NET_TEXT_MAX];

	path->recovery.mtu.told = true;
	weft__path_port(path)->net->driver->address_write(&path->route->to, text);
	weft_log(
		WEFT_LOG_WARN, "path",
		"long packets are lost on the route to %s, without an ICMP error: payload_bytes %u of %u action smaller "
		"packets are used; set the same MTU on all interfaces and tunnels of the route, or allow ICMP",
		text, mtu->most_bytes, path->route->payload_max);
}

void weft__log_mtu_too_small(const struct weft_net_driver *driver, const struct weft_net_address *to, bool for_old_peer)
{
	char text[WEFT_NET_TEXT_MAX];

	driver->address_write(to, text);
	weft_log(WEFT_LOG_ERROR, "path",
		 "the MTU towards %s is below the minimum of %s action the path is closed; raise the MTU of "
		 "every link on the route",
		 text, for_old_peer ? "1228 bytes for its older version of weft" : "604 bytes");
}

void weft__log_capacity_limit(const struct weft__path *path, uint64_t capacity_bytes)
{
	static atomic_flag is_logged = ATOMIC_FLAG_INIT;

	if (!atomic_flag_test_and_set_explicit(&is_logged, memory_order_relaxed))
		weft_log(WEFT_LOG_WARN, "path",
			 "the receive queue limits the throughput over %s: capacity_bytes %u rtt_us %u action use more "
			 "workers, a larger MTU with RDMA, or a larger net.core.rmem_max with udp",
			 path->net->driver->name, (unsigned int)capacity_bytes,
			 (unsigned int)(path->recovery.min_rtt_ns / 1000));
}

void weft__path_probe_mtu(struct weft__path *path)
{
	struct weft__mtu *mtu = &path->recovery.mtu;
	uint64_t now_ns = weft_worker_now(weft__path_port(path)->worker), number = path->recovery.next_number;
	uint32_t len_bytes = weft__mtu_due(mtu, now_ns, path->recovery.largest_acked, path->route->payload_max);

	if (!len_bytes) {
		if (mtu->state == WEFT__MTU_SETTLED && !mtu->told)
			log_black_hole(path);
		return;
	}
	weft__mtu_probed(mtu, probe(path, len_bytes) ? number : WEFT__MTU_NOT_SENT,
			 now_ns + weft__recovery_probe_ns(&path->recovery));
	weft__path_request_ack(path); /* the ACK of a later packet shows whether the probe was lost */
}
