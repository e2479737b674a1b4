/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encrypts the packets of a path (docs/internals/wire.md), each in one call. Their pieces may be lent or retransmitted, so the
 * ciphertext goes into the driver's buffers, or else into a staging buffer. Consecutive chunks are decrypted straight into their
 * message, and all else into a private buffer. Replays are dropped with all other duplicates, by packet number.
 */
#include "path/device.h"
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
	unsigned char scratch[PACKET_MAX]; /* for the plain text of one call */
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

static uint32_t sealed_len(const struct weft__path *path, const struct weft_net_tx *packet)
{
	uint32_t len_bytes = path->tag_bytes;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		len_bytes += packet->pieces[i].len_bytes;
	WEFT_DASSERT(len_bytes <= PACKET_MAX);
	return len_bytes;
}

static bool is_lone_chunk(const struct weft_net_tx *packet)
{
	struct weft__frame chunk;

	return packet->piece_count == 2 && packet->pieces[0].len_bytes == WEFT__CHUNK_AT &&
	       weft__last_chunk_read((const unsigned char *)packet->pieces[0].data + WEFT__PACKET_HEADER,
				     WEFT__CHUNK_HEADER + packet->pieces[1].len_bytes, &chunk);
}

/* What follows the header, in one piece. It is not gathered in the driver's buffer, which other processes may read. */
static struct iovec plaintext_of(struct weft__path *path, const struct weft_net_tx *packet, size_t header_bytes)
{
	const struct weft_net_piece *pieces = packet->pieces;
	struct iovec first = {(char *)(uintptr_t)pieces[0].data + header_bytes, pieces[0].len_bytes - header_bytes};
	unsigned char *scratch = weft__path_port(path)->secure.buffers->scratch, *end;

	if (packet->piece_count == 1)
		return first;
	if (packet->piece_count == 2 && !first.iov_len)
		return (struct iovec){(void *)(uintptr_t)pieces[1].data, pieces[1].len_bytes};
	end = mempcpy(scratch, first.iov_base, first.iov_len);
	for (unsigned int i = 1; i < packet->piece_count; i++)
		if (pieces[i].len_bytes)
			end = mempcpy(end, pieces[i].data, pieces[i].len_bytes);
	return (struct iovec){scratch, (size_t)(end - scratch)};
}

/* Inlined, so that the copies of the header have a constant length. */
static inline __attribute__((always_inline)) void encrypt_with_aad(size_t header_bytes, struct weft__path *path,
								   const struct weft_net_tx *packet, unsigned char *to)
{
	struct weft__path_keys *keys = path->keys;
	struct iovec text = plaintext_of(path, packet, header_bytes);
	unsigned char header[WEFT__CHUNK_AT]; /* the nonce must not come from memory that may be shared */
	uint8_t nonce[WEFT__SECURE_NONCE_BYTES];
	uint32_t count = keys->seal_count++;

	count = htole32(header_bytes == WEFT__CHUNK_AT ? count | keys->chunk_aad : count & ~keys->chunk_aad);
	memcpy(header, packet->pieces[0].data, header_bytes);
	header[EPOCH_AT] = keys->tx_epoch;
	memcpy(header + WEFT__SEAL_COUNT_AT, &count, sizeof count);
	nonce_of(header, nonce);
	keys->module->seal(keys->tx, nonce, header, header_bytes, &text, 1, to + header_bytes);
	memcpy(to, header, header_bytes);
}

static void encrypt(struct weft__path *path, const struct weft_net_tx *packet, unsigned char *to)
{
	if (is_lone_chunk(packet) && path->keys->chunk_aad)
		encrypt_with_aad(WEFT__CHUNK_AT, path, packet, to);
	else
		encrypt_with_aad(WEFT__PACKET_HEADER, path, packet, to);
}

static void encrypt_all(struct weft__path *path, const struct weft_net_tx *packets, void *const *buffers,
			unsigned int count)
{
	for (unsigned int i = 0; i < count; i++) {
		if (i + 1 < count && packets[i + 1].piece_count > 1)
			prefetch_to_l2(packets[i + 1].pieces[1].data, packets[i + 1].pieces[1].len_bytes);
		encrypt(path, &packets[i], buffers[i]);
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
	encrypt_all(path, packets, buffers, count);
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
	if (WEFT_UNLIKELY(path->keys->seal_count - path->keys->epoch_seal_count >
			  WEFT__SEAL_CHUNK_AAD - 2 * WEFT__TX_BURST))
		return 0;
	for (unsigned int i = 0; i < count; i++)
		lens[i] = sealed_len(path, &packets[i]);
	while (net->driver->reserve) {
		unsigned int reserved = net->driver->reserve(net, packets + done, lens + done, buffers, count - done);
		unsigned int taken;

		if (!reserved)
			break;
		encrypt_all(path, packets + done, buffers, reserved);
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

/* Most paths never need a second key, so it is derived only when an update comes near. */
static __attribute__((noinline, cold)) void want_second_key(struct weft__path *path, struct weft__next_key *next)
{
	if (atomic_load_explicit(&next->state, memory_order_relaxed) == WEFT__KEY_UNUSED)
		weft__keys_want_next(path, next);
}

/* A packet that comes before its key is dropped. Forged ones cause at most one derivation. */
static bool can_enter_epoch(struct weft__path *path, uint8_t epoch)
{
	if (epoch != epoch_after(path->keys->rx_epoch))
		return false;
	want_second_key(path, &path->keys->rx_next);
	return is_ready(&path->keys->rx_next);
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

static bool has_chunk_aad(const struct weft__path_keys *keys, const unsigned char *header)
{
	uint32_t count;

	memcpy(&count, header + WEFT__SEAL_COUNT_AT, sizeof count);
	return le32toh(count) & keys->chunk_aad;
}

/* `to` has a copy of the header. Packets that a key update has overtaken are dropped, and retransmitted. */
static bool decrypt(struct weft__path *path, struct weft_net_rx *packet, unsigned char *to)
{
	struct weft__path_keys *keys = path->keys;
	uint32_t header_bytes = has_chunk_aad(keys, to) ? WEFT__CHUNK_AT : WEFT__PACKET_HEADER;
	const unsigned char *from = packet->data;
	bool is_next = to[EPOCH_AT] != keys->rx_epoch;
	uint8_t nonce[WEFT__SECURE_NONCE_BYTES];

	if (WEFT_UNLIKELY(packet->len_bytes < header_bytes + path->tag_bytes || packet->len_bytes > PACKET_MAX ||
			  path->state == WEFT__PATH_ENDED || (is_next && !can_enter_epoch(path, to[EPOCH_AT]))))
		return false;
	if (header_bytes == WEFT__CHUNK_AT)
		memcpy(to + WEFT__PACKET_HEADER, from + WEFT__PACKET_HEADER, WEFT__CHUNK_HEADER);
	nonce_of(to, nonce);
	if (!keys->module->open(is_next ? keys->rx_next.cipher : keys->rx, nonce, to, header_bytes, from + header_bytes,
				packet->len_bytes - header_bytes, to + header_bytes))
		return false;
	if (WEFT_UNLIKELY(is_next))
		enter_next_epoch(path, &keys->rx, &keys->rx_next, &keys->rx_epoch);
	to[EPOCH_AT] = 0;
	packet->data = to;
	packet->len_bytes -= path->tag_bytes;
	return true;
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

void weft__decrypt_begin(struct weft__path_port *port)
{
	port->secure.next = port->secure.buffers->rx;
	port->secure.last = NULL;
}

__attribute__((noinline)) bool weft__decrypt_packet(struct weft__path_port *port, struct weft_net_rx *packet)
{
	unsigned char *to = port->secure.next;
	struct weft__packet_header header;
	struct weft__path *path = NULL;

	if (port->secure.last == packet) /* it is begun again, because its path has ended */
		return true;
	if (packet->len_bytes >= WEFT__PACKET_HEADER &&
	    weft__any_header_read(memcpy(to, packet->data, WEFT__PACKET_HEADER), WEFT__PACKET_HEADER, &header))
		path = weft__path_by_id(port, header.path);
	if (WEFT_LIKELY(path && path->keys && decrypt(path, packet, to))) {
		port->secure.next += weft__frame_padded(packet->len_bytes);
		port->secure.last = packet;
		return true;
	}
	if (is_plaintext(port, packet))
		return true;
	weft__packet_reject(port, packet);
	return false;
}

/* A cipher writes before it has checked the tag, so memory that someone else may be reading gets a verified copy. */
static bool is_exposed(const struct weft__path_port *port)
{
	const struct weft__target *target = port->incoming.filling->target;

	return port->device->opts.security->is_memory_shared || (target && target->is_exposed);
}

unsigned int weft__decrypt_chunks(struct weft__path *path, const struct weft_net_rx *packets, unsigned int count,
				  uint32_t len_bytes, char *to)
{
	struct weft__path_port *port = weft__path_port(path);
	struct weft__path_keys *keys = path->keys;
	char *scratch = is_exposed(port) ? (char *)port->secure.buffers->scratch : NULL;
	unsigned char headers[2][WEFT__CHUNK_AT]; /* private copies, of this packet's and the last one's */
	uint8_t nonce[WEFT__SECURE_NONCE_BYTES];
	unsigned int i;

	memcpy(headers[1], packets[-1].data, WEFT__CHUNK_AT);
	headers[1][EPOCH_AT] = keys->rx_epoch;
	for (i = 0; i < count && weft__series_may_continue(&packets[i], len_bytes + path->tag_bytes);
	     i++, to += len_bytes) {
		unsigned char *header = memcpy(headers[i % 2], packets[i].data, WEFT__CHUNK_AT);

		if (!has_chunk_aad(keys, header) || !weft__chunk_packet_follows(header, headers[!(i % 2)], len_bytes))
			break;
		prefetch_to_l2(to + len_bytes, len_bytes);
		if (i + 1 < count)
			prefetch_to_l2(packets[i + 1].data, packets[i + 1].len_bytes);
		nonce_of(header, nonce);
		if (!keys->module->open(keys->rx, nonce, header, WEFT__CHUNK_AT,
					(const char *)packets[i].data + WEFT__CHUNK_AT, len_bytes + path->tag_bytes,
					scratch ? scratch : to)) {
			memset(scratch ? scratch : to, 0, len_bytes);
			break;
		}
		if (scratch)
			memcpy(to, scratch, len_bytes);
	}
	return i;
}

/* ---- key updates ---- */

void weft__keys_update(struct weft__path *path)
{
	struct weft__path_keys *keys = path->keys;
	uint64_t acked = path->recovery.largest_acked;

	if (keys->seal_count >= WEFT__KEY_UPDATE_PACKETS / 16)
		want_second_key(path, &keys->tx_next);
	if (path->ack.received.count && path->ack.received.at[0].last >= WEFT__KEY_UPDATE_PACKETS / 16)
		want_second_key(path, &keys->rx_next);
	/* The peer can follow by one epoch only, so it must have acknowledged a packet of this one (RFC 9001, section 6.1). */
	if (keys->seal_count - keys->epoch_seal_count < WEFT__KEY_UPDATE_PACKETS || acked == UINT64_MAX ||
	    acked < keys->epoch_number || !is_ready(&keys->tx_next))
		return;
	enter_next_epoch(path, &keys->tx, &keys->tx_next, &keys->tx_epoch);
	keys->epoch_seal_count = keys->seal_count;
	keys->epoch_number = path->recovery.next_number;
}
