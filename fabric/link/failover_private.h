/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state shared by failover.c, resume.c, failback.c and replay.c.
 */
#ifndef LINK_FAILOVER_PRIVATE_H
#define LINK_FAILOVER_PRIVATE_H

#include "link/link.h"
#include "link/retain.h"

/* What a lane has sent and its receiver has not confirmed. */
struct weft__replay {
	struct weft__retained retained;
	uint64_t unasked_bytes; /* added since the last query */
	uint32_t generation;
	uint8_t class_;
	bool closes; /* the lane's close follows the retransmission */
};

/* See failback.c. */
enum weft__failback_state {
	WEFT__FAILBACK_NONE,
	WEFT__FAILBACK_PROBING, /* senders go on; in the later states they are stopped */
	WEFT__FAILBACK_DRAINING,
	WEFT__FAILBACK_REQUESTED
};

/* Candidates are numbered as in struct weft__candidates. */
struct weft__failover {
	/* failover.c */
	bool is_initiator;     /* we connected, so we look for another path */
	bool is_failback;      /* the pending connect is to a better candidate, while the path works */
	bool peer_leaves;      /* WEFT__LEAVE has arrived */
	bool was_idle;         /* the path broke during an idle close, so the peer may have gone dormant */
	uint8_t quick_tries;   /* failbacks left without backoff, if the link began at a later candidate by choice */
	uint8_t current, best; /* the candidate in use, and the first that may lead to the peer */
	uint8_t tried, probed; /* candidates tried since the break; the next to try for a failback */
	uint64_t retry_ns, failback_ns;
	uint64_t activity;         /* of the link, when the next failback attempt was scheduled */
	uint64_t resumed_ns;       /* when the last failover completed */
	struct weft_timer timeout; /* gives the peer up */
	struct weft_timer retry;   /* the next attempt to fail over or back */

	/* failover_timeout.c */
	uint64_t waited_ns;    /* the part of this failover that counts against its limit */
	uint32_t resume_ticks; /* on the current path */
	bool peer_died;        /* as far as the last path could tell */

	/* resume.c: the exchange of lane lists on the new path */
	bool is_resuming;
	bool list_sent, list_received, list_acked;
	bool ack_due; /* WEFT__RESUME_DONE is to be sent */
	bool is_replaying;
	uint8_t list_cursor;     /* the next lane number for our list */
	uint64_t peer_lane_mask; /* our lanes that the peer has listed */
	struct weft__resume_lane peer_lanes[WEFT__LINK_LANES];

	/* failback.c */
	uint8_t failback;             /* enum weft__failback_state */
	uint8_t failback_to;          /* the candidate of next_path */
	uint8_t failback_polls;       /* how often the probe or requests were found in flight */
	struct weft__link *next_path; /* the placeholder with the better path; NULL: none */
	struct weft_timer failback_timer;

	/* replay.c */
	struct weft__replay *closed_lanes[WEFT__LINK_LANES]; /* until the peer confirms the close */
	uint64_t queries_due, answers_due, closes_due;       /* a bit per lane */
	struct weft_timer silence;                           /* queries lanes that have stopped sending */
};

/* ---- failover.c ---- */

/* The path is lost: leaves it, and on the initiator looks for another. */
void weft__failover_start(struct weft__link *link);
/* Leaves the path and waits for another. False without memory: the link has ended. */
bool weft__failover_leave_path(struct weft__link *link);
/* Resumes the link on this path. */
void weft__failover_take_path(struct weft__link *link, struct weft_path *path);
/* The peer no longer has this link. */
void weft__failover_rejected(struct weft__link *link);
/* All that the peer lacked has been retransmitted. */
void weft__failover_complete(struct weft__link *link);
/* Tries the better candidates after a while. */
void weft__failback_schedule(struct weft__link *link);
void weft__failover_set_timer(struct weft__link *link, struct weft_timer *timer, uint64_t wait_ns);

/* ---- failover_timeout.c ---- */

void weft__failover_timeout_start(struct weft__link *link);
/* When the timeout timer fires: sets it again, or returns false if the time is up. */
bool weft__failover_timeout_tick(struct weft__link *link);

/* ---- resume.c ---- */

/* The exchange begins on the link's path. */
void weft__resume_begin(struct weft__link *link);
void weft__resume_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Says that there is no such link here. */
void weft__resume_refuse(struct weft_path *path);

/* ---- failback.c ---- */

void weft__failback_init(struct weft__link *link);
/* A path to a better candidate is up: switches to it later, or closes it. */
void weft__failback_offer(struct weft__link *link, struct weft_path *path);
void weft__failback_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Closes the better path, and goes on with the current one. */
void weft__failback_cancel(struct weft__link *link);

/* ---- replay.c ---- */

void weft__replay_init(struct weft__link *link);
void weft__replay_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Asks the peer what it has of each lane with new messages. */
void weft__replay_query(struct weft__link *link);
/* On a new path the lane lists replace the frames that were due. */
void weft__replay_reset(struct weft__link *link);
void weft__replay_drop(struct weft__link *link);
/* Sets *replay to NULL, which it may be already. */
void weft__replay_free(struct weft__replay **replay);

#endif
