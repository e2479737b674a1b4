/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets and greetings as strangers may send them: whatever is read lies within the packet, and what was read is
 * written as it came.
 */
#include "fuzz.h"
#include "path/device.h"
#include "path/fragment.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

static void check_ack(const struct weft__ack *ack)
{
	unsigned char bytes[WEFT__ACK_MAX];
	struct weft__frame frame;
	struct weft__ack again;
	uint32_t at = 0, len_bytes = weft__ack_write(bytes, sizeof bytes, ack);

	WEFT_ASSERT(weft__frame_read(bytes, len_bytes, &at, &frame, &again) == 1);
	WEFT_ASSERT(again.range_count == ack->range_count && at == len_bytes);
	for (unsigned int i = 0; i < ack->range_count; i++) {
		WEFT_ASSERT(again.ranges[i].first == ack->ranges[i].first &&
			    again.ranges[i].last == ack->ranges[i].last);
		WEFT_ASSERT(ack->ranges[i].first <= ack->ranges[i].last);
		WEFT_ASSERT(!i || ack->ranges[i].last + 1 < ack->ranges[i - 1].first);
	}
}

/* What is recognised at a glance is what is found frame by frame. */
static void check_alone(const unsigned char *packet, uint32_t len_bytes)
{
	struct weft__fast_packet alone;
	struct weft__packet_header head;
	struct weft__ack plain, ack;
	struct weft__frame frame;
	uint32_t at = WEFT__PACKET_HEADER;

	if (!weft__fast_packet_read(packet, len_bytes, &alone) ||
	    !weft__plain_ack_read(alone.ack, WEFT__ACK_MIN, &plain))
		return;
	WEFT_ASSERT(weft__packet_header_read(packet, len_bytes, &head) == 0 && head.form == WEFT__FORM_PATH &&
		    !head.ack_now);
	WEFT_ASSERT(head.path == alone.path && head.number == alone.number);
	WEFT_ASSERT(weft__frame_read(packet, len_bytes, &at, &frame, &ack) == 1 && frame.kind == WEFT__FRAME_ACK);
	WEFT_ASSERT(ack.range_count == 1 && ack.ranges[0].first == plain.ranges[0].first &&
		    ack.ranges[0].last == plain.ranges[0].last);
	WEFT_ASSERT(ack.delay_ns == plain.delay_ns && ack.has_ecn == plain.has_ecn && ack.ce_count == plain.ce_count);
	WEFT_ASSERT(weft__frame_read(packet, len_bytes, &at, &frame, &ack) == 1 && frame.kind == WEFT__FRAME_MESSAGE);
	WEFT_ASSERT(at == len_bytes && frame.data == alone.message.data && frame.len_bytes == alone.message.len_bytes);
	WEFT_ASSERT(frame.stream == alone.message.stream && frame.sequence == alone.message.sequence &&
		    frame.meta == alone.message.meta);
}

/* A reset is shorter than what it answers, and is not answered itself. */
static void check_reset(const unsigned char *packet, uint32_t len_bytes)
{
	unsigned char reset[WEFT__PACKET_HEADER], again[WEFT__PACKET_HEADER];
	uint32_t reset_bytes = weft__reset_write(packet, len_bytes, reset);

	if (weft__is_reset(packet, len_bytes))
		WEFT_ASSERT(!reset_bytes);
	if (reset_bytes)
		WEFT_ASSERT(reset_bytes < len_bytes && weft__is_reset(reset, reset_bytes) &&
			    !weft__reset_write(reset, reset_bytes, again));
}

static void check_fragment(const unsigned char *packet, uint32_t len_bytes)
{
	struct weft__fragment fragment;

	if (weft__fragment_read(packet, len_bytes, &fragment))
		WEFT_ASSERT(fragment.offset_bytes + fragment.len_bytes <= WEFT__FRAGMENTED_MAX &&
			    WEFT__FRAGMENT_HEADER + fragment.len_bytes == len_bytes);
}

/* With a valid checksum, which a mutation would hardly find. A TLS packet is written back as it was read. */
static void check_tls(unsigned char *packet, uint32_t len_bytes)
{
	unsigned char written[WEFT__HANDSHAKE_MAX_BYTES];
	struct weft__handshake read, again;

	if (len_bytes < WEFT__PACKET_HEADER)
		return;
	memset(packet + WEFT__SEAL_COUNT_AT, 0, sizeof(uint32_t));
	weft__stateless_seal(packet, len_bytes);
	if (weft__handshake_read(packet, len_bytes, &read) < 0 || read.form != WEFT__FORM_TLS)
		return;
	WEFT_ASSERT(read.piece.data + read.piece.len_bytes <= packet + len_bytes);
	WEFT_ASSERT(weft__handshake_write(&read, 0, written) == len_bytes);
	WEFT_ASSERT(weft__handshake_read(written, len_bytes, &again) == 0 && again.piece.offset == read.piece.offset &&
		    again.piece.acked == read.piece.acked && again.piece.len_bytes == read.piece.len_bytes &&
		    memcmp(again.piece.data, read.piece.data, read.piece.len_bytes) == 0);
}

/* After check_tls, which has made the checksum valid. */
static void check_keepalive(const unsigned char *packet, uint32_t len_bytes)
{
	const struct weft_net_rx rx = {.data = packet, .len_bytes = len_bytes};
	struct weft__path_probe probe;
	struct weft__keepalive read;
	int kinds = weft__keepalive_read(&rx, WEFT__KEEPALIVE_REQUEST, &read);

	kinds += weft__keepalive_read(&rx, WEFT__KEEPALIVE_REPLY, &read);
	kinds += weft__route_probe_read(&rx, &read, &probe);
	WEFT_ASSERT(kinds + weft__is_reset(packet, len_bytes) <= 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	unsigned char *packet = malloc(len_bytes ? len_bytes : 1); /* of its exact length: reading beyond is seen */
	struct weft__packet_header head;
	struct weft__handshake greeting;
	struct weft__frame frame;
	struct weft__ack ack;
	uint32_t at = 0;

	WEFT_ASSERT(packet != NULL);
	if (len_bytes)
		memcpy(packet, data, len_bytes);
	if (weft__packet_header_read(packet, len_bytes, &head) == 0)
		(void)weft__stateless_open(packet, len_bytes);
	if (weft__handshake_read(packet, len_bytes, &greeting) == 0)
		WEFT_ASSERT(greeting.hello.len_bytes <= WEFT_HELLO_MAX);
	while (len_bytes < UINT32_MAX && weft__frame_read(packet, (uint32_t)len_bytes, &at, &frame, &ack) == 1) {
		WEFT_ASSERT(at <= len_bytes);
		if (frame.kind == WEFT__FRAME_ACK)
			check_ack(&ack);
		else
			WEFT_ASSERT(frame.data >= packet && frame.data + frame.len_bytes <= packet + len_bytes);
	}
	if (len_bytes < UINT32_MAX) {
		check_alone(packet, (uint32_t)len_bytes);
		check_reset(packet, (uint32_t)len_bytes);
		check_fragment(packet, (uint32_t)len_bytes);
		check_tls(packet, (uint32_t)len_bytes);
		check_keepalive(packet, (uint32_t)len_bytes);
	}
	free(packet);
	return 0;
}
