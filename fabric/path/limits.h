/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Limits of a path and a port (docs/internals/path.md).
 */
#ifndef LIMITS_H
#define LIMITS_H

#define WEFT__STREAMS 130u /* 64 lanes, control messages for the peer's 64, and a barrier stream per class */
#define WEFT__STREAM_BARRIER 128u
#define WEFT__PATH_UNITS 2048u        /* of one path: waiting or in flight. It grows (flight.h) */
#define WEFT__PATH_UNITS_RESERVED 32u /* for chunks, and as many again for control frames */
#define WEFT__PORT_UNITS 32768u
#define WEFT__PORT_OUTGOING 16384u
#define WEFT__PATH_QUEUED 128u       /* large messages that have not begun */
#define WEFT__PATH_QUEUED_EXPRESS 8u /* more of them, which bulk cannot take */
#define WEFT__PORT_INCOMING 32768u   /* being reassembled, lent to the layer above, or reserved for credit */
#define WEFT__PATH_INCOMPLETE 2048u  /* from which a path announces no more messages that need a grant */
#define WEFT__INITIAL_MESSAGES 32u   /* a path's first credit, and what a peer without credit reassembles at a time */
#define WEFT__RESERVED_MESSAGES 4u   /* for streams that have no other large message in flight */
#define WEFT__AHEAD_LARGE 8192u      /* large messages that may overtake one that has not arrived */
#define WEFT__AHEAD_WITHOUT_CREDIT 256u
#define WEFT__AHEAD_PIPELINED 1024u /* without credit, on a long path */
#define WEFT__PORT_WINDOWS 512u     /* messages above WEFT__UNSCHEDULED_BYTES that can be granted at a time */
#define WEFT__PORT_SLOTS 65536u
#define WEFT__SOURCE_PATHS (WEFT__PORT_SLOTS / 2) /* of one address */
#define WEFT__SOURCES 4096u
#define WEFT__BUCKETS 4096u /* of each hash table of a port */
#define WEFT__PORT_HELD 65536u
#define WEFT__PATH_HELD 16384u        /* also the limit on small messages in flight */
#define WEFT__FLIGHT_BYTES (2u << 20) /* in flight on one path, whatever congestion control says. It grows too */
#define WEFT__PAYLOAD_LEAST 1200u     /* of a packet that passes everywhere (RFC 8899: BASE_PLPMTU) */
#define WEFT__PAYLOAD_MIN 576u        /* that a path needs: the length of the first packet of the handshake */
#define WEFT__ALWAYS_FITS 544u        /* the same, less an authentication tag */
#define WEFT__INLINE_MAX 1128u        /* fits into it with all headers */
#define WEFT__HEAD_BESIDE_MAX 32u
#define WEFT__ACK_PACKETS 16u /* the default ACK threshold */
#define WEFT__NET_BURST 32u
#define WEFT__TX_BURST 44u /* Ethernet packets that fit one GSO send */
/*
 * What a path may send before the others and the receive side get their turn: normally, and while there is urgent
 * traffic.
 */
#define WEFT__TURN_BYTES 524288
#define WEFT__TURN_LOW_LATENCY_BYTES 32768
#define WEFT__LOW_LATENCY_NS UINT64_C(2000000) /* since something urgent was sent */
#define WEFT__LONG_RTT_NS 500000u              /* from which a path is taken to leave the data centre */
#define WEFT__LITTLE_BYTES 128u                /* frames up to this length are copied next to the packet header */
#define WEFT__UNSCHEDULED_BYTES 65536u
#define WEFT__REPLY_GRANT_BYTES 262144u    /* of one message, its unscheduled bytes included */
#define WEFT__BUDGET_MAX_BYTES (64u << 20) /* in flight towards a port */
#define WEFT__WINDOW_BYTES (8u << 20)      /* granted beyond what is missing first */
#define WEFT__LARGE_MAX_BYTES (UINT64_C(1) << 30)
#define WEFT__GRAIN_BYTES 64u /* chunks begin at multiples of it */
/* A message is offered once this much of its start has arrived, unless too much has arrived to copy at once. */
#define WEFT__OFFER_LEAST_BYTES 1024u
#define WEFT__OFFER_MOST_BYTES (1u << 20)

#endif
