/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fair queueing of the deferred calls that wait in a program's own queue (WEFT_CHANNEL_FAIR_CALLS).
 */
#ifndef CHANNEL_FAIR_CALLS_H
#define CHANNEL_FAIR_CALLS_H

#include "channel/fair_queue.h"

struct weft_call;

/* All zeros is the initial state. */
struct weft__fair_calls {
	struct weft__fair_queue queue;
	struct weft_call *running; /* started while other clients waited, and not charged yet */
	uint64_t running_since_ns;
};

/* Queues a new call. client is the flow of its lane, or NULL. Without that or without memory, the call keeps its place. */
void weft__fair_calls_add(struct weft_call *call, struct weft__fair_flow *client);
/* The program begins to work on a call that has a flow. */
void weft__fair_calls_start(struct weft_call *call);
/* A call that has a flow is answered, or its channel closes. */
void weft__fair_calls_end(struct weft_call *call);

#endif
