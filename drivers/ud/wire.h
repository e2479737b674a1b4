/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How nets of ud find each other's queue pairs: a request and its reply, each one datagram of the kernel's UDP between the
 * addresses of the two nets. Both are of one length, so a forged source address amplifies nothing.
 *
 *   at   bytes
 *    0   2   0
 *    2   1   kind: 1 request, 2 answer
 *    3   1   version: 1
 *    4   2   reply: how many numbers there are; 0 in a request
 *    6   2   reply: the longest packet that its sender takes
 *    8   8   the request's name, which its reply repeats
 *   16   4   the key that packets to its sender must have (Q_Key), below 2^31; in a request, 0 means not given
 *   20   4   flags: 1 its sender is shared: any queue pair takes any packet, and weft_net_queue_of gives the best
 *   24   260 reply: the queue pair of each port, by index, never 1; 0: there is none
 *
 * Over InfiniBand, where a port's address does not follow from its IP address, both go on:
 *
 *  284   2   the sender's LID, which is unicast
 *  286   2   reply: the source id that the requester puts in the upper half of each packet's immediate data
 *  288   16  the sender's GID
 *
 * Everything is in network order.
 */
#ifndef UD_WIRE_H
#define UD_WIRE_H

#include <weft/net.h>

#define UD_ASK_BYTES (24u + 4u * WEFT_NET_PORTS_MAX)
#define UD_INFINIBAND_BYTES (UD_ASK_BYTES + 20u)
#define UD_PAYLOAD_LEAST 1024u /* the RoCE MTU of an interface with an MTU of 1500 */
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
	uint32_t flags; /* unknown ones are ignored */
	uint32_t numbers[WEFT_NET_PORTS_MAX];
	uint16_t lid, source_id; /* lid 0: RoCE */
	uint8_t gid[16];
};

/* Writes UD_ASK_BYTES, or with a LID UD_INFINIBAND_BYTES. Returns how many. */
uint32_t weft__ud_write(const struct ud_message *message, unsigned char *to);
/* False: the bytes are malformed, and out is not written. */
bool weft__ud_read(const unsigned char *from, uint32_t len_bytes, struct ud_message *out);

#endif
