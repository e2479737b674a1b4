/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of a job, and what its files share.
 */
#ifndef WEFT_JOB_PRIVATE_H
#define WEFT_JOB_PRIVATE_H

#include "job/launcher.h"
#include "job/tree.h"

#include <pthread.h>
#include <weft/job.h>
#include <weft_internal/progress.h>

/* Messages travel in chunks of this size, which are pipelined. A node that stripes needs larger ones between hosts. */
#define JOB_CHUNK_BYTES ((size_t)64 << 10)
#define JOB_STRIPED_CHUNK_BYTES ((size_t)1 << 20)
#define JOB_PREFIX_BYTES sizeof "job-0123456789abcdef-"

/* Collectives have their own channel, so that messages which nobody has received yet cannot hold them up. */
enum job_channel { JOB_CONTROL, JOB_COLLECTIVES, JOB_MESSAGES, JOB_REQUESTS, JOB_CHANNEL_COUNT };

enum job_feature { JOB_FEATURE_RING = 1 << 0 };

enum job_state { JOB_RUNNING, JOB_CLOSING, JOB_FAILED, JOB_CLOSED };
enum job_failure { JOB_RANK_DIED, JOB_RANK_UNREACHABLE, JOB_CALLS_DIFFER, JOB_RANK_GAVE_UP, JOB_FAILURE_COUNT };

struct job_peer {
	struct weft_job *job;
	struct weft_sender *senders[JOB_CHANNEL_COUNT]; /* opened on first use */
	char *addresses;                                /* NULL on this host */
	unsigned int host, position;
	enum job_state notified; /* the last state of ours that it was sent */
	bool closing;            /* it is in weft_job_close, and all its messages have arrived */
};

struct job_host {
	uint64_t id;
	char name[65];
};

struct weft_job {
	struct weft_worker *worker;
	struct weft_channel *channels[JOB_CHANNEL_COUNT];
	struct job_peer *peers; /* by rank */
	unsigned int *order;    /* the rank at each position */
	unsigned int rank, size;
	enum job_state state;
	uint64_t final_flush_ns; /* for the final barrier's messages to arrive; 0: the user has set the linger time */
	uint64_t deadline_ns;    /* of the current call */
	uint64_t timeout_ns;     /* for each call */
	size_t network_bytes;    /* what the current call has sent to other hosts */
	uint64_t check_ns;       /* when a waiting call next looks at whether it waits in vain */
	struct job_tree tree;
	struct weft__progress progress;
	struct job_requests *requests; /* NULL unless the job is threaded */
	uint8_t features;              /* the job_feature bits that all ranks have */
	bool has_progress_thread, skips_final_barrier;
	bool stripes; /* its node has several workers for large messages */

	enum job_failure failure;
	unsigned int failed_rank, noticed_by;
	bool failure_announced;
	struct weft_timer notify_timer;
	struct weft_work_item abort;

	struct job_host *hosts;
	unsigned int *host_begin; /* the first position of each host, and then size */
	unsigned int host_count;
	bool sorted_by_host; /* each rank is its own position */

	struct weft_node *node;
	struct job_launcher launcher;
	char prefix[JOB_PREFIX_BYTES]; /* a node's name is this and its rank */
	void *scratch;                 /* two chunks, for reductions */
	char *segments;                /* the ring's buffers; NULL until its first use */
};

/* ---- bootstrap.c ---- */

/* Learns the ranks' hosts, opens the node and its channels, and learns their addresses. */
int weft__job_bootstrap(struct weft_job *job, const struct weft_job_opts *opts);

/* ---- peers.c ---- */

int weft__job_channels_open(struct weft_job *job);
/* Opens the sender, and from then on watches the peer. May return -WEFT_EAGAIN. */
int weft__job_connect(struct job_peer *peer, enum job_channel channel);
/* The first failure counts. */
void weft__job_fail(struct weft_job *job, enum job_failure failure, unsigned int rank);
/* Sends the job's state to the connected ranks that don't have it yet. */
void weft__job_notify(struct weft_job *job);
weft_timer_fn weft__job_on_notify_timer;
/* Gives the other ranks a moment to get the failure, since the caller may exit. Then sets the error, and returns its code. */
int weft__job_failure_error(struct weft_job *job);

/* ---- transfer.c ---- */

/* A message to send, a message to receive, or both. */
struct job_transfer {
	enum job_channel channel;
	uint32_t tag;
	uint64_t signature; /* of a collective's arguments, on which both sides must agree */
	bool sending, receiving;
	unsigned int to, from;
	const void *data;
	size_t len_bytes;
	void *buffer;
	size_t size_bytes;
	size_t message_bytes; /* out: the length of what was received; `from` becomes its sender */
	int (*step)(struct job_transfer *transfer); /* if not NULL, it sends and receives instead of data and buffer */

	struct weft_job *job;
	struct weft_op *op; /* the posted receive */
	size_t sent_bytes, received_bytes;
};

/* Sends one chunk, and connects first if need be. -WEFT_EAGAIN also for a lost peer, whose sender's next event says more. */
int weft__job_send_chunk(struct job_peer *peer, enum job_channel channel, uint64_t tag, uint64_t immediate,
			 const void *data, size_t len_bytes);
/* Whether the rank is in weft_job_close; for WEFT_JOB_ANY_RANK, whether all others are. */
bool weft__job_is_closing(struct weft_job *job, unsigned int rank);
/* Sets the error for waiting for such a rank, and returns -WEFT_ECLOSED. */
int weft__job_closing_error(const struct weft_job *job, unsigned int rank);
/* Waits until it is complete. -WEFT_ECLOSED if the other rank is in weft_job_close and so never will take part. */
int weft__job_transfer(struct weft_job *job, struct job_transfer *transfer);

/* ---- requests.c ---- */

int weft__job_requests_open(struct weft_job *job);
/* Ends the pending requests. */
void weft__job_requests_close(struct weft_job *job);
bool weft__job_has_requests(const struct weft_job *job);

/* ---- collectives.c, reduce.c, ring.c ---- */

enum job_collective {
	JOB_BARRIER = 1,
	JOB_FINAL_BARRIER,
	JOB_BROADCAST,
	JOB_ALLGATHER,
	JOB_ALLREDUCE,
	JOB_REDUCE,
	JOB_REDUCE_SCATTER,
	JOB_GATHER,
	JOB_SCATTER,
	JOB_ALLTOALL,
};

/* A hash of a collective's arguments; `argument` has up to 20 bits. */
uint64_t weft__job_signature(enum job_collective kind, uint64_t argument, size_t len_bytes);
/* As weft__job_enter, after checking that there are buffers for count elements. */
int weft__job_enter_with(struct weft_job *job, const void *data, const void *result, size_t count,
			 size_t element_bytes);
/* The barrier of weft_job_open, in which the ranks agree on job->features. */
int weft__job_first_barrier(struct weft_job *job);
/* The barrier of weft_job_close, which matches no other. */
int weft__job_final_barrier(struct weft_job *job);

/* result[i] = left[i] OP right[i]; result may be either. */
typedef void job_reduce_fn(void *result, const void *left, const void *right, size_t count);
/* NULL, with the error set, if the type has no such operation. */
job_reduce_fn *weft__job_reducer(enum weft_job_type type, enum weft_job_op op, size_t *element_bytes);

struct job_reduction {
	const char *data;
	char *result;
	size_t count, element_bytes; /* of data */
	job_reduce_fn *reduce;
	bool scatters; /* result is only the rank's block */
};

/* An allreduce or a reduce-scatter of at least two ranks, with at least one element for each. */
int weft__job_ring(struct weft_job *job, uint64_t signature, const struct job_reduction *reduction);

/* ---- progress.c ---- */

int weft__job_progress_start(struct weft_job *job);
void weft__job_progress_stop(struct weft_job *job);
/* Around each call that waits. If enter succeeds, the caller has the worker until leave, which returns rc. */
int weft__job_enter(struct weft_job *job);
int weft__job_leave(struct weft_job *job, int rc);

/* -WEFT_EINVAL unless the job has this rank. */
static inline int weft__job_check_rank(const struct weft_job *job, unsigned int rank)
{
	if (rank < job->size)
		return 0;
	weft_set_error(WEFT_EINVAL, "there is no rank %u in a job of %u", rank, job->size);
	return -WEFT_EINVAL;
}

#endif
