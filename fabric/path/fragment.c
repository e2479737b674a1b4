/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large messages and groups of small ones are cut to any MTU, but a small message is a single frame. If that does not fit, its
 * packet is fragmented, as in IP: loss recovery sees one packet, which is lost if a fragment is lost or out of order.
 */
#include "path/fragment.h"

#include "path/receive/deliver.h"

#include <endian.h>
#include <weft/assert.h>

#define FRAGMENTS_MAX 3u

struct fragment_header {
	uint16_t offset_bytes, total_bytes;
	uint32_t zero;
};

_Static_assert(WEFT__PACKET_HEADER + sizeof(struct fragment_header) == WEFT__FRAGMENT_HEADER,
	       "as in docs/internals/wire.md");
_Static_assert(WEFT__PACKET_HEADER + WEFT__ACK_MAX + WEFT__MESSAGE_HEADER + WEFT__INLINE_MAX <= WEFT__FRAGMENTED_MAX,
	       "any packet of one small message can be fragmented");
_Static_assert((WEFT__ALWAYS_FITS - WEFT__FRAGMENT_HEADER) * FRAGMENTS_MAX >= WEFT__FRAGMENTED_MAX, "on any path");

/* ---- sending ---- */

static uint32_t length_of(const struct weft_net_tx *packet)
{
	uint32_t len_bytes = 0;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		len_bytes += packet->pieces[i].len_bytes;
	return len_bytes;
}

/* Returns whether the net took them all. */
static bool send_fragments(struct weft__path *path, const struct weft_net_tx *packet)
{
	uint32_t room = (weft__path_payload(path) - WEFT__FRAGMENT_HEADER) & ~(WEFT__FRAME_ALIGN - 1), total = 0;
	unsigned char whole[WEFT__FRAGMENTED_MAX], headers[FRAGMENTS_MAX][WEFT__FRAGMENT_HEADER];
	struct weft_net_tx fragments[FRAGMENTS_MAX];
	struct weft__packet_header header;
	unsigned int count = 0;

	WEFT_ASSERT(packet->piece_count > 0 && length_of(packet) <= sizeof whole);
	for (unsigned int i = 0; i < packet->piece_count; i++) {
		memcpy(whole + total, packet->pieces[i].data, packet->pieces[i].len_bytes);
		total += packet->pieces[i].len_bytes;
	}
	(void)weft__packet_header_read(whole, total, &header);
	header.form = WEFT__FORM_FRAGMENT;
	for (uint32_t at = 0; at < total; at += room, count++) {
		struct fragment_header part = {htole16((uint16_t)at), htole16((uint16_t)total), 0};

		WEFT_ASSERT(count < FRAGMENTS_MAX);
		weft__packet_header_write(&header, headers[count]);
		memcpy(headers[count] + WEFT__PACKET_HEADER, &part, sizeof part);
		fragments[count] = (struct weft_net_tx){
			.route = packet->route,
			.pieces = {{.data = headers[count], .len_bytes = WEFT__FRAGMENT_HEADER},
				   {.data = whole + at, .len_bytes = total - at < room ? total - at : room}},
			.piece_count = 2,
			.ecn = packet->ecn,
		};
		weft__packet_seal(path, &fragments[count]);
	}
	return weft__packets_tx(path, fragments, count) == count;
}

static bool send_too_long(struct weft__path *path, const struct weft_net_tx *packet)
{
	struct weft__mtu *mtu = &path->recovery.mtu;

	if (path->peer_features & WEFT__FEATURE_FRAGMENTS && length_of(packet) <= WEFT__FRAGMENTED_MAX)
		return send_fragments(path, packet);
	/* While the MTU is being searched for, it may yet turn out to be enough. */
	if (length_of(packet) > path->route->payload_max || mtu->state == WEFT__MTU_SETTLED)
		mtu->needs_fragments = !(path->peer_features & WEFT__FEATURE_FRAGMENTS);
	return weft__packets_tx(path, packet, 1) == 1;
}

unsigned int weft__fragments_tx(struct weft__path *path, const struct weft_net_tx *packets, unsigned int count)
{
	uint32_t payload = weft__path_payload(path);
	unsigned int done = 0;

	while (done < count) {
		unsigned int fit = 0, taken;

		while (done + fit < count && length_of(&packets[done + fit]) <= payload)
			fit++;
		taken = fit ? weft__packets_tx(path, packets + done, fit) : send_too_long(path, &packets[done]);
		done += taken;
		if (!taken || taken < fit)
			break;
	}
	return done;
}

/* ---- receiving ---- */

bool weft__fragment_read(const unsigned char *bytes, uint32_t len_bytes, struct weft__fragment *out)
{
	struct fragment_header part;

	if (len_bytes <= WEFT__FRAGMENT_HEADER || weft__packet_header_read(bytes, len_bytes, &out->header) < 0 ||
	    out->header.form != WEFT__FORM_FRAGMENT)
		return false;
	memcpy(&part, bytes + WEFT__PACKET_HEADER, sizeof part);
	memcpy(&out->seal_count, bytes + WEFT__SEAL_COUNT_AT, sizeof out->seal_count);
	out->seal_count = le32toh(out->seal_count);
	out->offset_bytes = le16toh(part.offset_bytes);
	out->total_bytes = le16toh(part.total_bytes);
	out->len_bytes = len_bytes - WEFT__FRAGMENT_HEADER;
	return out->total_bytes <= WEFT__FRAGMENTED_MAX && out->offset_bytes + out->len_bytes <= out->total_bytes;
}

/*
 * A packet that the net refused in part leaves its number to another. Encrypted packets have no checksum to tell a mixture of
 * the two, but the fragments of one are encrypted one after the other.
 */
static bool is_next_seal(struct weft__partial *partial, const struct weft__fragment *fragment)
{
	if (fragment->offset_bytes && ((fragment->seal_count - partial->seal_count) & ~WEFT__SEAL_CHUNK_AAD) != 1)
		return false;
	partial->seal_count = fragment->seal_count;
	return true;
}

__attribute__((noinline, cold)) bool weft__fragment_take(struct weft__path_port *port)
{
	struct weft_net_rx *packet = &port->rx.packets[port->rx.packet_at];
	const unsigned char *bytes = packet->data;
	struct weft__fragment fragment;
	struct weft__partial *partial;
	struct weft__path *path;

	if (!weft__fragment_read(bytes, packet->len_bytes, &fragment) ||
	    !(path = weft__path_by_id(port, fragment.header.path)) || !weft__path_is_from_peer(path, packet) ||
	    !weft__packet_open(path, packet)) {
		weft__packet_reject(port, packet);
		return false;
	}
	partial = &port->fragments->partial[path->id / WEFT__PORT_SLOTS % WEFT__REASSEMBLIES];
	if (!fragment.offset_bytes) {
		partial->path = path->id;
		partial->number = fragment.header.number;
	} else if (partial->path != path->id || partial->number != fragment.header.number ||
		   partial->len_bytes != fragment.offset_bytes) {
		return false;
	}
	if (path->keys && !is_next_seal(partial, &fragment))
		return false;
	memcpy(partial->bytes + fragment.offset_bytes, bytes + WEFT__FRAGMENT_HEADER, fragment.len_bytes);
	partial->len_bytes = fragment.offset_bytes + fragment.len_bytes;
	if (partial->len_bytes < fragment.total_bytes)
		return false;
	/* What was verified for one path must not reach another. */
	if (weft__packet_header_read(partial->bytes, partial->len_bytes, &fragment.header) < 0 ||
	    fragment.header.path != path->id) {
		port->path_stats.bad_packets++;
		return false;
	}
	packet->data = memcpy(port->fragments->whole[port->rx.packet_at], partial->bytes, partial->len_bytes);
	packet->len_bytes = partial->len_bytes;
	return true;
}
