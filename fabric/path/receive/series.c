/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packets of a burst of chunks differ only in their numbers and offsets. Once receive.c has taken one, those that continue it
 * are recognised by comparison, checked while they are copied, and counted together. The bytes of a damaged one lie beyond all that
 * has arrived, where its retransmission overwrites them. They may be shared (shared.h), so no length or offset is read from them.
 */
#include "path/receive/deliver.h"

#include <sys/param.h>

/* Returns how many of the count packets it has copied. */
static unsigned int copy_chunks(const struct weft_net_rx *packets, unsigned int count, uint32_t len_bytes, char *to)
{
	const struct weft_net_rx *packet = packets;

	for (; packet < packets + count && weft__series_may_continue(packet, len_bytes); packet++, to += len_bytes)
		if (!weft__chunk_packet_follows(packet->data, packet[-1].data, len_bytes) ||
		    !weft__chunk_copy_is_valid(packet->data, len_bytes, to))
			break;
	return (unsigned int)(packet - packets);
}

static void receive(struct weft__path *path)
{
	struct weft__path_port *port = weft__path_port(path);
	const struct weft_net_rx *packets = &port->rx.packets[port->rx.packet_at];
	uint32_t len_bytes = packets[-1].len_bytes - WEFT__CHUNK_AT;
	unsigned int count = port->rx.packet_count - port->rx.packet_at;
	uint64_t room_bytes;
	char *to;

	/* Each of the others would need an ACK of its own. */
	if (port->rx.ack_now || port->rx.packet_number != path->ack.received.at[0].last ||
	    port->rx.packet_number >= UINT64_MAX - count || weft__ack_follows_a_gap(path))
		return;
	to = weft__incoming_room(port->incoming.filling, &room_bytes);
	count = (unsigned int)MIN(count, room_bytes / len_bytes);
	count = path->keys ? weft__decrypt_chunks(path, packets, count, len_bytes, to)
			   : copy_chunks(packets, count, len_bytes, to);
	if (!count)
		return;
	weft__incoming_appended(port->incoming.filling, len_bytes, count);
	port->rx.packet_at += count;
	port->path_stats.rx_packets += count;
	path->ack.received.at[0].last += count;
	weft__budget_on_packets(path, WEFT__CHUNK_AT + len_bytes, count);
	path->ack.pending += count - 1;
	weft__ack_schedule(path, false, false);
}

__attribute__((noinline, flatten)) void weft__series_receive(struct weft__path *path)
{
	if (path->subflow && !weft__subflow_enter(path->subflow))
		return;
	receive(path);
	if (path->subflow)
		weft__subflow_leave(path->subflow);
}
