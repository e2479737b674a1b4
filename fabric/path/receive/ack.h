/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Acknowledgements: those that a path owes, and the processing of those that it receives.
 */
#ifndef PATH_ACK_H
#define PATH_ACK_H

#include "path/receive/ranges.h"
#include "path/recovery/recovery.h"

struct weft__path;
struct weft__path_port;

struct weft__path_ack {
	unsigned int pending;         /* ack-eliciting packets not acknowledged yet */
	unsigned int extra_threshold; /* added to WEFT__ACK_PACKETS while the sender does not wait for ACKs */
	uint64_t due_ns;              /* when an ACK-only packet is sent, unless another packet carries the ACK first */
	uint64_t largest_ns;          /* when the largest packet number arrived */
	uint64_t ce_count;            /* packets with an ECN-CE mark */
	uint8_t host_delay;           /* of the largest packet number (recovery/rtt.h) */
	bool immediate;               /* the next flush sends the ACK */
	struct weft__ranges received;
};

/* One received ACK per port can wait until the message that came with it has been answered. */
struct weft__port_ack {
	struct weft__path *deferred_path; /* NULL: none waits */
	uint32_t fast_path_bytes; /* of its packet, if the fast path took that and the budget has yet to count it */
	struct weft__ack deferred;
	uint64_t late_ns, late_at_ns; /* how long late ACKs have taken, and when that was last seen */
	uint64_t late_path;           /* the id of the path with the last one */
};

/* Whether a gap lies within the last few packets, whose ACKs tell the sender of the loss. */
bool weft__ack_follows_a_gap(const struct weft__path *path);
/* An ack-eliciting packet was accepted. signals_congestion: it came out of order or with an ECN mark. */
void weft__ack_schedule(struct weft__path *path, bool signals_congestion, bool ack_now);

/* On a worker that only gets heartbeats, sends the delayed ACKs: nothing would carry them, and a timer costs a wake-up. */
void weft__acks_before_sleep(struct weft__path_port *port);
/* Keeps the path's probe timeout above the delay of the port's recent late ACKs. */
void weft__ack_adapt_timeout(struct weft__path *path);
/* Tells loss recovery what it needs to know of the port, before it gets an ACK. */
void weft__ack_note_port(struct weft__path *path);
/* Processes an ACK of a path that has not ended. False: the path has ended or was freed. */
bool weft__ack_receive(struct weft__path *path, const struct weft__ack *ack);
/* Defers the frame if it is an ACK with one range. The path must be up. Returns the frame's length, or 0. */
uint32_t weft__ack_defer(struct weft__path *path, const unsigned char *frame, uint32_t left_bytes);
/* Processes the deferred ACK, if there is one. May end its path. */
void weft__ack_process_deferred(struct weft__path_port *port);

#endif
