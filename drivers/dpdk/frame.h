/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The Ethernet frames that the DPDK driver sends and receives: UDP over IPv4 or IPv6, ARP (RFC 826) and neighbour discovery
 * (RFC 4861). Pure: bytes in, bytes out.
 */
#ifndef FRAME_H
#define FRAME_H

#include <endian.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define FRAME_MAC_BYTES 6u
#define FRAME_ETHER_BYTES 14u
#define FRAME_V4_HEAD_BYTES 42u /* Ethernet, IP and UDP as they are written here */
#define FRAME_V6_HEAD_BYTES 62u
#define FRAME_HEAD_MAX FRAME_V6_HEAD_BYTES
#define FRAME_NEIGHBOUR_MAX 86u /* the longest ARP or neighbour discovery frame */

/* A host of one IP. Unused bytes are 0. */
struct frame_host {
	uint8_t version; /* 4 or 6 */
	uint8_t bytes[16];
};

/* One end of what is sent over UDP. */
struct frame_end {
	struct frame_host host;
	uint8_t mac[FRAME_MAC_BYTES];
	uint16_t port;
};

enum frame_kind {
	FRAME_FOREIGN,  /* none of what is read here, or not for this host: another's business */
	FRAME_BAD,      /* for us, and it contradicts itself */
	FRAME_UDP,      /* payload for our port */
	FRAME_QUESTION, /* an ARP request or neighbour solicitation for our address */
	FRAME_ANSWER,   /* an ARP reply or neighbour advertisement, solicited or not */
	FRAME_FAREWELL, /* a memif peer is about to close */
};

struct eth_frame {
	enum frame_kind kind;
	struct frame_end from; /* port: of FRAME_UDP only */
	uint32_t payload_at;   /* of FRAME_UDP: where it begins */
	uint32_t payload_bytes;
	uint8_t ecn;
	bool unicast; /* of FRAME_QUESTION: it was asked of us alone */
};

/* What a device has checked already. */
enum frame_checked { FRAME_CHECKED_IP = 1 << 0, FRAME_CHECKED_UDP = 1 << 1 };

/* ---- frame_read.c ---- */

/* Reads a frame for the host of `own`, which never lies outside of the bytes, however they are. Padding after what IP says
 * is allowed. */
void weft__eth_frame_read(const uint8_t *bytes, uint32_t len_bytes, const struct frame_end *own, unsigned int checked,
			  struct eth_frame *out);

/* Rejects the unspecified address and multicast as a source. */
static inline bool weft__frame_is_one_v4(const uint8_t *host)
{
	return host[0] != 0 && host[0] < 224;
}

/* ---- frame_plain.c ---- */

/* What stands in the plain frames for a host of IPv4. */
struct frame_plain {
	uint64_t mac, to;
};

void weft__frame_plain_init(struct frame_plain *plain, const struct frame_end *own);
/* How many bytes follow the FRAME_V4_HEAD_BYTES of a frame of which weft__eth_frame_read says FRAME_UDP too, if UDP's sum was
 * checked. 0: ask that. */
uint32_t weft__frame_plain_read(const uint8_t *bytes, uint32_t len_bytes, const struct frame_plain *plain);

/* ---- frame_write.c ---- */

/* What all frames from one end to another have in common: made once, so that each of them only adds what is its own (RFC 1624). */
struct frame_template {
	uint8_t bytes[FRAME_HEAD_MAX];
	uint16_t header_bytes;
	uint16_t ip_sum, pseudo_sum, udp_sum; /* without lengths and marks; that of UDP with the pseudo header */
};

void weft__frame_template(struct frame_template *out, const struct frame_end *from, const struct frame_end *to);
/* The headers in front of a payload of so many bytes, without the checksum of UDP. Returns their length. */
uint32_t weft__frame_write_headers(uint8_t *bytes, const struct frame_template *template, uint8_t ecn,
				   uint32_t payload_bytes);
/* Puts the checksum of UDP into a frame that weft__frame_write_headers began; payload_sum is by weft__frame_sum. */
void weft__frame_seal(uint8_t *frame, const struct frame_template *template, uint32_t payload_bytes,
		      uint64_t payload_sum);
/* The same in two steps: what the headers add to the sum; and that with the payload's, into the header before the payload. */
uint64_t weft__frame_headers_sum(const struct frame_template *template, uint32_t payload_bytes);
void weft__frame_put_udp_sum(uint8_t *payload, uint64_t sum);
/* The same for a device that sums the rest: the sum of what is not in UDP itself. */
void weft__frame_seal_by_device(uint8_t *frame, const struct frame_template *template, uint32_t payload_bytes);
/*
 * An ARP request or neighbour solicitation: broadcast, or unicast if to_mac is given. Both functions return the frame's
 * length, at most FRAME_NEIGHBOUR_MAX.
 */
uint32_t weft__frame_write_question(uint8_t *bytes, const struct frame_end *own, const struct frame_host *who,
				    const uint8_t *to_mac);
/* The reply to `to`, or a gratuitous announcement if that is NULL. */
uint32_t weft__frame_write_answer(uint8_t *bytes, const struct frame_end *own, const struct frame_end *to);

/* The close message of a point-to-point link. */
uint32_t weft__frame_write_farewell(uint8_t *bytes, const struct frame_end *own);

/* ---- frame_echo.c ---- */

/* The length, without padding, of a valid ICMP or ICMPv6 echo request for `own`; 0: the frame is something else. */
uint32_t weft__frame_echo_bytes(const uint8_t *bytes, uint32_t len_bytes, const struct frame_end *own);
/* Turns such a request into its reply. */
void weft__frame_echo_reply(uint8_t *bytes, uint32_t len_bytes);

/* ---- frame_checksum.c ---- */

/* The sum of 16-bit words in the order of bytes of this machine, to go on with; and folded, ready to be stored as it is. */
uint64_t weft__frame_sum(const void *bytes, size_t len_bytes, uint64_t sum);
uint16_t weft__frame_sum_end(uint64_t sum);
/* Copies whole words of 64 bits, one at least, and returns their sum. For what is short and has just been written. */
uint64_t weft__frame_copy_words(uint8_t *to, const uint8_t *from, size_t len_bytes);
/* Of what stands in for the header of IP in sums of UDP and ICMPv6; head is that of IP. */
uint64_t weft__frame_sum_pseudo(const uint8_t *head, uint8_t version, uint8_t protocol, uint32_t len_bytes);

/* ---- headers, as offsets from their beginnings ---- */

enum {
	ETHER_TO = 0,
	ETHER_FROM = 6,
	ETHER_TYPE = 12,

	V4_TOS = 1,
	V4_LENGTH = 2,
	V4_FRAGMENT = 6,
	V4_TTL = 8,
	V4_PROTOCOL = 9,
	V4_SUM = 10,
	V4_FROM = 12,
	V4_TO = 16,
	V4_BYTES = 20,

	V6_LENGTH = 4,
	V6_NEXT = 6,
	V6_HOPS = 7,
	V6_FROM = 8,
	V6_TO = 24,
	V6_BYTES = 40,

	UDP_FROM = 0,
	UDP_TO = 2,
	UDP_LENGTH = 4,
	UDP_SUM = 6,
	UDP_BYTES = 8,

	ARP_OPERATION = 6,
	ARP_FROM_MAC = 8,
	ARP_FROM = 14,
	ARP_TO_MAC = 18,
	ARP_TO = 24,
	ARP_BYTES = 28,

	ND_TYPE = 0,
	ND_SUM = 2,
	ND_FLAGS = 4,
	ND_TARGET = 8,
	ND_OPTION = 24,
	ND_BYTES = 32,
};

#define TYPE_V4 0x0800u
#define TYPE_ARP 0x0806u
#define TYPE_V6 0x86ddu
#define TYPE_LOCAL 0x88b5u /* IEEE 802's local experimental EtherType */
#define CLOSE_TEXT "weft farewell"
#define CLOSE_BYTES 13u
#define PROTOCOL_ICMP 1u
#define PROTOCOL_UDP 17u
#define PROTOCOL_ICMP6 58u
#define ND_SOLICITATION 135u
#define ND_ADVERTISEMENT 136u
#define ND_FLAG_SOLICITED 0x40u
#define ND_FLAG_OVERRIDE 0x20u
#define ND_HOPS 255u
#define OPTION_FROM_MAC 1u
#define OPTION_MAC 2u
#define ARP_REQUEST 1u
#define ARP_REPLY 2u

static inline uint16_t weft__get16(const uint8_t *at)
{
	uint16_t word;

	memcpy(&word, at, sizeof word);
	return be16toh(word);
}

static inline void weft__put16(uint8_t *at, uint32_t value)
{
	uint16_t word = htobe16((uint16_t)value);

	memcpy(at, &word, sizeof word);
}

#endif
