/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encoding and decoding of packets and frames. All checks of their syntax are here.
 */
#include "path/packet.h"

#include <endian.h>
#include <string.h>
#include <weft/errors.h>

#define FORM_AT 2u /* and behind it the epoch */
#define PATH_AT 8u
#define NUMBER_AT 16u
#define FORM_MASK 0x7u
#define ACK_NOW_BIT 0x8u
#define MICROSECOND_NS UINT64_C(1000)

static void put32(unsigned char *to, uint32_t value)
{
	value = htole32(value);
	memcpy(to, &value, sizeof value);
}

static void put64(unsigned char *to, uint64_t value)
{
	value = htole64(value);
	memcpy(to, &value, sizeof value);
}

static uint16_t get16(const unsigned char *from)
{
	uint16_t value;

	memcpy(&value, from, sizeof value);
	return le16toh(value);
}

static uint32_t get32(const unsigned char *from)
{
	uint32_t value;

	memcpy(&value, from, sizeof value);
	return le32toh(value);
}

static uint64_t get64(const unsigned char *from)
{
	uint64_t value;

	memcpy(&value, from, sizeof value);
	return le64toh(value);
}

/* ---- packets ---- */

void weft__packet_header_write(const struct weft__packet_header *header, unsigned char *to)
{
	/* In whole words: the checksum's loads would stall on single-byte stores. */
	put64(to, __builtin_bswap16(header->steer) | (WEFT__WIRE_VERSION << 4 | header->form) << 16 |
			  (uint32_t)header->epoch << 24);
	put64(to + PATH_AT, header->path);
	put64(to + NUMBER_AT, header->number);
}

void weft__packet_set_ack_now(unsigned char *header)
{
	header[2] |= ACK_NOW_BIT;
}

int weft__packet_header_read(const unsigned char *packet, size_t len_bytes, struct weft__packet_header *header)
{
	if (len_bytes < WEFT__PACKET_HEADER)
		return -WEFT_EPROTO;
	*header = (struct weft__packet_header){
		.steer = (uint16_t)(packet[0] << 8 | packet[1]),
		.version = packet[2] >> 4,
		.form = packet[2] & FORM_MASK,
		.ack_now = packet[2] & ACK_NOW_BIT,
		.epoch = packet[3],
		.path = get64(packet + PATH_AT),
		.number = get64(packet + NUMBER_AT),
	};
	if (header->version != WEFT__WIRE_VERSION)
		return -WEFT_EVERSION;
	return header->form < WEFT__FORM_COUNT && !header->epoch ? 0 : -WEFT_EPROTO;
}

bool weft__any_header_read(const unsigned char *packet, size_t len_bytes, struct weft__packet_header *header)
{
	return len_bytes >= WEFT__PACKET_HEADER &&
	       weft__packet_header_read(packet, len_bytes, header) != -WEFT_EVERSION;
}

/* ---- frames: kind and class, stream, length, sequence; then what the kind has ---- */

#define KIND_BITS 4u
#define ECN_BIT 0x10u
#define WANTS_BIT 0x20u

static void header_write(unsigned char *to, enum weft__frame_kind kind, unsigned int class_, unsigned int stream,
			 uint32_t len_bytes, uint32_t sequence)
{
	put64(to, class_ << KIND_BITS | kind | (stream & 0xff) << 8 | len_bytes << 16 | (uint64_t)sequence << 32);
}

void weft__message_write(unsigned char *to, unsigned int class_, unsigned int stream, uint32_t sequence, uint64_t meta,
			 uint32_t len_bytes)
{
	header_write(to, WEFT__FRAME_MESSAGE, class_, stream, len_bytes, sequence);
	put64(to + 8, meta);
}

void weft__large_write(unsigned char *to, unsigned int class_, unsigned int stream, uint32_t sequence, uint64_t meta,
		       uint64_t total_bytes, uint32_t head_len_bytes, bool wants)
{
	header_write(to, WEFT__FRAME_LARGE, class_, stream, head_len_bytes, sequence);
	to[0] |= wants ? WANTS_BIT : 0;
	put64(to + 8, meta);
	put64(to + 16, total_bytes);
}

void weft__chunk_write(unsigned char *to, unsigned int stream, uint32_t sequence, uint64_t total_bytes,
		       uint64_t offset_bytes, uint32_t len_bytes, bool wants)
{
	header_write(to, WEFT__FRAME_CHUNK, 0, stream, len_bytes, sequence);
	to[0] |= wants ? WANTS_BIT : 0;
	put64(to + 8, total_bytes);
	put64(to + 16, offset_bytes);
}

void weft__grant_write(unsigned char *to, unsigned int stream, uint32_t sequence, uint64_t up_to_bytes)
{
	header_write(to, WEFT__FRAME_GRANT, 0, stream, 0, sequence);
	put64(to + 8, up_to_bytes);
}

void weft__allow_write(unsigned char *to, uint32_t number, uint64_t bytes)
{
	header_write(to, WEFT__FRAME_ALLOW, 0, 0, 0, number);
	put64(to + 8, bytes);
}

void weft__credit_write(unsigned char *to, uint32_t number, uint32_t bytes, uint32_t message_limit, bool recalls)
{
	header_write(to, WEFT__FRAME_CREDIT, 0, 0, 0, number);
	to[0] |= recalls ? WANTS_BIT : 0;
	put32(to + 8, bytes);
	put32(to + 12, message_limit);
}

void weft__stripe_frame_write(unsigned char *to, enum weft__frame_kind kind, unsigned int stream, uint32_t sequence,
			      uint64_t value)
{
	header_write(to, kind, 0, stream, 0, sequence);
	put64(to + 8, value);
}

void weft__plain_write(unsigned char *to, enum weft__frame_kind kind, uint32_t reason)
{
	header_write(to, kind, 0, 0, 0, reason);
}

void weft__padded_ping_write(unsigned char *to, uint32_t padding_bytes)
{
	header_write(to, WEFT__FRAME_PING, 0, 0, padding_bytes, 0);
}

static void ack_header_write(unsigned char *to, uint32_t count, bool has_ecn, uint64_t delay_ns)
{
	uint64_t delay_us = 0;

	if (WEFT_UNLIKELY(delay_ns >= MICROSECOND_NS)) /* not where an answer carries it */
		delay_us = delay_ns / MICROSECOND_NS < UINT32_MAX ? delay_ns / MICROSECOND_NS : UINT32_MAX;
	header_write(to, WEFT__FRAME_ACK, has_ecn, 0, count, (uint32_t)delay_us);
}

void weft__plain_ack_write(unsigned char *to, uint64_t first, uint64_t last, uint64_t delay_ns)
{
	ack_header_write(to, 1, false, delay_ns);
	put64(to + 8, last);
	put64(to + 16, last - first);
	put64(to + 24, 0);
}

void weft__ack_set_host_delay(unsigned char *frame, uint8_t code)
{
	frame[1] = code;
}

/* largest, packets of the first range before it; then for each further one the gap and the packets, so that ranges come
 * out in order whatever is read */
uint32_t weft__ack_write(unsigned char *to, uint32_t room_bytes, const struct weft__ack *ack)
{
	uint32_t count = 1, len_bytes = WEFT__ACK_MIN;

	while (count < ack->range_count && len_bytes + 8 <= room_bytes) {
		uint64_t gap = ack->ranges[count - 1].first - ack->ranges[count].last;
		uint64_t length = ack->ranges[count].last - ack->ranges[count].first;

		if (gap > UINT32_MAX || length > UINT32_MAX)
			break;
		put32(to + len_bytes, (uint32_t)gap);
		put32(to + len_bytes + 4, (uint32_t)length);
		len_bytes += 8;
		count++;
	}
	ack_header_write(to, count, ack->has_ecn, ack->delay_ns);
	put64(to + 8, ack->ranges[0].last);
	put64(to + 16, ack->ranges[0].last - ack->ranges[0].first);
	put64(to + 24, ack->ce_count);
	return len_bytes;
}

static int ack_read(const unsigned char *from, uint32_t room_bytes, uint32_t count, struct weft__ack *ack)
{
	uint64_t last, length;

	if (count < 1 || count > WEFT__ACK_RANGES_MAX || room_bytes < WEFT__ACK_MIN + 8 * (count - 1))
		return -WEFT_EPROTO;
	ack->has_ecn = from[0] >> KIND_BITS;
	ack->host_delay = from[1];
	ack->delay_ns = get32(from + 4) * MICROSECOND_NS;
	ack->ce_count = get64(from + 24);
	ack->range_count = count;
	last = get64(from + 8);
	length = get64(from + 16);
	for (unsigned int i = 0;; i++) {
		uint64_t gap;

		if (length > last)
			return -WEFT_EPROTO;
		ack->ranges[i].last = last;
		ack->ranges[i].first = last - length;
		if (i + 1 == count)
			return 0;
		gap = get32(from + WEFT__ACK_MIN + (size_t)8 * i);
		length = get32(from + WEFT__ACK_MIN + (size_t)8 * i + 4);
		if (gap < 2 || gap > ack->ranges[i].first)
			return -WEFT_EPROTO;
		last = ack->ranges[i].first - gap;
	}
}

bool weft__plain_ack_read(const unsigned char *frame, uint32_t left_bytes, struct weft__ack *ack)
{
	uint64_t last, length;

	if (left_bytes < WEFT__ACK_MIN ||
	    (get32(frame) & ~(ECN_BIT | WEFT__HOST_DELAY_MAX << 8)) != (WEFT__FRAME_ACK | 1u << 16))
		return false;
	last = get64(frame + 8);
	length = get64(frame + 16);
	ack->host_delay = frame[1];
	ack->delay_ns = get32(frame + 4) * MICROSECOND_NS;
	ack->has_ecn = frame[0] & ECN_BIT;
	ack->ce_count = get64(frame + 24);
	ack->range_count = 1;
	ack->ranges[0].first = last - length;
	ack->ranges[0].last = last;
	return length <= last;
}

/* How long the frame is, data included; 0: no such frame. */
static uint32_t frame_len(enum weft__frame_kind kind, uint32_t len_bytes)
{
	static const uint8_t headers[] = {
		[WEFT__FRAME_PING] = WEFT__FRAME_HEADER,   [WEFT__FRAME_MESSAGE] = WEFT__MESSAGE_HEADER,
		[WEFT__FRAME_LARGE] = WEFT__LARGE_HEADER,  [WEFT__FRAME_CHUNK] = WEFT__CHUNK_HEADER,
		[WEFT__FRAME_GRANT] = WEFT__GRANT_BYTES,   [WEFT__FRAME_CLOSE] = WEFT__FRAME_HEADER,
		[WEFT__FRAME_ALLOW] = WEFT__ALLOW_BYTES,   [WEFT__FRAME_CREDIT] = WEFT__ALLOW_BYTES,
		[WEFT__FRAME_RETURN] = WEFT__FRAME_HEADER, [WEFT__FRAME_REPLY_GRANT] = WEFT__FRAME_HEADER,
	};

	switch (kind) {
	case WEFT__FRAME_ACK:
		return WEFT__ACK_MIN + 8 * (len_bytes - 1);
	case WEFT__FRAME_PING:
	case WEFT__FRAME_MESSAGE:
	case WEFT__FRAME_LARGE:
	case WEFT__FRAME_CHUNK:
		return headers[kind] + len_bytes;
	case WEFT__FRAME_GRANT:
	case WEFT__FRAME_CLOSE:
	case WEFT__FRAME_ALLOW:
	case WEFT__FRAME_CREDIT:
	case WEFT__FRAME_RETURN:
	case WEFT__FRAME_REPLY_GRANT:
		return len_bytes ? 0 : headers[kind]; /* they carry nothing */
	case WEFT__FRAME_SUBFLOWS:
	case WEFT__FRAME_SPLIT:
	case WEFT__FRAME_COMPLETE:
		return len_bytes ? 0 : WEFT__GRANT_BYTES;
	}
	return 0;
}

bool weft__message_read(const unsigned char *packet, uint32_t len_bytes, uint32_t at, struct weft__message *message)
{
	const unsigned char *from = packet + at;
	uint32_t left = len_bytes - at, whole;

	if (left < WEFT__MESSAGE_HEADER || (from[0] & ((1u << KIND_BITS) - 1)) != WEFT__FRAME_MESSAGE)
		return false;
	message->len_bytes = get16(from + 2);
	message->stream = from[1];
	message->sequence = get32(from + 4);
	message->meta = get64(from + 8);
	message->data = from + WEFT__MESSAGE_HEADER;
	whole = WEFT__MESSAGE_HEADER + message->len_bytes;
	message->end = at + (weft__frame_padded(whole) < left ? weft__frame_padded(whole) : left);
	return whole <= left;
}

bool weft__fast_packet_read(const unsigned char *packet, uint32_t len_bytes, struct weft__fast_packet *fast)
{
	uint32_t at = WEFT__PACKET_HEADER + WEFT__ACK_MIN;

	if (len_bytes < at || get16(packet + FORM_AT) != (WEFT__WIRE_VERSION << 4 | WEFT__FORM_PATH))
		return false;
	fast->path = get64(packet + PATH_AT);
	fast->number = get64(packet + NUMBER_AT);
	fast->ack = packet + WEFT__PACKET_HEADER;
	return weft__message_read(packet, len_bytes, at, &fast->message) && fast->message.end == len_bytes;
}

static void header_read(const unsigned char *from, struct weft__frame *frame)
{
	*frame = (struct weft__frame){
		.kind = from[0] & ((1u << KIND_BITS) - 1),
		.class_ = from[0] >> KIND_BITS & 1,
		.wants = from[0] & WANTS_BIT,
		.stream = from[1],
		.len_bytes = get16(from + 2),
		.sequence = get32(from + 4),
	};
}

bool weft__last_chunk_read(const unsigned char *frame, uint32_t left_bytes, struct weft__frame *chunk)
{
	if (left_bytes < WEFT__CHUNK_HEADER)
		return false;
	header_read(frame, chunk);
	chunk->total_bytes = get64(frame + 8);
	chunk->offset_bytes = get64(frame + 16);
	chunk->data = frame + WEFT__CHUNK_HEADER;
	return chunk->kind == WEFT__FRAME_CHUNK && chunk->len_bytes == left_bytes - WEFT__CHUNK_HEADER;
}

#define OFFSET_AT (WEFT__PACKET_HEADER + 16)

bool weft__chunk_packet_follows(const unsigned char *packet, const unsigned char *last, uint32_t len_bytes)
{
	return get32(packet) == get32(last) && get64(packet + PATH_AT) == get64(last + PATH_AT) &&
	       get64(packet + NUMBER_AT) == get64(last + NUMBER_AT) + 1 &&
	       get64(packet + WEFT__PACKET_HEADER) == get64(last + WEFT__PACKET_HEADER) &&
	       get64(packet + WEFT__PACKET_HEADER + 8) == get64(last + WEFT__PACKET_HEADER + 8) &&
	       get64(packet + OFFSET_AT) == get64(last + OFFSET_AT) + len_bytes;
}

void weft__chunk_packet_write_next(unsigned char *to, const unsigned char *last, uint32_t len_bytes)
{
	put64(to, get32(last));
	put64(to + PATH_AT, get64(last + PATH_AT));
	put64(to + NUMBER_AT, get64(last + NUMBER_AT) + 1);
	memcpy(to + WEFT__PACKET_HEADER, last + WEFT__PACKET_HEADER, OFFSET_AT - WEFT__PACKET_HEADER);
	put64(to + OFFSET_AT, get64(last + OFFSET_AT) + len_bytes);
}

int weft__frame_read(const unsigned char *packet, uint32_t len_bytes, uint32_t *at, struct weft__frame *frame,
		     struct weft__ack *ack)
{
	const unsigned char *from = packet + *at;
	uint32_t left = len_bytes - *at, whole;

	if (!left)
		return 0;
	if (left < WEFT__FRAME_HEADER)
		return -WEFT_EPROTO;
	header_read(from, frame);
	if (frame->kind == WEFT__FRAME_ACK && ack_read(from, left, frame->len_bytes, ack) < 0)
		return -WEFT_EPROTO;
	whole = frame_len(frame->kind, frame->len_bytes);
	if (!whole || whole > left)
		return -WEFT_EPROTO;
	frame->data = from + whole - frame->len_bytes;
	switch (frame->kind) {
	case WEFT__FRAME_LARGE:
		frame->total_bytes = get64(from + 16);
		frame->meta = get64(from + 8);
		break;
	case WEFT__FRAME_MESSAGE:
		frame->meta = get64(from + 8);
		break;
	case WEFT__FRAME_CHUNK:
		frame->total_bytes = get64(from + 8);
		frame->offset_bytes = get64(from + 16);
		break;
	case WEFT__FRAME_GRANT:
	case WEFT__FRAME_ALLOW:
	case WEFT__FRAME_SUBFLOWS:
	case WEFT__FRAME_SPLIT:
	case WEFT__FRAME_COMPLETE:
		frame->offset_bytes = get64(from + 8);
		break;
	case WEFT__FRAME_CREDIT:
		frame->offset_bytes = get32(from + 8);
		frame->message_limit = get32(from + 12);
		break;
	default:
		break;
	}
	whole = weft__frame_padded(whole);
	*at += whole < left ? whole : left;
	return 1;
}
