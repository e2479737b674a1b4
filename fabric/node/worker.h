/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A worker of a node: opening and closing its context, and its turn.
 */
#ifndef NODE_WORKER_H
#define NODE_WORKER_H

#include "channel/channels.h"
#include "node/cadence.h"

#include <weft_internal/nest.h>

struct weft__worker {
	struct weft__channels channels;
	struct weft_poller poller;
	struct weft__cadence cadence;
	uint64_t cadence_ticks,
		cadence_step_ticks; /* its last update, and WEFT__CADENCE_NS; the step is UINT64_MAX in a simulation */
	uint64_t packet_count;      /* of all networks, at the end of the last turn */
	uint64_t timers_until_ns;   /* until then, due timers go before queued requests */
	uint64_t served_turn;       /* the last that served queued requests */
	bool has_skipped_clock;     /* in the last turn */
	bool is_awaiting_connects;  /* the current turn is nested in one that waits */
	unsigned int calm_turns;    /* since something came in, up to a limit */
	_Atomic bool owned;         /* its own thread has taken the worker */
	uint64_t room_asked_ns;     /* the runner's: when it last asked the worker to close an idle link */
	struct weft_work_item adopt_port;
	struct weft__nest nest;           /* see `within` in weft_attach_opts */
	_Atomic unsigned int inner_count; /* workers that run within this one */
	struct weft_sampler sampler;
	struct weft__worker_metrics *metrics;
	unsigned int problem_rounds; /* of the sampler, for which it still looks after problems that it has raised */
	bool are_ports_closed;
};

static inline struct weft__worker *weft__worker_of(struct weft__context *context)
{
	return WEFT_CONTAINER_OF(context, struct weft__worker, channels.links.context);
}

/* attach is NULL for the node's own workers. */
int weft__context_open(struct weft_node *node, const char *name, int numa, const struct weft_worker_opts *worker_opts,
		       const struct weft_attach_opts *attach, struct weft__context **out);
/* Thread: init, or runner. */
int weft__context_open_port(struct weft__context *context, unsigned int rail);
/* Ends everything that is open on it, and runs the callbacks. Thread: owner. */
void weft__context_end(struct weft__context *context);
/* The first step of closing, after which nothing reads a loan. Runs no completion. Threads: as for weft__context_close. */
void weft__context_close_ports(struct weft__context *context);
/* Both sides' threads must be quiet, or be the caller. Ends it first, if that has not been done. */
void weft__context_close(struct weft__context **context);

/* ---- poll.c ---- */

/* The poller that does the fabric's share of each turn. */
struct weft_poller weft__context_poller(struct weft__context *context);

/* ---- flush.c ---- */

/* From now on sends fail and requests are dropped, so that callbacks cannot keep a close waiting. Thread: owner. */
void weft__context_stop_accepting(struct weft__context *context);
/* Does that for each context that is not NULL, and turns them until nothing is pending or the node's linger time is over. The
 * runner must be running. Thread: their owner. */
void weft__contexts_linger(struct weft_node *node, struct weft__context *const *contexts, unsigned int count);

#endif
