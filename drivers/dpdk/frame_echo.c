/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replies to ping (RFC 792, RFC 4443). Only unicast requests without options or fragments are answered.
 */
#include "dpdk/frame.h"

#define TTL 64u
#define ECHO_BYTES 8u
#define ICMP_CHECKSUM 2u

enum { ECHO_REPLY_V4 = 0, ECHO_REQUEST_V4 = 8, ECHO_REQUEST_V6 = 128, ECHO_REPLY_V6 = 129 };

static uint16_t icmp_checksum(const uint8_t *ip, uint32_t ip_bytes)
{
	if (ip[0] >> 4 == 4)
		return weft__frame_sum_end(weft__frame_sum(ip + V4_BYTES, ip_bytes - V4_BYTES, 0));
	return weft__frame_sum_end(weft__frame_sum(ip + V6_BYTES, ip_bytes - V6_BYTES,
						   weft__frame_sum_pseudo(ip, 6, PROTOCOL_ICMP6, ip_bytes - V6_BYTES)));
}

/* These two return the length that the IP header gives, or 0. */
static uint32_t request_v4(const uint8_t *ip, uint32_t len_bytes, const struct frame_host *own)
{
	if (len_bytes < V4_BYTES + ECHO_BYTES || ip[0] != 0x45 || ip[V4_PROTOCOL] != PROTOCOL_ICMP ||
	    weft__get16(ip + V4_FRAGMENT) & 0x3fff || weft__get16(ip + V4_LENGTH) < V4_BYTES + ECHO_BYTES)
		return 0;
	if (memcmp(ip + V4_TO, own->bytes, 4) != 0 || !weft__frame_is_one_v4(ip + V4_FROM) ||
	    ip[V4_BYTES] != ECHO_REQUEST_V4 || weft__frame_sum_end(weft__frame_sum(ip, V4_BYTES, 0)) != 0)
		return 0;
	return weft__get16(ip + V4_LENGTH);
}

static uint32_t request_v6(const uint8_t *ip, uint32_t len_bytes, const struct frame_host *own)
{
	if (len_bytes < V6_BYTES + ECHO_BYTES || ip[0] >> 4 != 6 || ip[V6_NEXT] != PROTOCOL_ICMP6 ||
	    weft__get16(ip + V6_LENGTH) < ECHO_BYTES)
		return 0;
	if (memcmp(ip + V6_TO, own->bytes, 16) != 0 || ip[V6_FROM] == 0xff || ip[V6_BYTES] != ECHO_REQUEST_V6)
		return 0;
	return V6_BYTES + (uint32_t)weft__get16(ip + V6_LENGTH);
}

uint32_t weft__frame_echo_bytes(const uint8_t *bytes, uint32_t len_bytes, const struct frame_end *own)
{
	bool is_v4 = own->host.version == 4;
	const uint8_t *ip;
	uint32_t ip_bytes;

	if (len_bytes < FRAME_ETHER_BYTES || memcmp(bytes + ETHER_TO, own->mac, FRAME_MAC_BYTES) != 0 ||
	    bytes[ETHER_FROM] & 1 || weft__get16(bytes + ETHER_TYPE) != (is_v4 ? TYPE_V4 : TYPE_V6))
		return 0;
	ip = bytes + FRAME_ETHER_BYTES;
	len_bytes -= FRAME_ETHER_BYTES;
	ip_bytes = is_v4 ? request_v4(ip, len_bytes, &own->host) : request_v6(ip, len_bytes, &own->host);
	return ip_bytes && ip_bytes <= len_bytes && icmp_checksum(ip, ip_bytes) == 0 ? FRAME_ETHER_BYTES + ip_bytes : 0;
}

static void swap(uint8_t *one, uint8_t *other, size_t len_bytes)
{
	uint8_t copy[16];

	memcpy(copy, one, len_bytes);
	memcpy(one, other, len_bytes);
	memcpy(other, copy, len_bytes);
}

void weft__frame_echo_reply(uint8_t *bytes, uint32_t len_bytes)
{
	uint8_t *ip = bytes + FRAME_ETHER_BYTES, *icmp;
	uint16_t sum;

	swap(bytes + ETHER_TO, bytes + ETHER_FROM, FRAME_MAC_BYTES);
	if (ip[0] >> 4 == 4) {
		swap(ip + V4_TO, ip + V4_FROM, 4);
		ip[V4_TTL] = TTL;
		weft__put16(ip + V4_SUM, 0);
		sum = weft__frame_sum_end(weft__frame_sum(ip, V4_BYTES, 0));
		memcpy(ip + V4_SUM, &sum, sizeof sum);
		icmp = ip + V4_BYTES;
		*icmp = ECHO_REPLY_V4;
	} else {
		swap(ip + V6_TO, ip + V6_FROM, 16);
		ip[V6_HOPS] = TTL;
		icmp = ip + V6_BYTES;
		*icmp = ECHO_REPLY_V6;
	}
	weft__put16(icmp + ICMP_CHECKSUM, 0);
	sum = icmp_checksum(ip, len_bytes - FRAME_ETHER_BYTES);
	memcpy(icmp + ICMP_CHECKSUM, &sum, sizeof sum);
}
