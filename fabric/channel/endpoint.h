/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A channel, and its endpoints: the state that it has on each worker.
 */
#ifndef CHANNEL_ENDPOINT_H
#define CHANNEL_ENDPOINT_H

#include "channel/fair_calls.h"
#include "channel/fair_queue.h"
#include "channel/shedder.h"
#include "context/context.h"
#include "link/lane.h"

#include <stdatomic.h>
#include <weft/channel.h>
#include <weft/receive.h>

/* What the application sets of a channel: for all workers, from any thread. */
enum weft__setting { WEFT__SET_HANDLER, WEFT__SET_PLACE, WEFT__SET_ON_PEER };
#define WEFT__SETTINGS (WEFT__SET_ON_PEER + 1)

/* A channel's callbacks. */
struct weft__calls {
	weft_rx_fn *handler;
	void *handler_user;
	weft_place_fn *place;
	void *place_user;
	weft_peer_fn *on_peer;
	void *on_peer_user;
};

struct weft_channel {
	struct weft__node_core *node;
	struct weft_channel_opts opts;
	char name[WEFT_NAME_MAX + 1];
	bool is_internal; /* one of weft's own protocols */
	struct weft_list in_node;
	_Atomic unsigned int refs; /* the opener's, and one for each endpoint */
	struct weft__calls calls;  /* as last set, under the node's lock: for workers that are attached later */
	uint64_t settings;         /* how many there were: each has its number */
	/* By the worker's index. Made under the node's lock, before the worker knows; each is that worker's from then on. */
	struct weft__endpoint *endpoints[WEFT__WORKERS_MAX];
};

/* A channel's state on one worker. */
struct weft__endpoint {
	struct weft_channel *channel;
	struct weft__context *context;
	struct weft__channel_metrics *metrics;
	bool here;                              /* the worker knows it */
	struct weft_work_item arrival, leaving; /* each posted once, by the threads that open and close the channel */
	struct weft__calls calls;
	/* Caches weft__endpoint_is_handler_only for the receive path. Cleared by a new setting or a posted receive. */
	bool handler_only;
	uint64_t settings[WEFT__SETTINGS]; /* number of the last one of each */
	struct weft_list notes;            /* peer events that are due */
	bool posts;                        /* the application posts receives */
	struct weft_list in_context;
	struct weft_list lanes;      /* of peers, opened on it */
	struct weft_list posted;     /* operations, oldest first */
	struct weft_list unexpected; /* messages that nothing took yet, oldest first */
	struct weft_list senders;
	size_t heap_bytes;            /* of unexpected: what senders that are gone have left on the heap */
	unsigned int queued_count;    /* of unexpected: requests of the backlog */
	struct weft__fair_queue fair; /* the same requests, by client */
	unsigned int fifo_count;      /* messages to serve in order of arrival, since some are in no flow */
	unsigned int slice_depth;     /* while it is not 0, weft__backlog_run frees a dropped endpoint */
	uint64_t last_slice;          /* in which they were served */
	struct weft__shedder shedder, call_shedder; /* for those, and for the program's own queue of deferred calls */
	struct weft__fair_calls fair_calls;
	_Atomic unsigned int unanswered, lane_count, transfer_count, unconfirmed_count; /* see weft__channel_activity */
	_Atomic uint8_t drain_key;
	struct weft_work_item count_transfers;
	struct {
		uint32_t send_queue, receive_queue, blocked;
	} sampled; /* node/metrics.c sums the lanes here, over several calls */
	struct {
		struct weft_metric *series; /* NULL unless it is blocked */
		uint64_t incarnation;       /* of the peer that the series names */
		uint64_t sent_messages;     /* at the last sample */
	} blocked_by;
};

/* For a count with one writer. Relaxed: it guards no data. */
static inline void weft__gauge_add(_Atomic unsigned int *gauge, int change)
{
	atomic_store_explicit(gauge, atomic_load_explicit(gauge, memory_order_relaxed) + (unsigned int)change,
			      memory_order_relaxed);
}

/* Whether the next message can go straight to the handler. */
static inline bool weft__endpoint_is_handler_only(const struct weft__endpoint *endpoint)
{
	return endpoint->calls.handler && !endpoint->calls.place && weft_list_empty(&endpoint->posted) &&
	       weft_list_empty(&endpoint->unexpected);
}

struct weft__endpoint *weft__endpoint_named(struct weft__context *context, const char *name);

/* The same by channel; NULL if the worker has not learned of it yet. */
static inline struct weft__endpoint *weft__endpoint_of(const struct weft__context *context,
						       const struct weft_channel *channel)
{
	struct weft__endpoint *endpoint = channel->endpoints[context->index];

	return endpoint && endpoint->here ? endpoint : NULL;
}

/* The application posts receives: lanes that waited get credit. */
void weft__endpoint_receiving(struct weft__endpoint *endpoint);
/* Makes the channel's endpoint on a worker, which does not know of it yet. -WEFT_ENOMEM. Under the node's lock. */
int weft__endpoint_new(struct weft__context *context, struct weft_channel *channel);
/* Attaches a lane that a peer has opened for this channel. */
void weft__endpoint_add_lane(struct weft__endpoint *endpoint, struct weft__rx_lane *lane);
/* The work items for arrival and leaving: the worker learns of the endpoint, or drops it. */
void weft__endpoint_arrive(struct weft_work_item *arrival, unsigned int events);
void weft__endpoint_leave(struct weft_work_item *leaving, unsigned int events);
/* The work item that updates transfer_count and unconfirmed_count. */
void weft__endpoint_count_transfers(struct weft_work_item *item, unsigned int events);
/* Ends what is open on it, with the callbacks of that, and frees it; also one that has not arrived. */
void weft__endpoint_drop(struct weft__endpoint *endpoint);
/* Runs the handlers and peer events that are due, at most max of each per endpoint. Returns how many. */
unsigned int weft__endpoints_run(struct weft__context *context, unsigned int max);
void weft__channel_unref(struct weft_channel *channel);

#endif
