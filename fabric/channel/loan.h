/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loans: buffers that the application holds.
 */
#ifndef CHANNEL_LOAN_H
#define CHANNEL_LOAN_H

#include "link/link.h"

#include <weft/receive.h>

/* A buffer being filled or sent, or a received message that is kept or waits for a taker. */
struct weft_loan {
	struct weft_list link;    /* the context's free list; or its endpoint's unexpected list */
	struct weft_list in_lane; /* its lane's unexpected list; or its context's list of orphans or kept ones */
	struct weft__context *context;
	void *data;
	size_t len_bytes;
	uint32_t holds;
	uint32_t loan_id;           /* with from */
	struct weft_buf *buf;       /* to fill, a copy, or external; NULL: with from, or in its own place */
	struct weft__link *from;    /* whose memory it is; NULL: ours */
	struct weft__rx_lane *lane; /* whose window it uses; NULL: none */
	bool is_on_heap;            /* with its bytes behind it, and not in the table */
	/* while it waits for a taker */
	bool waits;
	struct weft__link *waits_of; /* whose share of the waiting ones it is; NULL: that link has ended */
	struct weft__endpoint *waits_at;
	/* and from then on */
	uint32_t sequence;
	bool has_header, is_request;
	bool ack_now; /* its sender wants to hear at once that it was consumed */
	uint64_t tag, immediate, request_id;
	uint64_t deadline_ns;             /* of a request; 0: it is canceled */
	uint64_t timeout_ns;              /* that it was sent with */
	struct weft__endpoint *queued_at; /* NULL unless it came through the backlog */
	struct weft__fair_flow *flow;     /* with queued_at, while it waits */
	struct weft_list in_flow;
	struct weft_trace_context trace;    /* the requester's, with queued_at */
	struct weft__identity_copy *sender; /* with queued_at, once the lane has closed; else NULL */
	uint64_t peer_incarnation;
	char peer[WEFT_NAME_MAX + 1]; /* who may be gone by then */
};

/* Gives each loan a slot for a small message, once the ports are open. may_join: a network may come later. -WEFT_ENOMEM. */
int weft__loan_slots_init(struct weft__context *context, bool may_join);
/* Adds slots for the longer inline messages of verbs, before a running worker gets such a port. Thread: runner. */
int weft__loan_slots_add_large(struct weft__context *context);
struct weft_loan *weft__loan_alloc(struct weft__context *context);
/* Releases its buffer, borrowed memory and window, and frees it, however many hold it. */
void weft__loan_free(struct weft_loan *loan);
/* A received message as a loan: borrowed if the frame lent it and its sender can do without, else copied. lane: whose window
 * it uses; NULL: none, it is a reply. -WEFT_EAGAIN: all loans are in use. */
int weft__loan_of_frame(struct weft__link *link, struct weft__rx_lane *lane, struct weft_rx *rx,
			const struct weft_rx_frame *frame, struct weft_loan **out);
/* Copies a waiting message that has no lane. The copy is in no list. NULL: no memory. */
struct weft_loan *weft__loan_copy_to_heap(const struct weft_loan *loan);
/* The worker closes: frees the loans outside the table that the application still keeps. */
void weft__heap_loans_free(struct weft__context *context);
/* The lane has gone: kept loans use nobody's window any more. */
void weft__loans_forget_lane(struct weft__context *context, const struct weft__rx_lane *lane);

/* ---- loan_external.c ---- */

/* A reference to a buffer by which the path can lend the loan's bytes. NULL: they have to be copied. */
struct weft_buf *weft__loan_lendable(struct weft_loan *loan, const struct weft_path *path);
/* Ends that reference. If it is the last, the operation is free at once, so that a caller who retries cannot use them all up. */
void weft__loan_unlend(struct weft_buf *buf);
/*
 * While external buffers exist, makes loans that came over an ended network link hold their receive buffers themselves. Its path can
 * then be disconnected, which releases what it was sending, and frees no bytes that another path still sends.
 */
void weft__loans_leave_ended_links(struct weft__context *context);
/* Runs the completions of all application memory, once the worker's ports are closed. */
void weft__loans_complete(struct weft__context *context);

#endif
