/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How long packets may be on one path: what its route says, until it turns out that the long ones do not arrive and nobody says
 * so. Then the longest that do are searched for, after RFC 8899. Time comes in as an argument; nothing here sends anything.
 * docs/internals/path.md says where it differs from the RFC.
 *
 *   OPEN       nothing is wrong. Costs nothing, and nothing is sent
 *   DOUBTED    some long ones were lost and none arrived: probes of the full length tell
 *   SEARCHING  they did not arrive. Packets fall back to least_bytes, or else to the minimum, while probes look for more
 *   SETTLED    packets are as long as the longest probe that arrived. Searched anew after a while
 */
#ifndef MTU_H
#define MTU_H

#include <stdbool.h>
#include <stdint.h>

struct weft__ack;

enum weft__mtu_state { WEFT__MTU_OPEN, WEFT__MTU_DOUBTED, WEFT__MTU_SEARCHING, WEFT__MTU_SETTLED };

struct weft__mtu {
	uint64_t due_ns;       /* when weft__mtu_due wants to be called; UINT64_MAX: never */
	uint64_t probe_number; /* of the packet that is the last probe; UINT64_MAX: it has arrived, or there was none */
	uint64_t round_number; /* packets from there on are of another round of losses */
	uint16_t most_bytes;   /* packets may be so long, if their route has nothing against it */
	uint16_t least_bytes;  /* and that passes nearly everywhere */
	uint16_t hole_bytes;   /* SEARCHING, SETTLED: the shortest that did not pass */
	uint16_t probe_bytes;  /* the length that is tried; 0: none */
	uint16_t lost_bytes;   /* the shortest of the lost ones, with rounds */
	uint8_t rounds;        /* in which long ones were lost, since one as long as the shortest of them arrived */
	uint8_t tries;         /* of this length, that have failed */
	uint8_t state;         /* enum weft__mtu_state */
	bool unproven;         /* SEARCHING: no probe of most_bytes has arrived yet */
	bool has_settled;      /* the last search found a narrow route */
	bool below_min;        /* not even packets of WEFT__PAYLOAD_MIN arrive */
	bool needs_fragments;  /* the caller's: a message does not fit, and the peer cannot reassemble it */
	bool told;             /* the caller's: somebody knows that this path is narrow */
};

/* least_bytes is the first length that it falls back to. */
void weft__mtu_init(struct weft__mtu *mtu, uint32_t least_bytes);

/* A packet has arrived. */
static inline void weft__mtu_arrived(struct weft__mtu *mtu, uint32_t len_bytes)
{
	if (mtu->rounds && len_bytes >= mtu->lost_bytes)
		mtu->rounds = 0;
}

/* One was lost; next_number is that of the next to be sent. */
void weft__mtu_lost(struct weft__mtu *mtu, uint64_t number, uint32_t len_bytes, uint64_t next_number);
/* An acknowledgement has come, and a probe is in flight. */
void weft__mtu_acknowledged(struct weft__mtu *mtu, const struct weft__ack *ack);
/*
 * due_ns has come. Returns how long a probe is to go out now, 0: none. largest_acked: the largest number that was acknowledged,
 * as only something that was sent after a probe tells that this was lost. route_bytes: how long the route lets packets be.
 */
uint32_t weft__mtu_due(struct weft__mtu *mtu, uint64_t now_ns, uint64_t largest_acked, uint32_t route_bytes);
#define WEFT__MTU_NOT_SENT (UINT64_MAX - 1)
/* It went out as packet number, or could not now; again_ns is when it should have arrived, or can be tried again. */
void weft__mtu_probed(struct weft__mtu *mtu, uint64_t number, uint64_t again_ns);

#endif
