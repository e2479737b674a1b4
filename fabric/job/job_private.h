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
#define JOB_REQUEST_KIND_SHIFT 56
#define JOB_PREFIX_BYTES sizeof "job-0123456789abcdef-"

/* Collectives have their own channel, so that messages which nobody has received yet cannot hold them up. */
enum job_channel { JOB_CONTROL, JOB_COLLECTIVES, JOB_MESSAGES, JOB_REQUESTS, JOB_GROUPS, JOB_CHANNEL_COUNT };

enum job_feature { JOB_FEATURE_RING = 1 << 0, JOB_FEATURE_GROUPS = 1 << 1 };

enum job_state { JOB_RUNNING, JOB_CLOSING, JOB_FAILED, JOB_CLOSED };
enum job_failure { JOB_RANK_DIED, JOB_RANK_UNREACHABLE, JOB_CALLS_DIFFER, JOB_RANK_GAVE_UP, JOB_FAILURE_COUNT };

/* A group's flow control for one type of message. */
struct job_window {
	size_t in_flight_bytes; /* sent to the peer, which has not returned their credit */
	size_t consumed_bytes;  /* received from it since the last credit */
};

/* A group's posted receive. */
struct job_posted {
	struct job_transfer *transfer; /* NULL if there is none */
	void *buffer;
	size_t size_bytes;
	weft_recv_fn *done;
};

struct job_peer {
	struct weft_job *job;
	struct weft_sender *senders[JOB_CHANNEL_COUNT]; /* opened on first use */
	char *addresses;                                /* NULL on this host; the root owns them */
	unsigned int host, position, root_rank;
	enum job_state notified; /* the last state of ours that it was sent */
	bool closing;            /* it is in weft_job_close, and all its messages have arrived */
	bool has_left;           /* it has finished closing, and all its messages have been handled */
	bool is_connected;       /* in a group, which has no senders of its own */
	struct job_window windows[2];
};

struct job_host {
	uint64_t id;
	char name[65];
};

struct weft_job {
	struct weft_job *root; /* the job that has the node: itself, unless it is a group */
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
	struct job_requests *requests; /* NULL unless the job is threaded */
	uint8_t features;              /* the job_feature bits that all ranks have */
	bool skips_final_barrier;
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

	struct job_launcher launcher;
	void *scratch; /* two chunks, for reductions */

	/* Only in a group */
	uint32_t id;
	unsigned int *rank_of_root; /* by rank in the root; WEFT_JOB_ANY_RANK for those outside the group */
	struct job_posted posted;
	struct weft_list in_root;

	/* Only in a root */
	struct weft_node *node;
	char prefix[JOB_PREFIX_BYTES]; /* a node's name is this and its rank */
	struct job_groups *groups;
	_Atomic unsigned int references; /* the open ones among itself and its groups */
	bool has_finished;               /* its weft_job_close has succeeded */
	char *spare_segments;            /* the buffers of the last ring, for the next */
	size_t request_count;            /* pending, also in its groups */
	struct weft__progress progress;
	bool has_progress_thread, is_threaded;
	struct weft_list followers;
	_Atomic unsigned int entering; /* threads that ask for the lock */
	_Atomic bool is_turning;       /* the leader may be asleep in the worker */
	struct weft_work_item interrupt;
};

static inline bool weft__job_is_group(const struct weft_job *job)
{
	return job->root != job;
}

/* ---- job.c ---- */

/* Returns a root without ranks, or NULL with the error set. */
struct weft_job *weft__job_new(void);
void weft__job_free(struct weft_job *job);

/* ---- bootstrap.c ---- */

/* Allocate the tables for job->size ranks, enter each rank's host in the order of ranks, and then build the tree. */
int weft__job_allocate_ranks(struct weft_job *job);
void weft__job_place_rank(struct weft_job *job, unsigned int rank, const struct job_host *host);
void weft__job_sort_by_host(struct weft_job *job);
/* Learns the ranks' hosts, opens the node and its channels, and learns their addresses. */
int weft__job_bootstrap(struct weft_job *job, const struct weft_job_opts *opts);

/* ---- peers.c ---- */

int weft__job_channels_open(struct weft_job *job);
/* Opens a sender to a rank of the root. */
int weft__job_open_sender(struct weft_job *root, struct weft_channel *channel, unsigned int rank,
			  const struct weft_sender_opts *opts, struct weft_sender **out);
/* Opens the sender, and from then on watches the peer. May return -WEFT_EAGAIN. */
int weft__job_connect(struct job_peer *peer, enum job_channel channel);
/* The first failure counts. */
void weft__job_fail(struct weft_job *job, enum job_failure failure, unsigned int rank);
/* Checks a failure that another rank reports. ranks is the rank that noticed it << 32 | the rank that failed. */
void weft__job_take_failure(struct weft_job *job, uint64_t failure, uint64_t ranks);
/* Sends the job's state to the connected ranks that don't have it yet. */
void weft__job_notify(struct weft_job *job);
weft_timer_fn weft__job_on_notify_timer;
/* Waits until the senders have accepted those messages. */
void weft__job_wait_notified(struct weft_job *root, uint64_t deadline_ns);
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
	struct weft_op *op; /* the posted receive, except in a group */
	size_t sent_bytes, received_bytes;
};

static inline bool weft__job_is_posted(const struct job_transfer *transfer)
{
	return transfer->op || transfer->job->posted.transfer;
}

/* Posts a receive for the transfer's channel, source and tag. done gets the transfer as its user pointer. */
int weft__job_post_receive(struct job_transfer *transfer, void *buffer, size_t size_bytes, weft_recv_fn *done);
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
/* Tells a rank of the root that no more messages of requests follow. False if it has to be tried again. */
bool weft__job_requests_send_end(struct job_peer *peer);
/* Handles a message of a request. The lower half of rx->tag is the request's tag. */
void weft__job_on_request(struct weft_job *job, uint64_t kind, unsigned int rank, const struct weft_rx *rx);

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
	JOB_GROUP_BARRIER,
};

/* A hash of a collective's arguments; `argument` has up to 20 bits. */
uint64_t weft__job_signature(enum job_collective kind, uint64_t argument, size_t len_bytes);
/* As weft__job_enter, after checking that there are buffers for count elements. */
int weft__job_enter_with(struct weft_job *job, const void *data, const void *result, size_t count,
			 size_t element_bytes);
/* The barrier of weft_job_open, in which the ranks agree on job->features. */
int weft__job_first_barrier(struct weft_job *job);
/* The barrier of weft_job_open_group, which also compares a hash of the list of ranks. */
int weft__job_group_barrier(struct weft_job *group, uint64_t hash);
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
/* As weft__job_enter, but it checks nothing. */
void weft__job_acquire(struct weft_job *job);
/* Advances a wait, and returns whether it is over. Any thread that has the worker may call it. */
typedef bool job_ready_fn(void *argument);
/* Turns the worker once. If another thread wants the worker, it instead sleeps until is_ready, the deadline or that thread's leave. */
void weft__job_turn(struct weft_job *job, uint64_t deadline_ns, job_ready_fn *is_ready, void *argument);
/* As weft_flush, but it shares the worker with the threads of groups. It also ends when the root's state changes. */
int weft__job_flush(struct weft_job *root, uint64_t deadline_ns);

/* -WEFT_EINVAL unless the job has this rank. */
static inline int weft__job_check_rank(const struct weft_job *job, unsigned int rank)
{
	if (rank < job->size)
		return 0;
	weft_set_error(WEFT_EINVAL, "there is no rank %u in a job of %u", rank, job->size);
	return -WEFT_EINVAL;
}

#endif
