/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The responder's side of requests.
 */
#ifndef CHANNEL_REPLY_H
#define CHANNEL_REPLY_H

#include "link/link.h"

#include <weft/request.h>

#define WEFT__LINK_FIRSTS 256 /* of the calls, and of the operations for replies: for peers that have none */

/* A request that will be answered later. */
struct weft_call {
	struct weft_list link; /* the context's free list, or its caller's list */
	struct weft__context *context;
	struct weft__link *to;       /* NULL: the requester is gone */
	struct weft__caller *caller; /* accounts for it even then */
	struct weft_span *span;      /* of the request, if it has a valid trace context; else NULL */
	uint64_t request_id, deadline_ns;
	uint16_t lane;
	uint8_t class_; /* enum weft_class */
	bool is_unsampled, is_canceled;
};

/* Where a reply goes, whatever it was made from. */
struct weft__reply_to {
	struct weft__link *link;
	uint64_t request_id;
	uint16_t lane;
	uint8_t class_; /* of the request's channel: a reply is as urgent as its request */
};

/* Marks the request as answered and says where the answer goes. */
int weft__reply_to(struct weft_rx *rx, struct weft__reply_to *to);
/* Returns rc; a request whose answer could not be taken may be answered again. */
int weft__answered(struct weft_rx *rx, int rc);
int weft__reply_copy(const struct weft__reply_to *to, bool is_error, const void *data, size_t len_bytes);
/* Sends nothing if the error cannot be encoded: -WEFT_EINVAL, -WEFT_EMSGSIZE. */
int weft__reply_error_info(const struct weft__reply_to *to, const struct weft_error_info *error);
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
/* The worker closes. */
void weft__callers_drop(struct weft__context *context);

#endif
