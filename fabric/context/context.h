/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fabric's state on one worker, which only that worker's thread touches. link/, channel/ and node/ each extend it with a
 * struct that begins with the one below (weft__links, weft__channels, weft__worker), so every part is at a fixed offset.
 */
#ifndef CONTEXT_CONTEXT_H
#define CONTEXT_CONTEXT_H

#include "context/node_core.h"

#include <weft/errors.h>
#include <weft_internal/metrics.h>

#define WEFT__OPS 4096
#define WEFT__RETRY_FIRST_NS UINT64_C(20000)

/* op.c: pending operations. */
struct weft__op_table {
	struct weft_list finished;   /* their callbacks are due */
	unsigned int lent_count;     /* buffers lent to a driver that an operation waits for */
	unsigned int external_count; /* of kind WEFT__OP_EXTERNAL, until they have ended */
	unsigned int free_count;     /* those in free, and those at the end of the table that were never used */
	struct weft_list free;
	struct weft_op *table;
};

/* The system has refused a context more memory, as a resource limit does. */
struct weft__grow_failure {
	size_t len_bytes;           /* that were needed; 0: the last attempt did not fail */
	uint64_t first_ns, last_ns; /* of the attempts since which no buffer has come back that could help */
	uint64_t puts;              /* of the pool at the last attempt */
	bool unseen;                /* no caller has had the result of the last attempt */
	bool logged;
	/* These two are the runner's while is_growing. */
	const struct weft_segment *segment; /* made, but not adopted yet */
	char why[WEFT_ERROR_BYTES];
};

/* memory.c: the attempts to grow that the node's limit has refused in a row. */
struct weft__over_quota {
	uint64_t retry_ns; /* no attempt before then */
	uint64_t first_ns, last_ns;
	size_t len_bytes;    /* of the buffer; 0: none was refused */
	size_t free_bytes;   /* the least that the pool had meanwhile */
	unsigned int rounds; /* attempts before which all workers had trimmed their pools */
};

/* trim.c: shrinking the pool. */
struct weft__pool_trimmer {
	struct weft_timer idle;
	uint64_t period_ns;
	uint64_t grown_ns, shrunk_ns;   /* the last growth, and the last idle trim since then or 0 */
	struct weft_work_item pressure; /* on the worker */
	struct weft_work_item collect;  /* on the runner */
	_Atomic bool is_pending;        /* the worker has yet to give up its free segments */
};

/* memory.c: growth of the pool. */
struct weft__memory {
	size_t refused_bytes; /* a segment of this size has exceeded the node's limit; SIZE_MAX: none since there was room */
	size_t largest_bytes; /* capacity of the largest segment */
	size_t first_bytes;   /* capacity of the first, which stays */
	size_t next_bytes;    /* size of the next one */
	int numa;             /* the preferred NUMA node; -1: any */
	uint32_t largest_id;  /* of the largest segment */
	bool is_growing;
	/* The runner's answer; it writes these while is_growing. */
	struct weft_work_item grown;
	unsigned int outgrown_count; /* of large pinned segments that messages have outgrown */
	const struct weft_segment *segment;
	size_t least_bytes;
	bool is_over_quota, were_pools_trimmed;
	struct weft__grow_failure failure;
	struct weft__over_quota quota;
	struct weft__pool_trimmer trimmer;
};

/* Retries where nothing signals the end of backpressure. channel/ handles it. */
struct weft__retry {
	struct weft_timer timer;
	uint64_t wait_ns;
};

struct weft__context_metrics {
	char label[WEFT_NAME_MAX + 1]; /* the worker's name, or its index */
	/* Written in place of a record where there is none, so that the data path needs no test. */
	union {
		struct weft__worker_metrics worker;
		struct weft__channel_metrics channel;
		struct weft__link_metrics link;
		struct weft__path_metrics path;
	} unused;
};

struct weft__context {
	struct weft__node_core *node;
	struct weft_worker *worker;
	struct weft_pool *pool;
	unsigned int port_count; /* of ports, how many the worker polls */
	bool has_networks;
	bool is_stripe_worker; /* it has no links or channels, so no callback runs on it */
	bool closing;          /* accepts no more sends and requests */
	struct weft__op_table ops;
	struct weft_port *ports[WEFT__RAILS_MAX]; /* one per rail; NULL for a moment after a rail is added */
	struct weft_node_stats stats;             /* one writer: this worker */
	unsigned int index;                       /* in the node's contexts */
	unsigned int first_address;               /* see weft_attach_opts */
	char name[WEFT_NAME_MAX + 1];             /* "" for the node's own workers */
	struct weft__retry retry;
	struct weft__memory memory;
	struct weft__context_metrics metrics;
};

/* For the data path, in debug builds: aborts unless the calling thread owns the context's worker. */
#ifdef NDEBUG
#define WEFT__ASSERT_OWNER(context) ((void)0)
#else
#define WEFT__ASSERT_OWNER(context) weft_worker_assert_owner((context)->worker, __func__)
#endif

struct weft__context *weft__context_of(struct weft_worker *worker);
/* For cold calls: 0, -WEFT_EFORK, or -WEFT_EINVAL on a thread that does not own the worker. */
int weft__context_check_thread(struct weft__context *context, const char *what);
/* Sets the retry timer, unless it is due sooner. */
void weft__context_retry_soon(struct weft__context *context);
/* The same, at due_ns or earlier. */
void weft__context_retry_by(struct weft__context *context, uint64_t due_ns);
/*
 * Runs the item on the worker's thread: at once if that is the caller or no thread owns the worker yet, else as a work item.
 * Never waits for the worker, so the caller may hold the node's lock. Thread: any.
 */
void weft__context_run(struct weft__context *context, struct weft_work_item *item,
		       void (*run)(struct weft_work_item *item, unsigned int events));
/* Runs the items of weft__context_run that are still queued. Thread: owner. */
void weft__context_drain(struct weft__context *context);
/* Opens a record with the labels node, worker and, unless it is NULL, label. Never NULL; for weft__metrics_close. Thread: any. */
void *weft__context_record(struct weft__context *context, enum weft__metric_group group, size_t size_bytes,
			   const char *label);

#endif
