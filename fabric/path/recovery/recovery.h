/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loss detection and congestion control of one path, after RFC 9002. Time is an argument, and nothing here sends.
 * docs/internals/path.md lists the differences from the RFC.
 *
 * Packet numbers start at 0 and are never reused: a lost packet's unit, which is opaque here, goes into a new packet.
 * Each packet is reported exactly once, as acked or lost. A lost one may be reported as undone much later, so a unit
 * should be a handle, not a pointer.
 */
#ifndef RECOVERY_H
#define RECOVERY_H

#include "path/congestion/congestion.h"
#include "path/congestion/queue.h"
#include "path/recovery/mtu.h"
#include "path/recovery/sent.h"

#include <stdbool.h>
#include <stdint.h>
#include <weft/net.h>

#define WEFT__ACK_RANGES_MAX 32u
/* Packets that may be sent after one call of weft__recovery_room; more if there are free slots. */
#define WEFT__RECOVERY_BURST 16u
#define WEFT__BURST_UNIT_STEP 65536u
#define WEFT__URGENT_BYTES 16384u
#define WEFT__HOST_DELAY_MAX 127u /* stands for any longer delay too */

/* A decoded ACK frame, newest range first. Only its syntax has been checked. */
struct weft__ack {
	uint64_t delay_ns; /* how long the receiver held it back */
	unsigned int range_count;
	struct {
		uint64_t first, last;
	} ranges[WEFT__ACK_RANGES_MAX];
	uint64_t ce_count; /* packets marked by routers so far; with has_ecn */
	bool has_ecn;
	uint8_t host_delay; /* how long the largest packet may have waited to be read (rtt.h) */
};

/* They must not call recovery. */
struct weft__recovery_events {
	/* A packet with this unit has arrived. */
	void (*acked)(void *user, void *unit);
	/* It is declared lost: the unit must be retransmitted. */
	void (*lost)(void *user, void *unit);
	/* The loss was spurious: the unit needs no retransmission. */
	void (*undone)(void *user, void *unit);
	/* In place of acked, for count packets of a burst, from this one on. May be NULL if there are no bursts. */
	void (*burst_acked)(void *user, void *unit, unsigned int count);
};

enum weft__recovery_due { WEFT__DUE_NOTHING, WEFT__DUE_PROBE };

struct weft__recovery {
	const struct weft__recovery_events *events;
	void *user;
	struct weft_net_timing timing;
	struct weft__congestion congestion;
	struct weft__sent_queue sent;
	struct weft__mtu mtu; /* the caller initialises it, and sends the probes */
	uint64_t next_number;
	uint64_t largest_acked; /* UINT64_MAX: none */
	uint64_t latest_rtt_ns, min_rtt_ns, smoothed_rtt_ns, rtt_variance_ns;
	uint64_t least_rtt_ns; /* the recent minimum */
	struct {
		uint64_t found_ns;    /* when min_rtt_ns was that short last */
		uint64_t from_number; /* while it is measured again: the first packet that counts, */
		unsigned int left;    /* the samples still needed (0: not measuring), */
		uint64_t rtt_ns;      /* the shortest of them */
	} anew;
	struct weft__queue_estimate queue;
	uint64_t rx_wait_ns;   /* set by the caller: how long an ACK may have waited in this host, backlog included */
	uint64_t burst_ns;     /* set by the caller: how long this host takes to send a burst, smoothed */
	uint64_t timed_from;   /* earlier packets give no RTT sample */
	uint64_t unseen_ns;    /* set by the caller: how long an ACK may have waited for a poll */
	uint64_t waited_ns;    /* the latest queueing delay: RTT less min_rtt and the ACK delay, */
	uint64_t waited_at_ns; /* and when that was measured */
	uint64_t measured_ns;  /* when a round trip was measured first; UINT64_MAX: never */
	uint64_t last_eliciting_ns; /* the last ack-eliciting packet, or the last PTO */
	uint64_t last_probe_ns;     /* the last PTO */
	unsigned int probes;        /* pto_count of RFC 9002 */
	unsigned int reorder_max;   /* packets: the threshold, which grows when a loss was undone */
	uint64_t reorder_ns;        /* the reordering window, which grows then too */
	unsigned int
		long_samples; /* the weight of the evidence that the network, and no busy host, makes min_rtt long */
	unsigned int tail_probes; /* since the last loss (tail_probe.h) */
	uint32_t bytes_in_flight, packets_in_flight;
	uint64_t lost_packets, chance_packets, undone_packets, probe_packets;
	uint64_t lost_since_ns; /* when the first of the current series of lost packets was sent; UINT64_MAX: none */
	uint64_t ce_count;
	/* The current congestion event, and its losses that were not undone. */
	uint32_t congested; /* its number, to tell it from others; wraps */
	uint32_t congested_lost;
	bool congested_marked; /* by ECN or a standing queue, so it cannot be undone */
	bool is_low_latency;   /* set by the caller: the port has urgent traffic */
	uint32_t loss_share;   /* of the last some hundred packets, of 65536 */
};

/* Nothing is allocated until there is room to be had. Copies timing; keeps the rest. */
void weft__recovery_init(struct weft__recovery *recovery, const struct weft_net_timing *timing,
			 const struct weft__congestion_control *control, uint32_t packet_bytes,
			 const struct weft__recovery_events *events, void *user);
/* For another network: resets the window and the RTT, which packets in flight then leave alone (RFC 9000, section 9.4). */
void weft__recovery_restart(struct weft__recovery *recovery, uint64_t now_ns, uint32_t packet_bytes);
/* Forgets all packets without an event, and gives its memory back. */
void weft__recovery_drop(struct weft__recovery *recovery);
/* For an idle path: frees the ring of sent packets if nothing is in flight. */
void weft__recovery_rest(struct weft__recovery *recovery);

/*
 * How many bytes may be sent now, by the congestion window, in at most WEFT__RECOVERY_BURST packets; 0 also when no more
 * packets can be remembered.
 */
uint32_t weft__recovery_room(struct weft__recovery *recovery);
/* So many more packets can be remembered in the memory that there is. */
static inline uint32_t weft__recovery_free_slots(const struct weft__recovery *recovery)
{
	return recovery->sent.size - (recovery->sent.tail - recovery->sent.oldest_in_flight);
}
/* A quick check that the window has room for one packet; false may be wrong. */
static inline bool weft__recovery_has_room(const struct weft__recovery *recovery, uint32_t len_bytes)
{
	return (uint64_t)recovery->bytes_in_flight + len_bytes <= recovery->congestion.at.window_bytes &&
	       !recovery->anew.left && !recovery->queue.drain_from &&
	       weft__recovery_free_slots(recovery) >= WEFT__RECOVERY_BURST;
}
/* As weft__recovery_room, for what is urgent and small, which need not wait for others to arrive: WEFT__URGENT_BYTES beyond the window. */
uint32_t weft__recovery_urgent_room(struct weft__recovery *recovery);
/*
 * Records a sent packet, and returns its number. unit is NULL if it is not ack-eliciting. The caller checks the window,
 * which probes may exceed. If the ring is full, the oldest packet is declared lost.
 */
uint64_t weft__recovery_sent(struct weft__recovery *recovery, uint64_t now_ns, uint32_t len_bytes, void *unit);
/* The same for a burst of count packets, for which there are free slots. Each one's unit is WEFT__BURST_UNIT_STEP above the last. */
void weft__recovery_sent_burst(struct weft__recovery *recovery, uint64_t now_ns, uint32_t len_bytes, void *unit,
			       unsigned int count);
/* Packets below that number give no RTT sample, since their timestamps are inexact. */
static inline void weft__recovery_time_from(struct weft__recovery *recovery, uint64_t number)
{
	recovery->timed_from = number;
}
/* -WEFT_EPROTO, and nothing has changed: it acknowledges what was never sent, or is no list of ranges. */
int weft__recovery_acknowledged(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__ack *ack);
/*
 * Shortcuts for a ping-pong, without events. With packets in flight: whether a sound ACK of one range adds only the oldest, while
 * nothing is lost, probed or marked.
 */
bool weft__recovery_is_routine(const struct weft__recovery *recovery, const struct weft__ack *ack);
/* Takes a routine ACK that can neither lower the window nor bring a deadline forward, and returns its unit. Else NULL. */
void *weft__recovery_acknowledged_oldest(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__ack *ack);
/* Takes a routine ACK of the only packet in flight, and records the next with the same unit. True: it gave an RTT sample. */
bool weft__recovery_replace(struct weft__recovery *recovery, const struct weft__ack *ack, uint64_t acked_ns,
			    uint64_t now_ns, uint32_t len_bytes);
/* When weft__recovery_due wants to be called, which may have passed already; UINT64_MAX: never. */
uint64_t weft__recovery_deadline(const struct weft__recovery *recovery);
/*
 * The timer has expired. Detects losses by time; WEFT__DUE_PROBE: the caller sends a probe, even with a full window.
 * looked_ns is the port's last poll. A timeout counts only if that is not before the deadline, since our own loop may
 * have stalled.
 */
enum weft__recovery_due weft__recovery_due(struct weft__recovery *recovery, uint64_t now_ns, uint64_t looked_ns);
/* Whether one of the last few hundred packets was lost. */
bool weft__recovery_has_lost_recently(const struct weft__recovery *recovery);
/* The probe timeout (PTO), with its backoff. */
uint64_t weft__recovery_probe_ns(const struct weft__recovery *recovery);
/* After a PTO, and before the ACK is processed: how long it took, if it was delayed and nothing was lost; else 0. */
uint64_t weft__recovery_lateness_ns(struct weft__recovery *recovery, uint64_t now_ns, const struct weft__ack *ack);
/* The unit of the oldest packet that is neither acknowledged nor lost; NULL: none. For probes. */
void *weft__recovery_oldest(const struct weft__recovery *recovery);

#endif
