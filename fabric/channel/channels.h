/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What channel/ adds to a worker's context. Each part names the file that owns it.
 */
#ifndef CHANNEL_CHANNELS_H
#define CHANNEL_CHANNELS_H

#include "link/links.h"

#include <weft/channel.h>

#define WEFT__RX_BURST 32
#define WEFT__CALLS 2048

/* endpoint.c */
struct weft__endpoint_set {
	struct weft_list all;
	bool is_due; /* some endpoint has peer events, or messages for a handler that was set late */
};

/* sender_events.c */
struct weft__sender_queues {
	struct weft_list events;                       /* senders with events to deliver */
	struct weft_list blocked[WEFT_PRIORITY_COUNT]; /* senders that wait for the retry timer */
};

/* request.c */
struct weft__request_set {
	struct weft_list senders; /* with requests in flight */
	uint32_t generation;      /* of the last request */
	bool is_sweep_soon;       /* otherwise it is due at the earliest deadline, if there is one */
	struct weft_timer sweep;  /* checks deadlines */
};

/* traced.c */
struct weft__request_traces {
	struct weft__pending_span *pending;
	struct weft_span *serving; /* of the request in the handler, unless that is deferred; or NULL */
	int status;                /* of its answer */
};

/* reply.c, reply_queue.c and backlog.c */
struct weft__reply_batch {
	unsigned int batch_count; /* replies held back in a row */
	bool is_flush_due;        /* at the end of the burst */
	bool is_next_queued;      /* a fast request of the backlog follows the one being served */
	unsigned int link_count;  /* links with replies that wait for room */
	uint64_t end_ticks;       /* of the batch; 0: the burst has had no request yet */
	uint64_t span_ticks;
	uint64_t burst_ticks;             /* when the last burst of requests began */
	struct weft_clock *virtual_clock; /* NULL: ticks are those of weft_clock_ticks */
	size_t queued_bytes;              /* of all replies that wait */
	size_t heap_bytes;                /* allocated for those that found no buffer or operation */
};

/* backlog.c. Requests are queued while count or probation is not 0. */
struct weft__backlog {
	unsigned int count;
	unsigned int probation; /* fast handlers that are still needed */
	uint64_t arrivals;      /* of requests and cancellations while it queues */
	uint64_t slices;
	uint64_t service_ns; /* the average handler time of the channel that was served last */
	uint64_t served_ns;  /* the end of the last turn that served it */
};

/* transfer_share.c */
struct weft__transfer_share {
	uint64_t handler_ns;            /* of the long handlers since the last pause began */
	uint64_t until_ns;              /* the end of the pause; 0: there is none */
	uint64_t before_ns;             /* it is for the transfers that started before */
	uint64_t progress, progress_ns; /* see weft__path_transfer_progress, and when that last changed */
	unsigned int flow_count;        /* of all channels, when the pause began */
	uint64_t idle_max_ns;           /* the pause ends after so long without progress */
};

/* loan.c and waiting.c. struct weft__promises has the number of free loans. */
struct weft__loan_table {
	struct weft_list free;    /* those at the end of the table that were never used are not listed */
	struct weft_list kept;    /* received loans that the application keeps */
	struct weft_list orphans; /* waiting messages of closed lanes */
	unsigned int left_count;  /* of those in the table: of links that have ended */
	struct weft_loan *table;
	char *slots; /* one per loan, for a message copied out of the ring */
	size_t slot_bytes;
	size_t heap_bytes;          /* of the loans outside the table */
	unsigned char *large_slots; /* of WEFT__LARGE_SLOT_BYTES; NULL unless verbs was added later */
};

/* deferred.c */
struct weft__call_table {
	struct weft_list free;
	unsigned int free_count;   /* those in free, and those at the end of the table that were never used */
	unsigned int caller_count; /* callers that have calls */
	struct weft_call *table;
	struct weft_hash_table callers;
};

/* receive.c: the frames being handled. A handler that polls takes over the rest of them, and leaves `at` NULL. */
struct weft__rx_burst {
	const struct weft_rx_frame *at, *end; /* at: the one being handled */
	bool is_serving;                      /* it is a request */
	bool is_in_series;                    /* it has more messages */
	unsigned int rail;
	unsigned int depth; /* of nested bursts, whose links must not be freed */
	struct weft_rx_frame frames[WEFT__RX_BURST];
};

struct weft__channels {
	struct weft__links links;
	struct weft_list placing; /* placing.c: operations that copy large messages in pieces */
	struct weft__endpoint_set endpoints;
	struct weft__sender_queues senders;
	struct weft__request_set requests;
	struct weft__loan_table loans;
	struct weft__call_table calls;
	struct weft__reply_batch replies;
	struct weft__backlog backlog;
	struct weft__rx_burst burst;
	struct weft__request_traces traces;
	struct weft__transfer_share transfer_share;
};

static inline struct weft__channels *weft__channels(const struct weft__context *context)
{
	return (struct weft__channels *)(uintptr_t)context;
}

/* False without memory; weft__channels_fini is still needed. */
bool weft__channels_init(struct weft__context *context);
/* After the links have been freed. */
void weft__channels_fini(struct weft__context *context);

#endif
