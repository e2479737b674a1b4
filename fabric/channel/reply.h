/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The responder's side of requests.
 */
#ifndef CHANNEL_REPLY_H
#define CHANNEL_REPLY_H

#include "link/link.h"

#include <weft/request.h>

#define WEFT__LINK_FIRSTS 256 /* of the calls, and of the operations for replies: for peers that have none */
/* How long a local requester with more than its share has to release or copy its replies, when memory is short. */
#define WEFT__RELEASE_WAIT_NS UINT64_C(250000000)

/* A request that will be answered later. */
struct weft_call {
	struct weft_list link; /* the context's free list, or its caller's list */
	struct weft__context *context;
	struct weft__link *to;           /* NULL: the requester is gone */
	struct weft__caller *caller;     /* accounts for it even then; NULL: it was gone already */
	struct weft_span *span;          /* of the request, if it has a valid trace context; else NULL */
	struct weft__endpoint *endpoint; /* NULL: the channel has closed */
	uint64_t request_id, deadline_ns, timeout_ns;
	uint64_t started_ns;          /* see weft_call_start; 0: not known */
	struct weft__fair_flow *flow; /* a reference, with WEFT_CHANNEL_FAIR_CALLS and an endpoint; else NULL */
	struct weft_list in_flow;
	uint64_t deferred_ns; /* WEFT_NEVER once it has left its flow */
	uint16_t lane;
	uint8_t class_; /* enum weft_class */
	bool is_unsampled, is_canceled, has_overtaken;
};

/* Where a reply goes, whatever it was made from. */
struct weft__reply_to {
	struct weft__link *link;
	uint64_t request_id;
	uint16_t lane;
	uint8_t class_; /* of the request's channel: a reply is as urgent as its request */
	uint64_t deadline_ns;
};

/* Marks the request as answered and says where the answer goes. */
int weft__reply_to(struct weft_rx *rx, struct weft__reply_to *to);
/* Returns rc; a request whose answer could not be taken gets rc as its answer, unless its handler answers again. */
int weft__answered(struct weft_rx *rx, int rc);
int weft__reply_copy(const struct weft__reply_to *to, bool is_error, const void *data, size_t len_bytes);
/* Sends nothing if the error cannot be encoded: -WEFT_EINVAL, -WEFT_EMSGSIZE. */
int weft__reply_error_info(const struct weft__reply_to *to, const struct weft_error_info *error);
/* Sends a reply from buf, or from data if it is small. False: there is no room yet. */
bool weft__reply_tx(const struct weft__reply_to *to, bool is_error, const void *data, struct weft_buf *buf,
		    size_t len_bytes);

static inline bool weft__reply_is_small(const struct weft__link *link, size_t len_bytes)
{
	return sizeof(uint64_t) + len_bytes <= link->path->port->inline_max;
}

/* ---- reply_queue.c ---- */

/* Whether earlier replies of its class wait. */
bool weft__replies_wait(const struct weft__reply_to *to);
/* Whether so many bytes of replies wait that the worker should run fewer requests. */
bool weft__replies_pile_up(const struct weft__context *context);
/* Whether so many wait that it should run none. */
bool weft__replies_are_full(const struct weft__context *context);
/* Whether buffers take half of memory_max_bytes. */
bool weft__pool_is_half_used(const struct weft__context *context);
/* Whether memory is short, and a local requester must read its earlier replies before it gets this buffer. */
bool weft__reply_awaits_reader(const struct weft__link *link, const struct weft_buf *buf);
/* Sends a reply now or later. Takes the reference to buf; without one, it copies data. -WEFT_ENOMEM. */
int weft__reply_send(const struct weft__reply_to *to, bool is_error, const void *data, struct weft_buf *buf,
		     size_t len_bytes);
/* Queues an error in place of a reply. If even that fails it ends the link, which tells the requester too, and returns false. */
bool weft__reply_fail(const struct weft__reply_to *to, int status);
/* Takes that error back, if it has not left yet. */
void weft__reply_retract(const struct weft__reply_to *to);
/*
 * Whether a peer that has so many may have one more: as many as are still free, so that one alone gets half of them and many
 * get less each. One is kept for each peer that has none from those that have some (served: so many). It is not kept from
 * the application, whose own operations may take all.
 */
bool weft__may_have_more(unsigned int has, unsigned int free_count, unsigned int served);
/* Drops the replies that wait on the link. */
void weft__replies_drop(struct weft__link *link);

/* ---- deferred.c ---- */

/* The link has come up: its peer's earlier calls count against it again. */
void weft__caller_join(struct weft__link *link);
/* The link is no longer up: replies to its calls are dropped. Harmless if it never came up. */
void weft__caller_leave(struct weft__link *link);
/* Marks a deferred request as canceled. False if there is no such call. */
bool weft__call_cancel(struct weft__link *link, uint16_t lane, uint64_t request_id);
/* The flow of any unanswered call from that node, or NULL. It searches all calls. */
struct weft__fair_flow *weft__calls_find_flow(const struct weft__endpoint *endpoint, const char *node);
/* The channel closes; its calls can still be answered. */
void weft__calls_forget_endpoint(const struct weft__endpoint *endpoint);
/* The worker closes. */
void weft__callers_drop(struct weft__context *context);

#endif
