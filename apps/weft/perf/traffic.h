/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The traffic generator. Each process has --workers threads; each of these sends --streams streams to the worker with the same
 * index in every process that the pattern names. A transport says what a message is: a request, a copy, a loan, a publication or
 * a blob.
 *
 * Hosts have different clocks, so latency is always a round trip: from when a message was due until its acknowledgement. A
 * one-way transport follows a sample of its messages with a probe, which the receiver acknowledges in order.
 */
#ifndef PERF_TRAFFIC_H
#define PERF_TRAFFIC_H

#include "perf/perf.h"

#include <weft/cache.h>

#define PERF_PATIENCE_NS (30000 * PERF_MS) /* for a connection or an acknowledgement */

struct perf_stream;

/* A request or probe that waits for its acknowledgement. */
struct perf_ticket {
	struct perf_stream *stream; /* NULL while it is free */
	struct perf_ticket *next;
	uint64_t due_ns; /* 0: not timed */
	unsigned int acks_left;
	unsigned int messages; /* that its acknowledgement confirms */
	bool has_blob;
	struct weft_blob_id blob;
};

struct perf_stream {
	struct perf_worker *worker;
	unsigned int rank; /* of the receiver */
	const char *peer;  /* its address or name, for errors */
	struct weft_sender *sender;
	struct weft_publisher *publisher;
	struct weft_loan *loan;     /* filled, but refused so far */
	struct perf_ticket *unsent; /* refused so far; a list */
	uint64_t position;          /* among the streams of all processes */
	uint64_t sent;              /* in this run */
	unsigned int in_flight;
	unsigned int untimed;                     /* messages since the last probe */
	unsigned int window;                      /* tickets that it may have in flight now */
	uint64_t acks, acked_ns;                  /* in this run: how many tickets have ended, and when the last did */
	double in_time;                           /* messages that have arrived before the end of this run */
	struct perf_counters counters, published; /* the second is a copy for the controlling thread, under its lock */
};

/* One thread's part of the traffic. */
struct perf_worker {
	const struct perf_opts *opts;
	const struct perf_transport *transport;
	struct perf_side *side; /* the process's node and channel */
	unsigned int index;
	struct weft_worker *worker;
	void *state; /* the transport's */
	unsigned char *payload;
	struct perf_stream *streams;
	unsigned int stream_count;
	uint64_t all_streams;   /* of all processes */
	unsigned int receivers; /* of each message */
	unsigned int window;    /* tickets of a stream */
	struct perf_ticket *tickets, *free_tickets;
	uint64_t start_ns, end_ns; /* of this run */
	bool is_stopped;
	int status; /* the first failure */
	char error[256];
	uint64_t sink; /* keeps reads from being optimized away */

	/* Since the last collect. */
	struct weft_histogram *latency_ns;
	uint64_t sent, received, unsent, elapsed_ns;
};

/* All functions run on the worker's thread, and return 0 or a negative code. -WEFT_EAGAIN asks for another call after a turn. */
struct perf_transport {
	/* Sets worker->worker, and makes it ready to receive. */
	int (*open)(struct perf_worker *worker);
	/* Also after open has failed. */
	void (*close)(struct perf_worker *worker);
	/* Opens the streams. peers is that of the connect command. */
	int (*connect)(struct perf_worker *worker, const json_t *peers);
	/* Sends a one-way message. NULL: each message is a request. */
	int (*send)(struct perf_stream *stream);
	/* Sends a request or a probe, which perf_ticket_end ends. */
	int (*request)(struct perf_ticket *ticket);
	unsigned int open_loop_window; /* the default with --rate, where each message is a request */
	bool multicasts;               /* one stream reaches all receivers */
	bool uses_weftd;               /* between hosts */
};

extern const struct perf_transport perf_requests, perf_copies, perf_loans;

/* ---- traffic_run.c: the client ---- */

int perf_traffic_measure(const struct perf_test *test, const struct perf_opts *opts, struct perf_result *result);

/* ---- traffic.c: the workers of one process, controlled from the thread that turns side->worker ---- */

/* Starts the workers. Sets *out also on failure. Keeps side. */
int perf_traffic_open(struct perf_side *side, const struct perf_test *test, struct perf_traffic **out);
/* Stops them, also in the middle of a command. Sets *traffic to NULL. */
void perf_traffic_close(struct perf_traffic **traffic);
/* Begins a connect, run or collect command (protocol.h), and keeps a reference to it. */
int perf_traffic_begin(struct perf_traffic *traffic, json_t *command);
/* -WEFT_EAGAIN until it is done, which wakes side->worker. Gives *reply after a collect. */
int perf_traffic_status(struct perf_traffic *traffic, json_t **reply);

/* Adds the workers and streams to a sample. */
void perf_traffic_sample(struct perf_traffic *traffic, json_t *sample);
/* Gives the name of each worker's node. */
json_t *perf_traffic_nodes(const struct perf_traffic *traffic);

/* ---- traffic_stream.c: pacing and timing ---- */

int perf_streams_open(struct perf_worker *worker);
void perf_streams_close(struct perf_worker *worker);
/* Sends for so long, and waits for the acknowledgements. */
int perf_streams_run(struct perf_worker *worker, uint64_t duration_ns);
/* One acknowledgement. With -WEFT_EAGAIN the request is sent again. */
void perf_ticket_end(struct perf_ticket *ticket, int status);
/* Records the last error as the worker's failure, if rc is one. */
void perf_worker_fail(struct perf_worker *worker, int rc);
void perf_stream_fail(struct perf_stream *stream, int status);
/* One turn of a wait for `what`. Fails at the deadline, and when the worker has failed or is stopped. */
int perf_worker_wait(struct perf_worker *worker, uint64_t deadline_ns, const char *what);
/* The cluster whose topics and cache are used; NULL: the host's own. */
const char *perf_traffic_cluster(const struct perf_opts *opts, char text[32]);

static inline void perf_worker_write(const struct perf_stream *stream, void *to)
{
	if (stream->worker->opts->touch)
		floor_payload_write(to, stream->worker->opts->len_bytes, (unsigned char)stream->sent);
}

static inline void perf_worker_read(struct perf_worker *worker, const void *from, size_t len_bytes)
{
	if (worker->opts->touch)
		worker->sink += floor_payload_read(from, len_bytes);
}

/* ---- traffic_channel.c: parts that the cache's transport shares ---- */

/* The worker of the calling thread, for the channel's handler. */
extern _Thread_local struct perf_worker *perf_this_worker;

/* Attaches the worker, and sets the handler. */
int perf_channel_open(struct perf_worker *worker, weft_rx_fn *handler);
void perf_channel_close(struct perf_worker *worker);
int perf_channel_connect(struct perf_worker *worker, const json_t *peers);

#endif
