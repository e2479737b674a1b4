/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A sender: one worker's lanes to one peer on one channel.
 */
#ifndef CHANNEL_SENDER_H
#define CHANNEL_SENDER_H

#include "link/link.h"

struct weft__request_slot {
	struct weft_op *op; /* NULL: free */
	uint32_t generation;
	uint32_t next_free;
};
#define WEFT__SENDER_EVENTS (WEFT_SENDER_FAILED + 1)

struct weft_sender {
	/* what the fast path reads */
	struct weft__tx_lane *lane0;
	struct weft_path *path; /* NULL: not ready */
	uint32_t inline_max;    /* of the driver */
	uint32_t straight_max;  /* the same; 0 if the link can fail over */
	uint32_t quick_max;     /* the first, or the longest message if that is less */
	uint8_t class_;
	uint8_t delivery;
	bool quick;                 /* ready, one lane to look at, nothing staged or conflated */
	uint64_t max_message_bytes; /* our channel's, or the peer's if that is less */

	struct weft__context *context;
	struct weft__endpoint *endpoint;
	struct weft__link *link;
	struct weft_sender_opts opts;
	const char *peer; /* lies behind the lanes */
	struct weft__selector selector;
	char stranger[WEFT_NAME_MAX + 1];    /* who answers at the peer's address; "": nobody else */
	uint8_t events[WEFT__SENDER_EVENTS]; /* due, oldest first; each at most once */
	uint8_t event_count;
	bool wants_writable;
	bool resets_clock;       /* the peer has found a request expired that was not, so a clock has jumped */
	bool parked;             /* was ready; its link is idle, and the next send wakes it */
	bool has_remote_channel; /* whose name follows the peer's */
	uint8_t drain_key;       /* see weft__remote_end */
	uint8_t lane_count;
	int status;                      /* 0 ready, -WEFT_EAGAIN not yet, else why it is lost */
	int last_cause;                  /* why it was last lost, or failed to connect; 0: never */
	int causes[WEFT__SENDER_EVENTS]; /* of each event */
	uint64_t woken_sequence;         /* how much it had sent when it was last told that there may be room */
	struct weft_list in_link, in_endpoint, in_events, in_blocked, in_requesters;

	struct weft__request_slot *requests;      /* made at the first request */
	struct weft__unsent *unsent;              /* see unsent.c; NULL: no request is queued */
	struct weft__transfer_time *request_time; /* see link_overload.c; NULL until its path has had a queue */
	uint32_t request_free, requests_out;
	size_t reply_bytes;           /* the length of the last reply */
	struct weft__tx_lane lanes[]; /* lane_count */
};

/* Joins the link to the peer and takes lanes on it. */
int weft__sender_join_link(struct weft_sender *sender);
/* Frees what only requests need. None may be outstanding. */
void weft__sender_free_requests(struct weft_sender *sender);
void weft__sender_close_lanes(struct weft_sender *sender, int cause);

/* ---- sender_events.c ---- */

void weft__sender_event(struct weft_sender *sender, enum weft_sender_event event, int cause);
void weft__sender_ready(struct weft_sender *sender);
/* The peer's channel takes messages of so many bytes. */
void weft__sender_limit(struct weft_sender *sender, uint64_t max_message_bytes);
/* Nothing is sent until the link is awake again. */
void weft__sender_park(struct weft_sender *sender);
void weft__sender_unpark(struct weft_sender *sender);
void weft__sender_lost(struct weft_sender *sender, int cause);
/* From a link that was never up to one that is; the sender may be lost when that has no lane left. */
void weft__sender_move(struct weft_sender *sender, struct weft__link *to);
/* Records backpressure. by_driver: it waits for a slot or memory, not for credit. Returns -WEFT_EAGAIN. */
int weft__sender_again(struct weft_sender *sender, bool by_driver);
/* Raises WEFT_SENDER_WRITABLE for such a sender, unless its path is still full. */
void weft__sender_wake(struct weft_sender *sender);
/* Whether the fields that the fast path reads equal their recomputed values. For assertions. */
bool weft__sender_cache_is_valid(const struct weft_sender *sender);
/* The context's retry timer: wakes the senders that the driver refused. */
void weft__senders_retry(struct weft_timer *timer, void *user);
/* The worker is closing: its senders leave the fast path and stop waiting for peers. */
void weft__senders_stop(struct weft__context *context);
unsigned int weft__senders_run_events(struct weft__context *context, unsigned int max);

#endif
