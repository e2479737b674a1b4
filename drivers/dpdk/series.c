/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packets of a large message differ only in their bytes. So the frame of the first is the pattern for those that follow it,
 * and they share its reference to the message's buffer.
 */
#include "dpdk/tx.h"

#include <string.h>

#define FIRST_PIECE_BYTES 48u /* as paths have it: a constant length is copied without a call */

static bool is_like(const struct weft_net_tx *packet, const struct weft_net_tx *first)
{
	return packet->route == first->route && packet->piece_count == 2 && packet->ecn == first->ecn &&
	       packet->pieces[0].len_bytes == FIRST_PIECE_BYTES &&
	       packet->pieces[1].len_bytes == first->pieces[1].len_bytes &&
	       packet->pieces[1].buf == first->pieces[1].buf &&
	       memcmp(packet->pieces[0].data, first->pieces[0].data, WEFT_NET_STEER_BYTES) == 0;
}

static unsigned int count_like(const struct weft_net_tx *packets, unsigned int count)
{
	const struct weft_net_tx *packet = packets + 1;

	if (count < 2 || !is_like(packets, packets))
		return 0;
	while (packet < packets + count && is_like(packet, packets))
		packet++;
	return (unsigned int)(packet - packets - 1);
}

/* The buffers come straight from their pools, so all their fields are set here. */
static void make_frames(const struct rte_mbuf *pattern, const struct weft_net_tx *packets, struct rte_mbuf **frames,
			struct rte_mbuf **pieces, unsigned int count)
{
	struct rte_mbuf_ext_shared_info *shared = pattern->next->shinfo;
	size_t at = pattern->data_off, header_bytes = pattern->data_len - FIRST_PIECE_BYTES;
	struct dpdk_fields frame_fields, piece_fields;
	uint16_t len_bytes = pattern->next->data_len;
	uint8_t headers[DPDK_HEADERS_BYTES];

	weft__dpdk_get_fields(&frame_fields, pattern);
	weft__dpdk_get_fields(&piece_fields, pattern->next);
	memcpy(headers, rte_pktmbuf_mtod(pattern, const void *), sizeof headers);
	rte_mbuf_ext_refcnt_set(shared, (uint16_t)(1 + count));
	for (unsigned int i = 0; i < count; i++) {
		struct rte_mbuf *frame = frames[i], *piece = pieces[i];
		uintptr_t data = (uintptr_t)packets[i].pieces[1].data;
		uint8_t *to = (uint8_t *)frame->buf_addr + at;

		weft__dpdk_set_fields(frame, &frame_fields);
		frame->next = piece;
		weft__dpdk_set_fields(piece, &piece_fields);
		piece->buf_addr = (void *)data;
		piece->buf_iova = data;
		piece->buf_len = len_bytes;
		piece->shinfo = shared;
		memcpy(to, headers, sizeof headers);
		memcpy(to + header_bytes, packets[i].pieces[0].data, FIRST_PIECE_BYTES);
	}
}

static __attribute__((noinline)) void put_sums(const struct frame_template *template, struct rte_mbuf **frames,
					       unsigned int count)
{
	for (unsigned int i = 0; i < count; i++) {
		uint32_t header_bytes = frames[i]->data_len - FIRST_PIECE_BYTES;

		weft__frame_put_udp_sum(rte_pktmbuf_mtod_offset(frames[i], uint8_t *, header_bytes),
					weft__frame_headers_sum(template, frames[i]->pkt_len - header_bytes) +
						weft__dpdk_attached_sum(frames[i], header_bytes));
	}
}

__attribute__((flatten, noinline)) unsigned int weft__dpdk_add_series(struct dpdk_port *port,
								      const struct weft_net_tx *packets,
								      unsigned int count)
{
	struct rte_mbuf **frames = port->batch + port->batch_count, *pattern = frames[-1], *pieces[DPDK_BURST];
	struct dpdk_device *device = &port->net->device;

	count = count_like(packets, RTE_MIN(count, DPDK_BURST + 1 - port->batch_count));
	if (!count || rte_mempool_get_bulk(device->pool, (void **)frames, count) != 0)
		return 0;
	if (rte_mempool_get_bulk(device->memory.store->pieces, (void **)pieces, count) != 0) {
		rte_mempool_put_bulk(device->pool, (void **)frames, count);
		return 0;
	}
	make_frames(pattern, packets + 1, frames, pieces, count);
	if (!device->tx_checksum_offload)
		put_sums(&weft__dpdk_route_of(packets->route)->template, frames, count);
	port->stats.copied_bytes += (uint64_t)count * FIRST_PIECE_BYTES;
	port->batch_count += count;
	return count;
}
