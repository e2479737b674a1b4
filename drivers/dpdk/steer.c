/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Toeplitz's hash, and its inverse in so far as it is needed.
 */
#include "dpdk/steer.h"

#define PORT_FIRST 49152u /* of those that nobody is given */
#define PORTS_PER_FLOW 128u

/* The one that Microsoft's specification of receive side scaling has its examples for; beyond its 40 bytes it repeats. */
const uint8_t weft__steer_key[STEER_KEY_MAX] = {
	0x6d, 0x5a, 0x56, 0xda, 0x25, 0x5b, 0x0e, 0xc2, 0x41, 0x67, 0x25, 0x3d, 0x43, 0xa3, 0x8f, 0xb0, 0xd0, 0xca,
	0x2b, 0xcb, 0xae, 0x7b, 0x30, 0xb4, 0x77, 0xcb, 0x2d, 0xa3, 0x80, 0x30, 0xf2, 0x0c, 0x6a, 0x42, 0xb7, 0x3b,
	0xbe, 0xac, 0x01, 0xfa, 0x6d, 0x5a, 0x56, 0xda, 0x25, 0x5b, 0x0e, 0xc2, 0x41, 0x67, 0x25, 0x3d,
};

/* What bytes add that stand at this place of what is hashed: for each bit that is set, the 32 bits of the key from there on. */
static uint32_t hash(const uint8_t *bytes, uint32_t count, uint32_t at)
{
	uint32_t sum = 0;

	for (uint32_t i = 0; i < count; i++) {
		const uint8_t *key = &weft__steer_key[at + i];
		uint64_t window = (uint64_t)key[0] << 32 | (uint64_t)key[1] << 24 | (uint64_t)key[2] << 16 |
				  (uint64_t)key[3] << 8 | key[4];

		for (unsigned int bit = 0; bit < 8; bit++)
			if (bytes[i] & 0x80u >> bit)
				sum ^= (uint32_t)(window >> (8 - bit));
	}
	return sum;
}

static uint32_t hash_port(uint32_t port, uint32_t at)
{
	uint8_t bytes[2];

	weft__put16(bytes, port);
	return hash(bytes, sizeof bytes, at);
}

uint32_t weft__steer_hash(const struct frame_end *from, const struct frame_end *to)
{
	uint32_t len = from->host.version == 4 ? 4 : 16;

	return hash(from->host.bytes, len, 0) ^ hash(to->host.bytes, len, len) ^ hash_port(from->port, 2 * len) ^
	       hash_port(to->port, 2 * len + 2);
}

uint16_t weft__steer_port(const struct frame_end *from, const struct frame_end *to, unsigned int bucket,
			  unsigned int flow)
{
	uint32_t at = from->host.version == 4 ? 8 : 32;
	/* Without the port, and with what is wanted: what is left for the port. */
	uint32_t rest = weft__steer_hash(from, to) ^ hash_port(from->port, at) ^ bucket;
	uint32_t port = PORT_FIRST + flow * PORTS_PER_FLOW;

	/* One of 64 does it, and with this key there is always one among the first 128. */
	while ((hash_port(port, at) ^ rest) % STEER_BUCKETS && port < UINT16_MAX)
		port++;
	return (uint16_t)port;
}
