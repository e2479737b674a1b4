/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sends a full burst of consecutive chunks of one large message. What transmit.c checks for each packet (scheduler,
 * window, pacer, slots) is checked once; if any check fails, transmit.c takes over. The packets share one unit, and a
 * lost one is split off from it (decision 0057).
 */
#include "path/transmit/packetize.h"

#define HEADERS_BYTES WEFT__CHUNK_AT

static bool has_room(struct weft__path *path, uint32_t burst_bytes)
{
	/* With a packet to spare: one that fills the window needs the ACK-now bit. */
	uint32_t most_bytes = burst_bytes + path->route->payload_max;

	return weft__recovery_room(&path->recovery) >= most_bytes &&
	       path->recovery.bytes_in_flight + most_bytes <= weft__flight_max_bytes(&path->flight) &&
	       weft__recovery_free_slots(&path->recovery) >= WEFT__TX_BURST && weft__units_fit(path, WEFT__TX_BURST);
}

static bool is_held_back(const struct weft__path *path, uint64_t now_ns, uint32_t burst_bytes)
{
	return weft__yield_window(&path->yield, &path->recovery, now_ns) != UINT32_MAX ||
	       path->tx.pace_at_ns > now_ns ||
	       weft__pace_after(path, now_ns, burst_bytes) > now_ns + weft__pace_ahead_ns(path);
}

/* GSO has a high cost per call, so a socket fills each burst instead. */
__attribute__((noinline)) bool weft__burst_is_next(struct weft__path *path, uint32_t unsent_bytes, int32_t may_bytes)
{
	uint32_t chunk_bytes = 0, burst_bytes;

	if (!weft__scheduler_has_only_bulk(path) ||
	    path->net->driver->caps & (WEFT_NET_UDP_SOCKET | WEFT_NET_RELAYED) ||
	    !weft__outgoing_for_burst(path, WEFT__TX_BURST, &chunk_bytes))
		return false;
	burst_bytes = WEFT__TX_BURST * (HEADERS_BYTES + chunk_bytes);
	return may_bytes >= (int32_t)burst_bytes && has_room(path, unsent_bytes + burst_bytes) &&
	       !is_held_back(path, weft_worker_now(weft__path_port(path)->worker), burst_bytes);
}

enum form { ENCRYPTED, IN_PIECES, CONTIGUOUS };

/* Inlined, so that each form has a loop of its own. */
static inline __attribute__((always_inline)) void build_as(enum form form, const struct weft__outgoing *outgoing,
							   uint32_t chunk_bytes, struct weft_net_tx *burst)
{
	struct weft__path *path = outgoing->path;
	struct weft__path_port *port = weft__path_port(path);
	struct weft_net_route *route = path->route;
	struct weft_buf *buf = weft__chunk_buf(outgoing);
	const char *chunk = outgoing->buf->data + outgoing->offset_bytes + outgoing->sent_bytes;
	unsigned char *header = form == CONTIGUOUS ? port->tx.staging : (unsigned char *)port->tx.headers;
	size_t stride = HEADERS_BYTES + (form == CONTIGUOUS ? chunk_bytes : 0);

	weft__path_write_header(path, path->recovery.next_number, header);
	weft__chunk_write(header + WEFT__PACKET_HEADER, outgoing->stream->id, outgoing->sequence, outgoing->total_bytes,
			  outgoing->sent_bytes, chunk_bytes, false);
	for (struct weft_net_tx *tx = burst; tx < burst + WEFT__TX_BURST;
	     tx++, header += stride, chunk += chunk_bytes) {
		if (tx + 1 < burst + WEFT__TX_BURST) {
			weft__chunk_packet_write_next(header + stride, header, chunk_bytes);
			if (form != ENCRYPTED)
				weft__chunk_fetch(chunk + chunk_bytes, chunk_bytes);
		}
		if (form != ENCRYPTED)
			weft__chunk_checksum_write(header, chunk, chunk_bytes,
						   form == CONTIGUOUS ? header + HEADERS_BYTES : NULL);
		tx->route = route;
		tx->piece_count = form == CONTIGUOUS ? 1 : 2;
		tx->ecn = WEFT_ECN_ECT0;
		tx->is_awaited = false;
		tx->pieces[0] = (struct weft_net_piece){.data = header, .len_bytes = (uint32_t)stride};
		tx->pieces[1] = (struct weft_net_piece){.data = chunk, .len_bytes = chunk_bytes, .buf = buf};
	}
}

static void build(const struct weft__outgoing *outgoing, uint32_t chunk_bytes, struct weft_net_tx *burst)
{
	if (outgoing->path->keys)
		build_as(ENCRYPTED, outgoing, chunk_bytes, burst);
	else if (outgoing->path->route->port->driver->caps & WEFT_NET_CONTIGUOUS)
		build_as(CONTIGUOUS, outgoing, chunk_bytes, burst);
	else
		build_as(IN_PIECES, outgoing, chunk_bytes, burst);
}

static void sent(struct weft__outgoing *outgoing, uint32_t chunk_bytes, unsigned int count, uint64_t now_ns)
{
	struct weft__path *path = outgoing->path;
	uint32_t len_bytes = HEADERS_BYTES + chunk_bytes;
	void *handle = weft__unit_handle(weft__unit_for_burst(outgoing, chunk_bytes, count));

	if (!path->recovery.packets_in_flight)
		path->lifecycle.waiting_since_ns = now_ns;
	path->lifecycle.last_tx_ns = now_ns;
	path->tx.bytes_since_ack_now += count * len_bytes;
	path->tx.pace_at_ns = weft__pace_after(path, now_ns, count * len_bytes);
	weft__path_port(path)->path_stats.tx_packets += count;
	weft__recovery_sent_burst(&path->recovery, now_ns, len_bytes, handle, count);
}

__attribute__((noinline, flatten)) unsigned int weft__burst_send(struct weft__path *path, int32_t *may_bytes,
								 unsigned int *taken)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t chunk_bytes = 0;
	struct weft__outgoing *outgoing = weft__outgoing_for_burst(path, WEFT__TX_BURST, &chunk_bytes);
	uint32_t burst_bytes = WEFT__TX_BURST * (HEADERS_BYTES + chunk_bytes);
	struct weft_net_tx burst[WEFT__TX_BURST];
	uint64_t now_ns;

	/* A delayed ACK stays behind: GSO needs packets of equal length. */
	if (!outgoing || path->tx.wants_ack_now || path->ack.immediate || *may_bytes < (int32_t)burst_bytes ||
	    !has_room(path, burst_bytes))
		return 0;
	weft__port_renew_clock(port);
	now_ns = weft_worker_now(port->worker);
	if (is_held_back(path, now_ns, burst_bytes))
		return 0;
	build(outgoing, chunk_bytes, burst);
	*taken = weft__packets_tx(path, burst, WEFT__TX_BURST);
	if (*taken)
		sent(outgoing, chunk_bytes, *taken, now_ns);
	*may_bytes -= (int32_t)burst_bytes;
	return WEFT__TX_BURST;
}
