/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The internals of a NIC that the processes of a host share.
 *
 *   member       the process that has the network: a switch between its net and the leaves
 *   leaf         any other process: to it the member is a net, whose packets cross shared memory first
 *   connection   a shared-memory path between a port of a leaf and the member; `line` in identifiers
 *
 * The member forwards packets unchanged and keeps no state about their content: a leaf and its remote peers talk end to end.
 * So a restart of the member is invisible to its leaves.
 *
 * Each leaf has a slot, which gives the indices by which packets are steered to its ports: slot * MEMBER_STRIDE + port.
 */
#ifndef MEMBER_H
#define MEMBER_H

#include <string.h>
#include <weft/driver.h>
#include <weft/net.h>
#include <weft/switch.h>
#include <weft_internal/direct_socket.h>

#define MEMBER_VERSION 1u
#define MEMBER_STRIDE WEFT_NET_LEAF_STRIDE
#define MEMBER_SLOTS (65536u / MEMBER_STRIDE) /* slot 0 stays free: nodes without a member use its indices */
#define MEMBER_ROUTES_MAX 16384u              /* of one port of a leaf */
#define MEMBER_BURST 32u
#define MEMBER_BURST_BYTES 65536u /* of the packets in one frame, */
#define MEMBER_BURST_PACKETS 64u  /* and how many a leaf may put there */
#define MEMBER_PAYLOAD_MAX 8984u  /* of a packet at the most: that of the longest frames of Ethernet, in whole words */
/* And of one to a leaf. Who sends it knows nothing of members, and on this machine's own network packets are that long. */
#define MEMBER_TAKES_BYTES WEFT_NET_PAYLOAD_MAX
#define MEMBER_PAYLOAD_LEAST \
	1200u /* passes everywhere, while nothing is known of a route (as in RFC 9000, section 14) */
_Static_assert(WEFT_NET_PORTS_MAX <= MEMBER_STRIDE, "each port of a net has an index");
_Static_assert(MEMBER_SLOTS <= WEFT_NET_LEAVES_MAX, "a net knows leaves by their slots");

/* ---- hello: what the two ends of a connection tell each other. Both are of one machine, and of its byte order ---- */

struct member_ask {
	uint32_t version;
	uint16_t port;                       /* which of the leaf's */
	uint16_t slot;                       /* that it would like, since it had it; 0: any */
	char name[WEFT_SWITCH_NAME_MAX + 1]; /* of the node, for unknown peers who ask for it */
	uint16_t
		extension; /* MEMBER_READS_DATA_NETWORKS. Up to version 0.3 this is padding, so it is more than a flag */
};
_Static_assert(sizeof(struct member_ask) == 76, "older members refuse any other length");
#define MEMBER_READS_DATA_NETWORKS 0xda7au

struct member_accept {
	uint32_t version;
	uint16_t slot;
	uint16_t payload_least;          /* of the member's net, as weft/net.h says */
	struct weft_net_address address; /* of the member's net */
};

/* Follows struct member_accept, if there are data networks and the leaf reads them. */
struct member_data_networks {
	struct weft__port_range range;
	struct weft_net_address hosts[WEFT__DIRECT_KINDS]; /* empty: there is none of that kind */
	uint8_t is_trusted;                                /* programs also listen on verbs, at the RDMA address */
};

static inline enum weft__direct_kind member_fastest_kind(const struct member_data_networks *networks)
{
	enum weft__direct_kind kind = WEFT__DIRECT_KINDS - 1;

	while (kind && !networks->hosts[kind].len_bytes)
		kind--;
	return kind;
}

/* ---- frames of a connection ---- */

enum member_kind {
	MEMBER_PACKET, /* from a leaf: the packet. To a leaf: its source and destination addresses, then the packet */
	MEMBER_PART,   /* from a leaf: the next part of one, where there is no memory to lend */
	MEMBER_ROUTE,  /* from a leaf: opens route to the first address, from the second of ours if it is one */
	MEMBER_ROUTE_END, /* from a leaf: it is no more */
	MEMBER_MTU,       /* to a leaf: the longest payload for the address that follows */
	/* Version 0.1 ignores the rest. */
	MEMBER_FEATURES,   /* from a leaf when its connection is up, and in answer to that */
	MEMBER_PACKETS,    /* a lent burst: packets of packet_bytes back to back, of which the last may be shorter */
	MEMBER_BURST_ENDS, /* to a leaf: the addresses and the delay of the burst that follows */
	/* From a leaf, with MEMBER_FEATURE_SPLIT: a burst as two loans, in consecutive frames. */
	MEMBER_PAYLOADS, /* payloads of packet_bytes back to back, of which the last may be shorter */
	/* The route, the mark, and a header of packet_bytes for each. 0: they are whole packets, and this loan is one unused byte. */
	MEMBER_HEADERS,
	MEMBER_REPORT, /* from a leaf: struct member_report. Version 0.2 ignores it */
};

enum member_feature {
	MEMBER_FEATURE_BURSTS = 1 << 0,
	MEMBER_FEATURE_SPLIT = 1 << 1,  /* of the member: its NIC sends payloads straight from a leaf's memory */
	MEMBER_FEATURE_SOCKET = 1 << 2, /* of a leaf: it awaits a direct socket (shm/handover.h) */
};

/* The 64 bits beside each frame. */
struct member_meta {
	uint8_t kind;
	uint8_t ecn;
	uint8_t part; /* which, from 0 on */
	union {
		uint8_t last;   /* of the parts */
		uint8_t spread; /* of a route: enum weft_net_spread. Version 0.2 ignores it */
	};
	union {
		uint16_t route;
		uint16_t room_bytes;
		uint16_t features;
		uint16_t capacity_kib; /* of a packet to a leaf: its port's rx capacity; 0: unknown */
	};
	union {
		uint16_t
			delay_us; /* of a packet to a leaf: how long it may have waited for the member; saturates; 0: unknown */
		uint16_t packet_bytes;
	};
};
_Static_assert(sizeof(struct member_meta) == 8, "fits the frame's meta");

#define MEMBER_PROBLEM_NS UINT64_C(4000000000) /* an idle path repeats its report every one or two seconds */

/* Why a path to that address stays relayed. */
struct member_report {
	struct weft_net_address peer;
	uint8_t cause; /* enum weft__relay_cause */
};

/* In front of each packet to a leaf. */
struct member_ends {
	struct weft_net_address from, to;
};

static inline uint64_t member_meta_pack(struct member_meta meta)
{
	uint64_t packed;

	memcpy(&packed, &meta, sizeof packed);
	return packed;
}

static inline struct member_meta member_meta_unpack(uint64_t packed)
{
	struct member_meta meta;

	memcpy(&meta, &packed, sizeof meta);
	return meta;
}

static inline uint32_t member_packet_bytes(const struct weft_net_tx *packet)
{
	uint32_t len = 0;

	for (unsigned int i = 0; i < packet->piece_count; i++)
		len += packet->pieces[i].len_bytes;
	return len;
}

/* ---- connection.c: packets over paths of shared memory ---- */

#define MEMBER_PARTS_MAX 4u
#define MEMBER_PARTS_BYTES (MEMBER_PARTS_MAX * 240u)

/* A packet that is being put together out of parts. */
struct member_parts {
	uint32_t len_bytes;
	uint8_t next; /* the part that is awaited */
	_Alignas(8) unsigned char bytes[MEMBER_PARTS_BYTES];
};

/*
 * Sends what the pieces make together, in parts if pool is NULL and it is long: 0; -WEFT_EAGAIN when the connection or the pool is
 * full, -WEFT_EQUOTA when the other end holds too much, -WEFT_EMSGSIZE. It may stay staged until the port is flushed.
 * Thread: the port's owner.
 */
int weft__member_put(struct weft_path *line, struct weft_pool *pool, struct member_meta meta,
		     const struct weft_net_piece *pieces, unsigned int count);
/* Lends a part of a buffer, to which the connection takes a reference of its own. The port's reap returns a cookie that is not 0.
 * Results and thread as above. */
int weft__member_lend(struct weft_path *line, struct member_meta meta, struct weft_buf *buf, const void *data,
		      uint32_t len_bytes, uint64_t cookie);
/* The same with a copy of the pieces. */
int weft__member_lend_copy(struct weft_path *line, struct weft_pool *pool, struct member_meta meta,
			   const struct weft_net_piece *pieces, unsigned int count, uint64_t cookie);
/* Tells the other end our features. False: the connection is full. */
bool weft__member_announce(struct weft_path *line, uint16_t features);
/* Adds a part; true when it was the last of a packet that is whole. */
bool weft__member_part(struct member_parts *parts, const struct weft_rx_frame *frame, struct member_meta meta);
/* Commits what is staged. */
void weft__member_turn(struct weft_port *port);
/* The name under which the member listens on the machine: no node has one like it. */
void weft__member_name(const char *name, char out[WEFT_SWITCH_NAME_MAX + 2]);

/* Reads the hello of the other end; false: it is none. */
bool weft__member_read(const struct weft_hello *hello, void *out, size_t len_bytes);

#endif
