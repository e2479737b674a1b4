/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much of each thing a path and a port have. docs/path.md tells of them.
 */
#ifndef LIMITS_H
#define LIMITS_H

#define WEFT__STREAMS 130u /* 64 lanes, what is said of the peer's 64, and one a class for what waits for all others */
#define WEFT__STREAM_ALONE 128u
#define WEFT__PATH_PARCELS 2048u    /* of one path: waiting or under way */
#define WEFT__PATH_PARCELS_LEFT 32u /* of them by messages to chunks, and by those to what the engine has to say */
#define WEFT__PORT_PARCELS 8192u
#define WEFT__PORT_OUTGOING 4096u
#define WEFT__PATH_OUTGOING 128u
#define WEFT__PATH_OUTGOING_FAR 1024u  /* it grows to this with the round trip */
#define WEFT__PATH_OUTGOING_EXPRESS 8u /* more of them, which bulk cannot take */
#define WEFT__PORT_INCOMING 2048u
#define WEFT__PATH_INCOMING 1280u   /* of one path: being put together, or lent to the layer above */
#define WEFT__AHEAD_LARGE 256u      /* large messages that may overtake one that has not arrived */
#define WEFT__AHEAD_LARGE_FAR 1024u /* on a long path */
#define WEFT__PORT_WINDOWS 256u     /* large messages of which some is missing */
#define WEFT__PATH_WINDOWS 32u
#define WEFT__PORT_SLOTS 65536u
#define WEFT__SOURCE_PATHS (WEFT__PORT_SLOTS / 2) /* of one address */
#define WEFT__SOURCES 4096u
#define WEFT__PORT_HELD 65536u
#define WEFT__PATH_HELD 16384u        /* and so many small messages may be under way on one */
#define WEFT__FLIGHT_BYTES (2u << 20) /* under way on one path, whatever congestion control says */
#define WEFT__PAYLOAD_LEAST 1200u     /* of a packet that passes everywhere (RFC 8899: BASE_PLPMTU) */
#define WEFT__PAYLOAD_MIN 576u        /* that a path needs: the length of the first packet of the handshake */
#define WEFT__INLINE_MAX 1128u        /* fits into it with all heads */
#define WEFT__HEAD_BESIDE_MAX 32u
#define WEFT__ACK_PACKETS 16u /* are acknowledged together, as a rule */
#define WEFT__NET_BURST 32u
#define WEFT__TX_BURST 44u /* so many packets of Ethernet cross the kernel as one */
/* A path sends so much before others have their turn, and before the port is looked at again; and where there is something
 * urgent to be sent. */
#define WEFT__TURN_BYTES 524288
#define WEFT__TURN_LIVELY_BYTES 32768
#define WEFT__LIVELY_NS UINT64_C(2000000) /* since something urgent was sent */
#define WEFT__LITTLE_BYTES 128u           /* of frames go beside the head of a packet */
#define WEFT__UNSCHEDULED_BYTES 65536u
#define WEFT__WINDOW_BYTES (1u << 20) /* granted beyond what is missing first */
#define WEFT__LARGE_MAX_BYTES (UINT64_C(1) << 30)
#define WEFT__GRAIN_BYTES 64u /* chunks begin at multiples of it */
#define WEFT__GRANTED_AT_ONCE 6u
/* A message is offered with so much of its beginning; not if more has come than is good to move in one go. */
#define WEFT__OFFER_LEAST_BYTES 1024u
#define WEFT__OFFER_MOST_BYTES WEFT__WINDOW_BYTES

#endif
