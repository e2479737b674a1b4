/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What routes and the registry need of the fabric beyond its public calls; not installed.
 */
#ifndef WEFT_INTERNAL_REQUESTS_H
#define WEFT_INTERNAL_REQUESTS_H

#include <weft/request.h>

/* What weft__request_or_queue would do, from worst to best. */
enum weft__readiness {
	WEFT__SENDER_DOWN,
	WEFT__SENDER_REOPENS, /* the request waits for an idle link that has not answered yet */
	WEFT__SENDER_FULL,    /* it returns -WEFT_EAGAIN */
	WEFT__SENDER_QUEUES,  /* the request waits behind others, or for credit */
	WEFT__SENDER_SENDS,   /* at once, or as soon as an idle link has reopened */
};

/* Thread: owner. */
WEFT_API enum weft__readiness weft__sender_readiness(const struct weft_sender *sender);
/*
 * Like weft_request, but keeps a copy of a request that has to wait for its link, for credit or for a buffer, up to the channel's
 * window_bytes. Thread: owner.
 */
WEFT_API int weft__request_or_queue(struct weft_sender *sender, const void *data, size_t len_bytes,
				    uint64_t deadline_ns, weft_reply_fn *on_reply, void *user, struct weft_op **op);
#define WEFT__DRAIN_KEYS 127u
/* Where at its peer a sender's messages go. */
struct weft__remote_end {
	const char *channel; /* NULL: the one with our channel's name */
	unsigned int worker; /* its index plus 1; 0: the peer chooses */
	/* From 1 to WEFT__DRAIN_KEYS: the sender will be closed when the registered name with this key drains. 0: it may not be. */
	uint8_t drain_key;
};
/* Like weft_sender_open, but to a chosen channel or worker. Thread: owner. */
WEFT_API int weft__sender_open_as(struct weft_worker *worker, struct weft_channel *channel,
				  struct weft__remote_end remote, const char *peer, const struct weft_sender_opts *opts,
				  struct weft_sender **out);
/* For a sender to a chosen worker: how many the peer has, or 0 if it is older than 0.5.0 or was never reached. Thread: owner. */
WEFT_API unsigned int weft__sender_peer_workers(const struct weft_sender *sender);
/* Its requests in flight. Thread: owner. */
WEFT_API unsigned int weft__sender_outstanding(const struct weft_sender *sender);
/* Whether closing it would fail a request, drop a message or end the wait for a delivery. Thread: owner. */
WEFT_API bool weft__sender_has_pending(const struct weft_sender *sender);
/* Begins to reopen an idle link. Returns whether the link is open. Thread: owner. */
WEFT_API bool weft__sender_reopen(struct weft_sender *sender);
/* A trusted source says that the peer may have exited. The link ends as soon as the peer's host confirms that. Thread: owner. */
WEFT_API void weft__sender_suspect_peer(struct weft_sender *sender);
/* Whether the peer refuses the link because of its links_max. Thread: owner. */
WEFT_API bool weft__sender_is_peer_full(const struct weft_sender *sender);

/* A channel's receiving side, summed over the workers. */
struct weft__channel_activity {
	uint64_t received_messages;
	unsigned int unanswered; /* requests that are queued, in a slow handler, or deferred */
	unsigned int lanes;      /* that peers have open */
	/* For other threads' workers, these two are as of the last call. */
	unsigned int transfers;   /* lanes with a large request or reply in flight */
	unsigned int unconfirmed; /* lanes that have the drain key */
};
/* The counts of other threads' workers may be slightly old. Thread: any. */
WEFT_API struct weft__channel_activity weft__channel_activity(struct weft_channel *channel, uint8_t drain_key);

/* The name that the worker was attached with, or "". Thread: any. */
WEFT_API const char *weft__worker_attached_name(struct weft_worker *worker);
/* The node's runner, for work items that are too slow for a worker. Thread: any. */
WEFT_API struct weft_worker *weft__node_runner(struct weft_node *node);
/* Whether the node is allocating memory, during which its runner neither connects nor shares segments. Thread: any. */
bool weft__node_is_allocating(const struct weft_node *node);

#endif
