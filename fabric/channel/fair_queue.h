/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Start-time fair queueing (Goyal et al. 1996) of one channel's requests on one worker. Each client is a flow, and the flow that
 * has used the least handler time goes next. A request's cost is known only after it has run, so it is charged then.
 */
#ifndef CHANNEL_FAIR_QUEUE_H
#define CHANNEL_FAIR_QUEUE_H

#include <stdint.h>
#include <weft/list.h>

struct weft__fair_flow {
	struct weft_list items; /* oldest first */
	unsigned int count;
	unsigned int refs; /* of its lanes, of the heap, and of running handlers */
	bool is_in_heap;
	uint64_t busy_until_ns;    /* on the worker's clock; see backlog.c */
	uint64_t service_ns;       /* moving average of a request's cost; 0: none has run */
	uint64_t finish_ns;        /* the virtual time at which its last request ended */
	uint64_t start_ns, ticket; /* its key in the heap; the ticket breaks ties */
	struct weft__fair_flow *left, *right;
	struct weft__fair_flow *calls; /* a reference to the same client's flow of deferred calls, or NULL */
};

/* All zeros is an empty queue. */
struct weft__fair_queue {
	struct weft__fair_flow *heap; /* may hold flows that are empty or have an old key, until they reach the top */
	unsigned int flow_count;      /* that have items */
	uint64_t virtual_ns, max_finish_ns;
	uint64_t tickets;
};

/* Returns a flow with one reference, or NULL without memory. */
struct weft__fair_flow *weft__fair_flow_new(void);
/* Drops a reference. Accepts NULL. */
void weft__fair_flow_put(struct weft__fair_flow *flow);

void weft__fair_push(struct weft__fair_queue *queue, struct weft__fair_flow *flow, struct weft_list *item);
void weft__fair_remove(struct weft__fair_queue *queue, struct weft__fair_flow *flow, struct weft_list *item);
/* Returns the next item without removing it, or NULL. Skips the flows whose first item fails may_run, which may be NULL. */
struct weft_list *weft__fair_peek(struct weft__fair_queue *queue, bool (*may_run)(struct weft_list *item));
void weft__fair_charge(struct weft__fair_queue *queue, struct weft__fair_flow *flow, uint64_t cost_ns);
/* Releases the flows of a queue that has no items. */
void weft__fair_release(struct weft__fair_queue *queue);

#endif
