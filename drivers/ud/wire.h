/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How nets of ud find each other's queue pairs: a request and its reply, each one datagram of the kernel's UDP between the
 * addresses of the two nets. Both are of one length, so nothing is gained by asking in somebody else's name.
 *
 *   at   bytes
 *    0   2   0
 *    2   1   kind: 1 request, 2 answer
 *    3   1   version: 1
 *    4   2   reply: how many numbers there are; 0 in a request
 *    6   2   reply: the longest packet that its sender takes
 *    8   8   the request's name, which its reply repeats
 *   16   4   the key that packets to its sender must have (Q_Key), below 2^31; 0 in a request without the flag
 *   20   4   flags: 1 its sender takes all: whatever a packet's steering bytes say, it goes to the first queue pair
 *   24   260 reply: the queue pair of each port, by index, never 1; 0: there is none
 *
 * Everything is in network order.
 */
#ifndef UD_WIRE_H
#define UD_WIRE_H

#include <weft/net.h>

#define UD_ASK_BYTES (24u + 4u * WEFT_NET_PORTS_MAX)
#define UD_PAYLOAD_LEAST 1024u /* as devices have it behind an MTU of 1500 */
#define UD_PAYLOAD_MOST 4096u
#define UD_NUMBER_MOST 0xffffffu
#define UD_TAKES_ALL 1u

enum ud_kind { UD_REQUEST = 1, UD_ANSWER = 2 };

struct ud_message {
	enum ud_kind kind;
	uint16_t count;
	uint16_t payload_max;
	uint64_t name;
	uint32_t key;
	uint32_t flags; /* those that are not known mean nothing */
	uint32_t numbers[WEFT_NET_PORTS_MAX];
};

/* Writes UD_ASK_BYTES. */
void weft__ud_write(const struct ud_message *message, unsigned char *to);
/* False: it is none, and out is not written. */
bool weft__ud_read(const unsigned char *from, uint32_t len_bytes, struct ud_message *out);

#endif
