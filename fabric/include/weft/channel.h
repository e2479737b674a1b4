/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Channels. A channel is a named class of traffic, with the same name at both ends and its own ordering, reliability
 * and priority. Its lanes are ordered streams. A lane whose receiver is slow or full does not block other lanes,
 * while the messages that it keeps of one peer take less than a quarter of memory_max_bytes.
 */
#ifndef WEFT_CHANNEL_H
#define WEFT_CHANNEL_H

#include <weft/node.h>

WEFT_BEGIN_DECLS

struct weft_channel;
struct weft_rx;

enum weft_delivery {
	/* delivered once and in order within its lane, or else the sender learns that the peer is gone */
	WEFT_RELIABLE,
	WEFT_BEST_EFFORT, /* dropped (and counted) instead of back-pressure */
	/* A newer message replaces the one that is waiting for space in its lane. The newest is sent when there is
	 * space */
	WEFT_LATEST,
};

/*
 * Urgent and high-priority messages overtake others on the wire, and so do the replies to such requests. Messages that
 * wait for space, or are copied in pieces (weft_sendv), are served by priority. Within one priority, lanes alternate
 * every 16 KiB, so that one bulk stream cannot starve another. weft_send copies a large message all at once, so use
 * loans or weft_sendv for bulk data.
 */
enum weft_priority {
	WEFT_PRIORITY_URGENT,
	WEFT_PRIORITY_HIGH,
	WEFT_PRIORITY_NORMAL,
	WEFT_PRIORITY_BULK,
	WEFT_PRIORITY_COUNT,
};

#define WEFT_CHANNEL_LANES_MAX 8

enum weft_channel_flag {
	/* Runs every request that has not expired, even under overload (weft/request.h) */
	WEFT_CHANNEL_NO_SHEDDING = 1 << 0,
	/* Lets window_bytes grow on a fast network, as its default does */
	WEFT_CHANNEL_AUTO_WINDOW = 1 << 1,
	/* Accounts deferred requests by client, for weft_call_next (weft/request.h) */
	WEFT_CHANNEL_FAIR_CALLS = 1 << 2,
};

struct weft_channel_opts {
	size_t size;
	enum weft_delivery delivery;
	enum weft_priority priority;
	/* 1 to 8; a message goes to lane (partition key modulo lanes). Default 1: all in order */
	unsigned int lanes;
	/* Up to 1 GiB; default 1 MiB. A message that exceeds this limit, or that of the peer's channel, fails with
	 * -WEFT_EMSGSIZE. A message occupies one buffer of the sender, so it fails with -WEFT_ENOMEM unless the
	 * memory_max_bytes of the sender's node allows for it */
	size_t max_message_bytes;
	/* How many unconsumed messages a lane may have at the receiver: up to 2^20, default 1024. The limit can be
	 * lower if the receiver has no handler, because all messages of a peer that wait for a posted receive draw
	 * on a share of the worker's 2048 loans. */
	unsigned int window_messages;
	/* The same in bytes; default 4 MiB, up to 64 GiB. A single message may exceed it when the lane is empty.
	 * Over a network, a window that has its default value grows while the lane consumes much of it in each round
	 * trip: to 1536 messages with a handler, and by up to 1/16 of memory_max_bytes. Any other value is fixed. */
	size_t window_bytes;
	unsigned int request_window; /* requests in flight on one sender; default 1024, a power of two */
	void *user;
	/* The application's own protocol repairs or reports losses, so the log and weft_flush leave out this channel's. On a link
	 * that other channels use too, its unacknowledged bytes may still count. Default false */
	bool tolerates_loss;
	uint64_t flags; /* weft_channel_flag bits; default none */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_channel_opts_init(struct weft_channel_opts *opts, size_t size);

/*
 * Opens the channel `name` (at most 64 bytes) of this node. A name can be open only once. opts may be NULL. Copies its
 * arguments. The caller owns the result. Peers that send to the channel get no credit, and wait, until it has somewhere
 * to deliver messages. Errors: -WEFT_EEXIST, -WEFT_EINVAL, -WEFT_ENOMEM, -WEFT_ENOSPC (channels_max of the node).
 * Thread: any.
 */
WEFT_API int weft_channel_open(struct weft_node *node, const char *name, const struct weft_channel_opts *opts,
			       struct weft_channel **out);
/* Closes the channel with its senders (as weft_sender_close does) and posted receives (which end with
 * -WEFT_ECLOSED). Replies that were accepted are still sent. Sets *channel to NULL. Thread: any, not inside one of
 * its own callbacks. */
WEFT_API void weft_channel_close(struct weft_channel **channel);

/* Receives a message during the callback; see receive.h. Runs on the worker where the message arrived. */
typedef void weft_rx_fn(struct weft_rx *rx, void *user);
/* Sets the handler for messages that match no posted receive. NULL removes it. Keeps user. Thread: any. */
WEFT_API void weft_channel_handle(struct weft_channel *channel, weft_rx_fn *handler, void *user);

/* Return the channel's name and user pointer. The result is borrowed until close. Thread: any. */
WEFT_API const char *weft_channel_name(const struct weft_channel *channel);
WEFT_API void *weft_channel_user(const struct weft_channel *channel);

WEFT_END_DECLS

#endif
