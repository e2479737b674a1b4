/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A run: a whole burst of chunks that follow each other in one large message. What transmit.c asks for each packet (whose turn,
 * window, pace, places) is asked once, and where any answer is not a plain yes the burst is left to it. All of its packets
 * have one parcel, out of which those are taken that get lost (decision 0057).
 */
#include "path/transmit.h"

#define HEADS_BYTES (WEFT__PACKET_HEAD + WEFT__CHUNK_HEAD)

static bool has_room(struct weft__path *path, uint32_t run_bytes)
{
	/* With a packet to spare, as one that fills the window has to say so. */
	uint32_t most_bytes = run_bytes + path->route->payload_max;

	return weft__recovery_room(&path->recovery) >= most_bytes &&
	       path->recovery.flying_bytes + most_bytes <= WEFT__FLIGHT_BYTES &&
	       weft__recovery_places(&path->recovery) >= WEFT__TX_BURST && weft__parcels_fit(path, WEFT__TX_BURST);
}

static bool is_held_back(const struct weft__path *path, uint64_t now_ns, uint32_t run_bytes)
{
	return weft__yield_window(&path->yield, &path->recovery, now_ns) != UINT32_MAX ||
	       weft__pace_after(path, now_ns, run_bytes) > now_ns;
}

static void build(const struct weft__outgoing *outgoing, uint32_t chunk_bytes, struct weft_net_tx *burst)
{
	const struct weft__path *path = outgoing->path;
	const char *bytes = outgoing->buf->data + outgoing->offset_bytes;
	uint64_t at = outgoing->sent_bytes;

	for (unsigned int i = 0; i < WEFT__TX_BURST; i++, at += chunk_bytes) {
		unsigned char *head = weft__path_port(path)->heads[i];
		struct weft_net_tx *tx = &burst[i];

		if (i + 1 < WEFT__TX_BURST)
			weft__chunk_fetch(bytes + at + chunk_bytes, chunk_bytes);
		weft__path_write_head(path, path->recovery.next_number + i, head);
		weft__chunk_write(head + WEFT__PACKET_HEAD, outgoing->stream, outgoing->sequence, outgoing->total_bytes,
				  at, chunk_bytes, false);
		tx->route = path->route;
		tx->ecn = WEFT_ECN_ECT0;
		tx->piece_count = 2;
		tx->is_awaited = false;
		tx->pieces[0] = (struct weft_net_piece){.data = head, .len_bytes = HEADS_BYTES};
		tx->pieces[1] = (struct weft_net_piece){.data = bytes + at,
							.len_bytes = chunk_bytes,
							.buf = outgoing->buf};
		weft__packet_seal(head, tx->pieces, 2);
	}
}

static void sent(struct weft__outgoing *outgoing, uint32_t chunk_bytes, unsigned int count, uint64_t now_ns)
{
	struct weft__path *path = outgoing->path;
	uint32_t len_bytes = HEADS_BYTES + chunk_bytes;
	void *name = weft__parcel_name(weft__parcel_of_run(outgoing, chunk_bytes, count));

	if (!path->recovery.flying_count)
		path->asked_ns = now_ns;
	path->said_ns = now_ns;
	path->unhurried_bytes += count * len_bytes;
	path->pace_at_ns = weft__pace_after(path, now_ns, count * len_bytes);
	weft__path_port(path)->path_stats.tx_packets += count;
	for (unsigned int i = 0; i < count; i++)
		(void)weft__recovery_sent(&path->recovery, now_ns, len_bytes, weft__parcel_name_in_run(name, i));
}

__attribute__((noinline, flatten)) unsigned int weft__run_send(struct weft__path *path, int32_t *may_bytes,
							       unsigned int *taken)
{
	struct weft__path_port *port = weft__path_port(path);
	uint32_t chunk_bytes = 0;
	struct weft__outgoing *outgoing = weft__outgoing_for_run(path, WEFT__TX_BURST, &chunk_bytes);
	uint32_t run_bytes = WEFT__TX_BURST * (HEADS_BYTES + chunk_bytes);
	struct weft_net_tx burst[WEFT__TX_BURST];
	uint64_t now_ns;

	/* An acknowledgement that can wait does: only packets of one length cross the kernel as one. */
	if (!outgoing || path->asks || path->ack_at_once || *may_bytes < (int32_t)run_bytes ||
	    !has_room(path, run_bytes))
		return 0;
	weft__port_renew_clock(port);
	now_ns = weft_worker_now(port->worker);
	if (is_held_back(path, now_ns, run_bytes))
		return 0;
	build(outgoing, chunk_bytes, burst);
	*taken = port->net->tx(port->net, burst, WEFT__TX_BURST);
	if (*taken)
		sent(outgoing, chunk_bytes, *taken, now_ns);
	*may_bytes -= (int32_t)run_bytes;
	return WEFT__TX_BURST;
}
