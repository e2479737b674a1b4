/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The packet format (docs/internals/wire.md). Numbers are little-endian but for the steering bytes.
 *
 *   0  steer 2     index of the port that receives it, network order: drivers read nothing else
 *   2  form 1      version in the upper four bits, enum weft__form in the lower
 *   3  epoch 1     of the key that encrypts it; 0: plain text
 *   4  tag 4       CRC32C of the whole packet with this field 0; if encrypted, the count of seals
 *   8  path 8      the receiver's id for the path; 0 in packets of the handshake
 *  16  number 8    of the packet: each goes out once
 *  24  frames, each beginning at a multiple of 8
 */
#ifndef PATH_PACKET_H
#define PATH_PACKET_H

#include "path/recovery/recovery.h"

#include <stddef.h>
#include <weft/net.h>

#define WEFT__WIRE_VERSION 2u
#define WEFT__PACKET_HEADER 24u
#define WEFT__SEAL_COUNT_AT 4u
/* In the seal count: the packet holds one chunk, whose header is associated data too. */
#define WEFT__SEAL_CHUNK_AAD (UINT32_C(1) << 31)
#define WEFT__FRAME_ALIGN 8u
#define WEFT__STEERS_PER_NODE 128u

enum weft__form {
	WEFT__FORM_PATH,    /* frames of an established path */
	WEFT__FORM_CONNECT, /* a connect request */
	WEFT__FORM_COOKIE,  /* repeat the request with this cookie, to validate the address */
	WEFT__FORM_ACCEPT,
	WEFT__FORM_REFUSE,
	WEFT__FORM_RESET, /* stateless reset: that packet's path is unknown here. With a body: a keepalive or route probe */
	WEFT__FORM_FRAGMENT, /* part of a packet of a path */
	WEFT__FORM_TLS,      /* part of a TLS handshake */
	WEFT__FORM_COUNT,
};

/* What a node can receive beyond the first release of this version; it says so in the handshake. */
enum weft__feature {
	WEFT__FEATURE_FRAGMENTS = 1 << 0,
	WEFT__FEATURE_LONG_PATHS = 1 << 1, /* as many large messages as a long path has in flight (admission.c) */
	WEFT__FEATURE_KEY = 1 << 2,        /* its security mode; neither: none */
	WEFT__FEATURE_CERTIFICATES = 1 << 3,
	WEFT__FEATURE_RENEWAL = 1 << 4,      /* this handshake makes no path (secure/renew.c) */
	WEFT__FEATURE_KEEPALIVE = 1 << 5,    /* its runner replies to keepalive requests */
	WEFT__FEATURE_MIGRATION = 1 << 6,    /* it replies to route probes */
	WEFT__FEATURE_SOURCE_PORTS = 1 << 7, /* it accepts any source port of a shared NIC (flow.h) */
	WEFT__FEATURE_RSS = 1 << 8,          /* its own NIC chooses a worker by source port, and accepts any (flow.h) */
	WEFT__FEATURE_CREDIT = 1 << 9,       /* it advertises and respects credit for large messages (credit.h) */
	WEFT__FEATURE_CHUNK_AAD = 1 << 10,   /* it reads and sets WEFT__SEAL_CHUNK_AAD */
	WEFT__FEATURE_STRIPES = 1 << 11,     /* it has workers for subflows (stripe/striping.h) */
	WEFT__FEATURE_DATA_NETWORKS = 1 << 12, /* it replies to route probes for data networks */
	WEFT__FEATURE_SHARED_LINK = 1 << 13,   /* either end may make this handshake (secure/simultaneous.c) */
	WEFT__FEATURE_REPLY_GRANTS = 1 << 14,  /* it reads REPLY_GRANT frames (reply_grants.h) */
};
#define WEFT__FEATURE_MODES (WEFT__FEATURE_KEY | WEFT__FEATURE_CERTIFICATES)
#define WEFT__FEATURES                                                                                               \
	(WEFT__FEATURE_FRAGMENTS | WEFT__FEATURE_LONG_PATHS | WEFT__FEATURE_KEEPALIVE | WEFT__FEATURE_MIGRATION |    \
	 WEFT__FEATURE_SOURCE_PORTS | WEFT__FEATURE_CREDIT | WEFT__FEATURE_CHUNK_AAD | WEFT__FEATURE_DATA_NETWORKS | \
	 WEFT__FEATURE_REPLY_GRANTS)

struct weft__packet_header {
	uint16_t steer;
	uint8_t version; /* the sender's; ignored when writing */
	uint8_t form, epoch;
	bool ack_now; /* the sender waits for the ACK; set by weft__packet_set_ack_now */
	uint64_t path;
	uint64_t number;
};

enum weft__frame_kind {
	WEFT__FRAME_PING = 1, /* elicits an ACK; may be padded */
	WEFT__FRAME_MESSAGE,  /* a small message, whole */
	WEFT__FRAME_LARGE,    /* a large message's length and metadata */
	WEFT__FRAME_CHUNK,    /* some of its bytes */
	WEFT__FRAME_GRANT,    /* receiver: bytes of that message up to there may come */
	WEFT__FRAME_ACK,
	WEFT__FRAME_CLOSE,       /* nothing more will come or be taken */
	WEFT__FRAME_ALLOW,       /* receiver: so much of large messages may come without a grant */
	WEFT__FRAME_CREDIT,      /* the same, and how many of them may begin */
	WEFT__FRAME_RETURN,      /* sender: gives up unused credit */
	WEFT__FRAME_SUBFLOWS,    /* listener: subflows may join with this token */
	WEFT__FRAME_SPLIT,       /* receiver: send the other stripes of that message on the subflows */
	WEFT__FRAME_COMPLETE,    /* receiver: they have all arrived */
	WEFT__FRAME_REPLY_GRANT, /* receiver: more of the next large messages may come without a GRANT */
};

/* Of all kinds: the first 8 bytes. */
#define WEFT__FRAME_HEADER 8u
#define WEFT__MESSAGE_HEADER 16u
#define WEFT__LARGE_HEADER 24u
#define WEFT__CHUNK_HEADER 24u
#define WEFT__CHUNK_AT (WEFT__PACKET_HEADER + WEFT__CHUNK_HEADER) /* in a packet with no other frame */
#define WEFT__GRANT_BYTES 16u
#define WEFT__ALLOW_BYTES 16u /* and of CREDIT */
#define WEFT__ACK_MAX (32u + 8u * (WEFT__ACK_RANGES_MAX - 1))
#define WEFT__ACK_MIN 32u

/* A frame as it was read; data points into the packet. What a kind does not have is 0. */
struct weft__frame {
	enum weft__frame_kind kind;
	uint8_t stream;
	uint8_t class_;
	bool wants;        /* LARGE, CHUNK: no more of it may be sent before it is granted. CREDIT: asks for a RETURN */
	uint32_t sequence; /* in the stream; of CLOSE: the reason; of RETURN and REPLY_GRANT: the total so far */
	uint32_t len_bytes;
	union {
		uint64_t meta;
		uint32_t message_limit; /* of CREDIT */
	};
	uint64_t total_bytes;  /* of the large message */
	uint64_t offset_bytes; /* of the chunk; of GRANT: up to here; of ALLOW and CREDIT: so many */
	const unsigned char *data;
};

/* The steer of the runner of the node with this port. It is 0 unless the node is behind a shared NIC. */
static inline uint16_t weft__runner_steer(uint16_t steer)
{
	return (uint16_t)(steer - steer % WEFT__STEERS_PER_NODE);
}

static inline uint32_t weft__frame_padded(uint32_t len_bytes)
{
	return (len_bytes + WEFT__FRAME_ALIGN - 1) & ~(WEFT__FRAME_ALIGN - 1);
}

void weft__packet_header_write(const struct weft__packet_header *header, unsigned char *to);
/* -WEFT_EPROTO: too short, or not of this kind; -WEFT_EVERSION, with the header read. See seal.h for the tag. */
int weft__packet_header_read(const unsigned char *packet, size_t len_bytes, struct weft__packet_header *header);
/* The same for a packet that may be encrypted; false: it is not one of this version. */
bool weft__any_header_read(const unsigned char *packet, size_t len_bytes, struct weft__packet_header *header);
/* Sets the ACK-now bit, before the packet is sealed. */
void weft__packet_set_ack_now(unsigned char *header);

/* A small message as it stands in a packet. */
struct weft__message {
	const unsigned char *data;
	uint64_t meta;
	uint32_t sequence, len_bytes;
	uint32_t end; /* where the next frame begins */
	uint8_t stream;
};

/* A packet for the fast path: what may be an ACK with one range, and one small message. */
struct weft__fast_packet {
	uint64_t path, number;
	const unsigned char *ack; /* WEFT__ACK_MIN bytes */
	struct weft__message message;
};

/* Write a frame's header; what follows it is the caller's to copy, and to pad. */
void weft__message_write(unsigned char *to, unsigned int class_, unsigned int stream, uint32_t sequence, uint64_t meta,
			 uint32_t len_bytes);
void weft__large_write(unsigned char *to, unsigned int class_, unsigned int stream, uint32_t sequence, uint64_t meta,
		       uint64_t total_bytes, uint32_t head_len_bytes, bool wants);
void weft__chunk_write(unsigned char *to, unsigned int stream, uint32_t sequence, uint64_t total_bytes,
		       uint64_t offset_bytes, uint32_t len_bytes, bool wants);
void weft__grant_write(unsigned char *to, unsigned int stream, uint32_t sequence, uint64_t up_to_bytes);
/* number: counts the path's ALLOW frames, so that a stale one is ignored. */
void weft__allow_write(unsigned char *to, uint32_t number, uint64_t bytes);
void weft__credit_write(unsigned char *to, uint32_t number, uint32_t bytes, uint32_t message_limit, bool recalls);
/* A SUBFLOWS, SPLIT or COMPLETE frame, of WEFT__GRANT_BYTES. The value is read as offset_bytes. */
void weft__stripe_frame_write(unsigned char *to, enum weft__frame_kind kind, unsigned int stream, uint32_t sequence,
			      uint64_t value);
void weft__plain_write(unsigned char *to, enum weft__frame_kind kind, uint32_t reason);
/* So many bytes follow. */
void weft__padded_ping_write(unsigned char *to, uint32_t padding_bytes);
/* An acknowledgement of one range and no marks, which has WEFT__ACK_MIN bytes. */
void weft__plain_ack_write(unsigned char *to, uint64_t first, uint64_t last, uint64_t delay_ns);
/* Writes as many ranges as fit into room_bytes (at least WEFT__ACK_MIN), newest first; returns its length. */
uint32_t weft__ack_write(unsigned char *to, uint32_t room_bytes, const struct weft__ack *ack);
/* Completes an ACK frame that either of them wrote. */
void weft__ack_set_host_delay(unsigned char *frame, uint8_t code);

/* Reads a frame if it is an acknowledgement of one range, which has WEFT__ACK_MIN bytes; false: it is something else, or nothing. */
bool weft__plain_ack_read(const unsigned char *frame, uint32_t left_bytes, struct weft__ack *ack);
/* Reads the frame at `at` if it is a small message, and whole; false: it is something else, or nothing. */
bool weft__message_read(const unsigned char *packet, uint32_t len_bytes, uint32_t at, struct weft__message *message);
/* False: it is another kind of packet, or none. Its tag is not looked at. */
bool weft__fast_packet_read(const unsigned char *packet, uint32_t len_bytes, struct weft__fast_packet *fast);
/* Reads a frame if it is a chunk that ends its packet; false: it is something else, or nothing. */
bool weft__last_chunk_read(const unsigned char *frame, uint32_t left_bytes, struct weft__frame *chunk);
/* For packets of nothing but a chunk: whether the headers of one are those of `last`, but for the tag, the next number and the
 * offset that is len_bytes further; and writes such headers, from `last` without a tag. */
bool weft__chunk_packet_follows(const unsigned char *packet, const unsigned char *last, uint32_t len_bytes);
void weft__chunk_packet_write_next(unsigned char *to, const unsigned char *last, uint32_t len_bytes);
/*
 * Reads the frame at *at of a packet and moves *at behind it: 1, 0 at the end of the packet, -WEFT_EPROTO for what is no
 * frame. ack is filled in for WEFT__FRAME_ACK.
 */
int weft__frame_read(const unsigned char *packet, uint32_t len_bytes, uint32_t *at, struct weft__frame *frame,
		     struct weft__ack *ack);

#endif
