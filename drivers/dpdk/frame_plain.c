/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nearly all frames are UDP over IPv4, without tag or options, for us alone. They are told by a few words, in a third of the
 * time that reading them field by field takes (header prediction: Jacobson 1990). All others are left to frame_read.c.
 */
#include "dpdk/frame.h"

#include <weft/api.h>

#define IP_AT FRAME_ETHER_BYTES
#define UDP_AT (IP_AT + V4_BYTES)
#define KIND_AT ETHER_TYPE
#define PROTOCOL_AT (IP_AT + V4_FRAGMENT)
#define TO_AT (IP_AT + V4_TO) /* the host, whose port follows that of the sender */

#define WORD(...) word_at((const uint8_t[8]){__VA_ARGS__})

static uint64_t word_at(const uint8_t *at)
{
	uint64_t word;

	memcpy(&word, at, sizeof word);
	return word;
}

static uint32_t half_at(const uint8_t *at)
{
	uint32_t half;

	memcpy(&half, at, sizeof half);
	return half;
}

void weft__frame_plain_init(struct frame_plain *plain, const struct frame_end *own)
{
	uint8_t mac[8] = {0}, to[8] = {0};

	memcpy(mac, own->mac, FRAME_MAC_BYTES);
	memcpy(to, own->host.bytes, 4);
	weft__put16(to + 4 + UDP_TO, own->port);
	*plain = (struct frame_plain){.mac = word_at(mac), .to = word_at(to)};
}

/* Ethernet's address and type; IP's version and length of header, no fragment, its protocol; our host and port. */
static bool is_for(const uint8_t *bytes, const struct frame_plain *plain)
{
	return (word_at(bytes + ETHER_TO) & WORD(0xff, 0xff, 0xff, 0xff, 0xff, 0xff)) == plain->mac &&
	       (half_at(bytes + KIND_AT) & half_at((const uint8_t[]){0xff, 0xff, 0xff, 0})) ==
		       half_at((const uint8_t[]){TYPE_V4 >> 8, TYPE_V4 & 0xff, 0x45, 0}) &&
	       (half_at(bytes + PROTOCOL_AT) & half_at((const uint8_t[]){0x3f, 0xff, 0, 0xff})) ==
		       half_at((const uint8_t[]){0, 0, 0, PROTOCOL_UDP}) &&
	       (word_at(bytes + TO_AT) & WORD(0xff, 0xff, 0xff, 0xff, 0, 0, 0xff, 0xff)) == plain->to;
}

static bool is_summed(const uint8_t *ip)
{
	uint64_t sum = 0;

	for (size_t at = 0; at < V4_BYTES; at += sizeof(uint32_t))
		sum += half_at(ip + at);
	return weft__frame_sum_end(sum) == 0;
}

uint32_t weft__frame_plain_read(const uint8_t *bytes, uint32_t len_bytes, const struct frame_plain *plain)
{
	const uint8_t *ip = bytes + IP_AT, *udp = bytes + UDP_AT;
	uint32_t payload_bytes;

	if (WEFT_UNLIKELY(len_bytes < FRAME_V4_HEAD_BYTES || !is_for(bytes, plain)))
		return 0;
	payload_bytes = (uint32_t)weft__get16(udp + UDP_LENGTH) - UDP_BYTES;
	if (WEFT_UNLIKELY(payload_bytes > len_bytes - FRAME_V4_HEAD_BYTES ||
			  weft__get16(ip + V4_LENGTH) != V4_BYTES + UDP_BYTES + payload_bytes))
		return 0;
	if (WEFT_UNLIKELY(!weft__frame_is_one_v4(ip + V4_FROM) || !weft__get16(udp + UDP_FROM) ||
			  !weft__get16(udp + UDP_SUM)))
		return 0;
	return WEFT_LIKELY(is_summed(ip)) ? payload_bytes : 0;
}
