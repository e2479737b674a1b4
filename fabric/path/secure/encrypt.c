/* SPDX-License-Identifier: Apache-2.0 */
/*
 * AES-256-GCM for the packets of a path (docs/internals/wire.md). The header is the associated data. Packets are not encrypted in
 * place, because their pieces may be lent or retransmitted: they go into the driver's buffers, or else into a staging buffer. They
 * are decrypted into another, so that nothing unverified reaches the application's memory. Replays are dropped with all other
 * duplicates, by packet number.
 */
#include "path/direct.h"
#include "path/receive/deliver.h"
#include "path/table.h"

#include <endian.h>
#include <stdatomic.h>
#include <sys/param.h>
#include <weft/errors.h>

#define EPOCH_AT 3u
#define NUMBER_AT 16u
#define PACKET_MAX 65536u
#define PREFETCH_MAX_BYTES 2048u /* the hardware takes over from there */

/* Packets lie back to back, so only the start of each is ever touched. */
struct weft__secure_buffers {
	_Alignas(8) unsigned char rx[WEFT__NET_BURST * PACKET_MAX];
};

bool weft__port_secure_init(struct weft__path_port *port)
{
	port->secure.buffers = weft__table_new(1, sizeof *port->secure.buffers);
	return port->secure.buffers;
}

void weft__port_secure_fini(struct weft__path_port *port)
{
	weft__table_free(port->secure.buffers, 1, sizeof *port->secure.buffers);
}

static void nonce_of(const unsigned char *header, uint8_t nonce[WEFT__SECURE_NONCE_BYTES])
{
	memcpy(nonce, header + WEFT__SEAL_COUNT_AT, 4);
	memcpy(nonce + 4, header + NUMBER_AT, 8);
}

/* 0 means plain text. */
static uint8_t epoch_after(uint8_t epoch)
{
	return (uint8_t)(epoch % UINT8_MAX + 1);
}

/* Called once per packet, so that memory is read while the cipher computes. Prefetching a whole burst would only stall. */
static inline __attribute__((always_inline)) void prefetch_to_l2(const char *data, size_t len_bytes)
{
	for (size_t at = 0; at < MIN(len_bytes, PREFETCH_MAX_BYTES); at += WEFT_CACHE_LINE)
		__builtin_prefetch(data + at, 0, 2);
}

/* ---- sending ---- */

static uint32_t sealed_len(const struct weft_net_tx *packet)
{
	uint32_t len_bytes = WEFT__SECURE_TAG_BYTES;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		len_bytes += packet->pieces[i].len_bytes;
	WEFT_DASSERT(len_bytes <= PACKET_MAX);
	return len_bytes;
}

static void encrypt(struct weft__path_keys *keys, const struct weft_net_tx *packet, unsigned char *to)
{
	struct iovec pieces[WEFT_NET_PIECES_MAX];
	unsigned char header[WEFT__PACKET_HEADER]; /* the nonce must not come from memory that may be shared */
	uint8_t nonce[WEFT__SECURE_NONCE_BYTES];
	uint32_t count = htole32(keys->seal_count++);

	pieces[0] = (struct iovec){(char *)(uintptr_t)packet->pieces[0].data + WEFT__PACKET_HEADER,
				   packet->pieces[0].len_bytes - WEFT__PACKET_HEADER};
	for (unsigned int i = 1; i < packet->piece_count; i++)
		pieces[i] = (struct iovec){(void *)(uintptr_t)packet->pieces[i].data, packet->pieces[i].len_bytes};
	memcpy(header, packet->pieces[0].data, sizeof header);
	header[EPOCH_AT] = keys->tx_epoch;
	memcpy(header + WEFT__SEAL_COUNT_AT, &count, sizeof count);
	nonce_of(header, nonce);
	keys->module->seal(keys->tx, nonce, header, sizeof header, pieces, packet->piece_count, to + sizeof header);
	memcpy(to, header, sizeof header);
}

static void encrypt_all(struct weft__path_keys *keys, const struct weft_net_tx *packets, void *const *buffers,
			unsigned int count)
{
	for (unsigned int i = 0; i < count; i++) {
		if (i + 1 < count && packets[i + 1].piece_count > 1)
			prefetch_to_l2(packets[i + 1].pieces[1].data, packets[i + 1].pieces[1].len_bytes);
		encrypt(keys, &packets[i], buffers[i]);
	}
}

static unsigned int send_staged(struct weft__path *path, const struct weft_net_tx *packets, const uint32_t *lens,
				unsigned int count)
{
	struct weft__path_port *port = weft__path_port(path);
	unsigned char *to = port->tx.staging;
	struct weft_net_tx sealed[WEFT__TX_BURST];
	void *buffers[WEFT__TX_BURST];

	for (unsigned int i = 0; i < count; to += weft__frame_padded(lens[i++])) {
		buffers[i] = to;
		sealed[i].route = packets[i].route;
		sealed[i].pieces[0] = (struct weft_net_piece){.data = to, .len_bytes = lens[i]};
		sealed[i].piece_count = 1;
		sealed[i].ecn = packets[i].ecn;
		sealed[i].is_awaited = packets[i].is_awaited;
	}
	encrypt_all(path->keys, packets, buffers, count);
	return path->net->tx(path->net, sealed, count);
}

__attribute__((noinline)) unsigned int weft__encrypt_tx(struct weft__path *path, const struct weft_net_tx *packets,
							unsigned int count)
{
	struct weft_net_port *net = path->net;
	uint32_t lens[WEFT__TX_BURST];
	void *buffers[WEFT__TX_BURST];
	unsigned int done = 0;

	WEFT_DASSERT(count && count <= WEFT__TX_BURST);
	/* Rather stall than repeat a nonce, if the peer acknowledges nothing and so the key cannot change. */
	if (WEFT_UNLIKELY(path->keys->seal_count - path->keys->epoch_seal_count > UINT32_MAX - 2 * WEFT__TX_BURST))
		return 0;
	for (unsigned int i = 0; i < count; i++)
		lens[i] = sealed_len(&packets[i]);
	while (net->driver->reserve) {
		unsigned int reserved = net->driver->reserve(net, packets + done, lens + done, buffers, count - done);
		unsigned int taken;

		if (!reserved)
			break;
		encrypt_all(path->keys, packets + done, buffers, reserved);
		taken = net->driver->commit(net, packets + done);
		done += taken;
		if (taken < reserved || done == count)
			return done;
	}
	return done + send_staged(path, packets + done, lens + done, count - done);
}

/* ---- receiving ---- */

static bool is_ready(struct weft__next_key *next)
{
	/* acquire: pairs with the release in derive() of renew.c */
	return atomic_load_explicit(&next->state, memory_order_acquire) == WEFT__KEY_READY;
}

/* The runner overwrites the old key with the one after the next. */
static __attribute__((noinline, cold)) void enter_next_epoch(struct weft__path *path, struct weft__cipher **current,
							     struct weft__next_key *next, uint8_t *epoch)
{
	struct weft__cipher *old = *current;

	*current = next->cipher;
	next->cipher = old;
	*epoch = epoch_after(*epoch);
	weft__keys_want_next(path, next);
}

/* `to` has a copy of the header. Packets that a key update has overtaken are dropped, and retransmitted. */
static bool decrypt(struct weft__path *path, struct weft_net_rx *packet, unsigned char *to)
{
	struct weft__path_keys *keys = path->keys;
	bool is_next = to[EPOCH_AT] != keys->rx_epoch;
	uint8_t nonce[WEFT__SECURE_NONCE_BYTES];

	if (WEFT_UNLIKELY(packet->len_bytes < WEFT__PACKET_HEADER + WEFT__SECURE_TAG_BYTES ||
			  packet->len_bytes > PACKET_MAX || path->state == WEFT__PATH_ENDED ||
			  (is_next && (to[EPOCH_AT] != epoch_after(keys->rx_epoch) || !is_ready(&keys->rx_next)))))
		return false;
	nonce_of(to, nonce);
	if (!keys->module->open(is_next ? keys->rx_next.cipher : keys->rx, nonce, to, WEFT__PACKET_HEADER,
				(const unsigned char *)packet->data + WEFT__PACKET_HEADER,
				packet->len_bytes - WEFT__PACKET_HEADER, to + WEFT__PACKET_HEADER))
		return false;
	if (WEFT_UNLIKELY(is_next))
		enter_next_epoch(path, &keys->rx, &keys->rx_next, &keys->rx_epoch);
	to[EPOCH_AT] = 0;
	packet->data = to;
	packet->len_bytes -= WEFT__SECURE_TAG_BYTES;
	return true;
}

/* A burst probably continues the large message that the last one has filled. */
static inline __attribute__((always_inline)) void prefetch_destination(const struct weft__incoming *incoming,
								       size_t burst_offset_bytes, size_t len_bytes)
{
	uint64_t at = incoming->reached_bytes + burst_offset_bytes;

	if (incoming->buf && at + len_bytes <= incoming->room_bytes)
		prefetch_to_l2((incoming->target ? (char *)incoming->target->buffer : incoming->buf->data) + at,
			       len_bytes);
}

/* Whether a packet that was not decrypted is for a path without keys. A shared one may have changed since we last looked. */
static bool is_plaintext(struct weft__path_port *port, struct weft_net_rx *packet)
{
	struct weft__packet_header header;
	const struct weft__path *path;

	if (port->shared.next)
		weft__shared_copy(port, packet);
	return weft__any_header_read(packet->data, packet->len_bytes, &header) &&
	       (path = weft__path_by_id(port, header.path)) && !path->keys;
}

__attribute__((noinline)) void weft__decrypt_burst(struct weft__path_port *port)
{
	unsigned char *to = port->secure.buffers->rx;
	unsigned int kept = 0;

	for (unsigned int i = 0; i < port->rx.packet_count; i++) {
		struct weft_net_rx *packet = &port->rx.packets[i];
		struct weft__packet_header header;
		struct weft__path *path = NULL;

		if (port->incoming.filling)
			prefetch_destination(port->incoming.filling, (size_t)(to - port->secure.buffers->rx),
					     packet->len_bytes);
		if (packet->len_bytes >= WEFT__PACKET_HEADER &&
		    weft__any_header_read(memcpy(to, packet->data, WEFT__PACKET_HEADER), WEFT__PACKET_HEADER, &header))
			path = weft__path_by_id(port, header.path);
		if (WEFT_LIKELY(path && path->keys && decrypt(path, packet, to))) {
			to += weft__frame_padded(packet->len_bytes);
		} else if (!is_plaintext(port, packet)) {
			weft__packet_reject(port, packet);
			continue;
		}
		if (kept != i)
			port->rx.packets[kept] = *packet;
		kept++;
	}
	port->rx.packet_count = kept;
}

/* ---- key updates ---- */

void weft__keys_update(struct weft__path *path)
{
	struct weft__path_keys *keys = path->keys;
	uint64_t acked = path->recovery.largest_acked;

	/* Most paths never need a second key for sending. */
	if (keys->seal_count >= WEFT__KEY_UPDATE_PACKETS / 16 &&
	    atomic_load_explicit(&keys->tx_next.state, memory_order_relaxed) == WEFT__KEY_UNUSED)
		weft__keys_want_next(path, &keys->tx_next);
	/* The peer can follow by one epoch only, so it must have acknowledged a packet of this one (RFC 9001, section 6.1). */
	if (keys->seal_count - keys->epoch_seal_count < WEFT__KEY_UPDATE_PACKETS || acked == UINT64_MAX ||
	    acked < keys->epoch_number || !is_ready(&keys->tx_next))
		return;
	enter_next_epoch(path, &keys->tx, &keys->tx_next, &keys->tx_epoch);
	keys->epoch_seal_count = keys->seal_count;
	keys->epoch_number = path->recovery.next_number;
}
