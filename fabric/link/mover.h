/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inside of links that outlive their path: move.c, resume.c, back.c, keep.c.
 */
#ifndef MOVER_H
#define MOVER_H

#include "link/link.h"
#include "link/retain.h"

/* What a lane has sent and its receiver has not confirmed. */
struct weft__kept {
	struct weft__retained retained;
	uint64_t unasked_bytes; /* of it, since the receiver was last asked what it has */
	uint32_t generation;
	uint8_t class_;
	bool closes; /* as soon as all of it has been sent again, so is its close */
};

/* Where going back to a better way stands, see back.c. */
enum weft__back { WEFT__BACK_NOT, WEFT__BACK_ENDS_REQUESTS, WEFT__BACK_ASKED };

struct weft__mover {
	bool connects;            /* it is ours to find another path */
	bool by_choice;           /* the way that is tried is better than that it is on, which stands */
	bool peer_leaves;         /* it has said so: the end of the path will be that of the link */
	bool rested;              /* or may have, when the path broke: both had nothing to say */
	uint8_t at_way, best_way; /* that the link is on, and the first that may lead to its peer */
	uint8_t tried, probed;    /* ways: since it broke; and of the better ones */
	uint64_t again_ns, back_ns;
	uint64_t activity;       /* of the link, when it began to wait for the next look at better ways */
	uint64_t arrived_ns;     /* when it last was on a path again */
	struct weft_timer over;  /* the peer cannot be reached */
	struct weft_timer again; /* the next try: of any way, or of a better one */

	/* resume.c: what is said and heard on the path that is new */
	bool under_way;
	bool told, heard, granted; /* our list; the peer's; that it has ours */
	bool grants;               /* that we have the peer's is to be told */
	bool anew;                 /* what the peer lacks is being sent */
	uint8_t told_count;        /* lanes that were looked at for our list */
	uint64_t has;              /* bits: our lanes that the peer has */
	struct weft__resume_lane theirs[WEFT__LINK_LANES];

	/* back.c */
	uint8_t back;            /* enum weft__back */
	uint8_t back_way;        /* that next is on */
	uint8_t back_tries;      /* looks at whether the last request has ended */
	struct weft__link *next; /* holds the path by which it will go on; NULL: none */
	struct weft_timer step;

	/* keep.c */
	struct weft__kept *leaving[WEFT__LINK_LANES]; /* of lanes that have been closed, and the peer has not said so */
	uint64_t asks, answers, closed;               /* bits of lanes: what is to be asked, answered and told */
	struct weft_timer silence;                    /* then is asked for what is left */
};

/* ---- move.c ---- */

/* Leaves the path, and waits for another: true. False without memory: then the link has ended. */
bool weft__move_leave_path(struct weft__link *link);
/* Goes on by this path, which the peer has, too. */
void weft__move_take_path(struct weft__link *link, struct weft_path *path);
/* The path is lost, as one that broke: whoever connects looks for another. */
void weft__move_look(struct weft__link *link);
/* The peer has no such link any more. */
void weft__move_unknown(struct weft__link *link);
/* All that the peer lacked has been sent again. */
void weft__move_arrived(struct weft__link *link);
/* Looks for a better way after a while. */
void weft__move_look_later(struct weft__link *link);
void weft__move_set_timer(struct weft__link *link, struct weft_timer *timer, uint64_t wait_ns);

/* ---- resume.c ---- */

/* The exchange begins on the link's path. */
void weft__resume_begin(struct weft__link *link);
void weft__resume_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Says that there is no such link here. */
void weft__resume_refuse(struct weft_path *path);

/* ---- back.c ---- */

void weft__back_init(struct weft__link *link);
/* A better way's path stands on both sides. Takes it, now or later, or closes it. */
void weft__back_offer(struct weft__link *link, struct weft_path *path);
void weft__back_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* It comes to nothing, and the link goes on as it was, if it is up. */
void weft__back_call_off(struct weft__link *link);

/* ---- keep.c ---- */

void weft__keep_init(struct weft__link *link);
void weft__keep_receive(struct weft__link *link, const struct weft_rx_frame *frame);
/* Asks for all that it was not asked for yet. */
void weft__keep_ask(struct weft__link *link);
/* The path is another one: what was to be said on the last will be clear from the lists. */
void weft__keep_begin_anew(struct weft__link *link);
void weft__keep_drop(struct weft__link *link);
/* Sets it to NULL; NULL is as good. */
void weft__kept_free(struct weft__kept **kept);

#endif
