/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A parallel job: processes that a launcher started together, numbered from 0 by rank. weft_job_open finds the launcher
 * (PMIx, PMI-1 as under `weft run`, or Slurm's environment), opens a node and exchanges addresses. Without a launcher
 * the job has one rank. Link with libweft-job.
 *
 * The node has one worker, which belongs to the thread that opened the job; calls that wait poll it. In a job on
 * several hosts a background thread polls it between those calls, so a rank may compute for any length of time.
 *
 * When a rank dies, the job has failed: calls that wait return -WEFT_EPEERRESET on all other ranks, and the last error
 * names the dead one.
 */
#ifndef WEFT_JOB_H
#define WEFT_JOB_H

#include <weft/receive.h>

WEFT_BEGIN_DECLS

struct weft_job;

/* Not a rank. As the source of a receive: any rank. */
#define WEFT_JOB_ANY_RANK UINT32_MAX

/* An out-of-band allgather: copies the record of each rank into all, in rank order. Records contain the job's key.
 * Borrows both. Returns 0, or a negative code that weft_job_open then returns. Thread: the one in weft_job_open. */
typedef int weft_job_exchange_fn(const void *record, size_t len_bytes, void *all, void *user);

struct weft_job_opts {
	size_t size;
	/* Options for the rank's node, or NULL. The job sets name and worker_count, and raises links_max to fit its size */
	const struct weft_node_opts *node;
	/* The network between hosts, as "DRIVER" or "DRIVER:INTERFACE", such as "udp:eth1". Without an interface the one nearest to
	 * the rank's CPUs is used. Ignored if the node's listen option or $WEFT_LISTEN gives addresses. Default $WEFT_JOB_NETWORK,
	 * else "auto": the fastest of verbs, ud and udp that two hosts share and that the node's security allows */
	const char *network;
	/* How long weft_job_open waits for the other ranks, or WEFT_NEVER. Default (0): $WEFT_JOB_TIMEOUT, else 2 minutes */
	uint64_t timeout_ns;
	/* If not NULL, it replaces the launcher, and applies its own timeout. A process can open any number of such jobs */
	weft_job_exchange_fn *exchange;
	void *user;
	unsigned int rank, rank_count; /* with exchange */
	/* Runs the background thread on one host too, and lets any thread act as the owner, one at a time. Non-blocking
	 * sends and receives need it on all ranks. Default false */
	bool threaded;
	/* weft_job_close waits only until this rank's messages have arrived, and the other ranks go on without it. It fails
	 * if a rank is lost before that. Set it on all ranks or on none. Default false */
	bool skip_final_barrier;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_job_opts_init(struct weft_job_opts *opts, size_t size);

/*
 * Joins the job, and returns when all ranks have. opts may be NULL. It does not change the CPU binding. Borrows opts.
 * The caller owns the result. Errors: -WEFT_EINVAL (a bad option, or launcher settings that contradict each other),
 * -WEFT_ENODEV (no libpmix, or no network), -WEFT_EIO (the launcher failed), -WEFT_ETIMEDOUT, -WEFT_EPEERRESET (another
 * rank could not start), -WEFT_EBUSY (under a launcher a process joins only once), and the errors of weft_node_open.
 * Thread: any; it becomes the owner.
 */
WEFT_API int weft_job_open(const struct weft_job_opts *opts, struct weft_job **out);
/*
 * Waits until all ranks have called it, unless the job has failed. Then closes the node and sets *job to NULL, whatever
 * it returns. A rank that exits without this call counts as dead. Do not call it inside a callback. Errors: those of
 * weft_job_barrier; in the child of a fork, which may make no other call, -WEFT_EFORK. Thread: owner.
 */
WEFT_API int weft_job_close(struct weft_job **job);
/* Limits how long each later collective, blocking send or blocking receive waits; the default is WEFT_NEVER. A call
 * that takes longer returns -WEFT_ETIMEDOUT and fails the job. Thread: owner. */
WEFT_API void weft_job_set_timeout(struct weft_job *job, uint64_t timeout_ns);
/* Fails the job at the worker's next turn, which ends the waiting calls and the requests of all ranks.
 * Thread: any, before weft_job_close. */
WEFT_API void weft_job_abort(struct weft_job *job);

/* ---- groups ---- */

#define WEFT_JOB_GROUP_ID_MAX 0xfffffffu

/*
 * Opens a group: a job that consists of the listed ranks of this one, numbered in the order of the list. Only they call it, all with
 * the same id and list, and it returns when all have, or at deadline_ns on CLOCK_MONOTONIC. id is at least 1, and greater than that
 * of each group that the caller has tried to open on this node. Groups without a common rank may have the same id.
 *
 * A group takes all calls of a job. It shares the job's node, links and options, but has its own messages, timeout and failure. In a
 * threaded job, different threads may wait in different groups at once. The node closes with the last of the job and its groups.
 * Borrows ranks. The caller owns the result, and closes it with weft_job_close. Errors: -WEFT_EINVAL, -WEFT_ENOMEM, -WEFT_ETIMEDOUT,
 * -WEFT_ENOTSUP (a rank runs an older weft), and those of weft_job_barrier. Thread: owner; in a threaded job any, before weft_job_close.
 */
WEFT_API int weft_job_open_group(struct weft_job *job, uint32_t id, const unsigned int *ranks, unsigned int count,
				 uint64_t deadline_ns, struct weft_job **out);

/* ---- ranks and hosts ---- */

/* Return this process's rank, and the number of ranks. Thread: any. */
WEFT_API unsigned int weft_job_rank(const struct weft_job *job);
WEFT_API unsigned int weft_job_size(const struct weft_job *job);
/* Return this process's rank among those on this host, and their number. Thread: any. */
WEFT_API unsigned int weft_job_local_rank(const struct weft_job *job);
WEFT_API unsigned int weft_job_local_size(const struct weft_job *job);
/* Returns the number of hosts. Ranks are on one host if they share a kernel, a host name and a network namespace.
 * Thread: any. */
WEFT_API unsigned int weft_job_host_count(const struct weft_job *job);
/* Returns the host of a rank; hosts are numbered from 0 in the order of their lowest ranks. UINT32_MAX for no such
 * rank. Thread: any. */
WEFT_API unsigned int weft_job_host_of(const struct weft_job *job, unsigned int rank);
/* Returns the name of a rank's host; NULL for no such rank. The result is borrowed until close. Thread: any. */
WEFT_API const char *weft_job_host_name(const struct weft_job *job, unsigned int rank);
/* Returns how the job started: "pmix", "pmi1", "slurm", "custom" or "none". The string is static. Thread: any. */
WEFT_API const char *weft_job_launcher(const struct weft_job *job);
/* Returns the rank that made the job fail, or WEFT_JOB_ANY_RANK if it has not failed. Thread: any. */
WEFT_API unsigned int weft_job_failed_rank(const struct weft_job *job);

/* ---- channels of the application's own ---- */

/*
 * Return the rank's node, for weft_channel_open, and its worker. Both calls, and weft_job_sender_open, pause the
 * background thread: the application now has the worker, and messages move only while it polls the worker or calls the
 * job. Handlers also run inside the job's calls that wait, and must not make such calls. The result is borrowed until
 * close. Thread: owner.
 */
WEFT_API struct weft_node *weft_job_node(struct weft_job *job);
WEFT_API struct weft_worker *weft_job_worker(struct weft_job *job);
/*
 * Resumes the background thread, before a long computation. Until the next weft_job_worker, handlers may run on that thread, and
 * only they may use the worker and its senders. Thread: owner.
 */
WEFT_API void weft_job_release_worker(struct weft_job *job);
/* Like weft_sender_open, but to a rank. opts may be NULL. The caller owns the result. Thread: owner. */
WEFT_API int weft_job_sender_open(struct weft_job *job, struct weft_channel *channel, unsigned int rank,
				  const struct weft_sender_opts *opts, struct weft_sender **out);
/* Returns the rank whose node has this name, as in weft_rx.peer; WEFT_JOB_ANY_RANK if none has. Borrows peer.
 * Thread: any. */
WEFT_API unsigned int weft_job_rank_of(const struct weft_job *job, const char *peer);

/* ---- blocking send and receive ---- */

struct weft_job_status {
	unsigned int rank; /* the sender */
	size_t len_bytes;  /* of the message */
};

/*
 * Sends a message of any length, and returns when data may be reused. That may be only once the other rank receives:
 * use weft_job_sendrecv where two ranks send to each other. Messages from one rank with one tag arrive in order. The
 * link opens on first use. Borrows data. Errors: -WEFT_EINVAL, -WEFT_EPEERRESET, -WEFT_ECLOSED (that rank is in
 * weft_job_close). Thread: owner.
 */
WEFT_API int weft_job_send(struct weft_job *job, unsigned int rank, uint32_t tag, const void *data, size_t len_bytes);
/*
 * Waits for the next message with this tag from rank, which may be WEFT_JOB_ANY_RANK. status may be NULL. Borrows
 * buffer. Errors: -WEFT_ETRUNCATED (buffer holds the beginning, and the rest is dropped), and the errors of
 * weft_job_send. Thread: owner.
 */
WEFT_API int weft_job_recv(struct weft_job *job, unsigned int rank, uint32_t tag, void *buffer, size_t size_bytes,
			   struct weft_job_status *status);
/* Sends and receives at the same time. Borrows data and buffer, which must not overlap. Errors: those of
 * weft_job_recv. Thread: owner. */
WEFT_API int weft_job_sendrecv(struct weft_job *job, uint32_t tag, unsigned int to, const void *data, size_t len_bytes,
			       unsigned int from, void *buffer, size_t size_bytes, struct weft_job_status *status);

/* ---- non-blocking send and receive ---- */

struct weft_job_request;

/*
 * Start a send or a receive, which goes on in the background and during other calls. They match only each other, not
 * the blocking calls: by rank and tag, oldest first. A send completes only after its receive has started, so messages
 * may be received in any order. Keeps the memory until the request is complete. The caller owns the result, and frees it
 * with weft_job_wait. Errors: -WEFT_EINVAL (also if the job is not threaded), -WEFT_ENOMEM.
 * Thread: any, before weft_job_close.
 */
WEFT_API int weft_job_isend(struct weft_job *job, unsigned int rank, uint32_t tag, const void *data, size_t len_bytes,
			    struct weft_job_request **out);
WEFT_API int weft_job_irecv(struct weft_job *job, unsigned int rank, uint32_t tag, void *buffer, size_t size_bytes,
			    struct weft_job_request **out);
/*
 * Waits for a request until deadline_ns on CLOCK_MONOTONIC; 0 only tests it. Unless it returns -WEFT_ETIMEDOUT, it frees
 * the request and sets *request to NULL. status may be NULL. Errors: -WEFT_ETIMEDOUT, -WEFT_ECLOSED (the job was closed
 * first), and those of weft_job_recv. Thread: any, one at a time for a request; also after weft_job_close.
 */
WEFT_API int weft_job_wait(struct weft_job_request **request, uint64_t deadline_ns, struct weft_job_status *status);

/* ---- collectives ---- */

enum weft_job_type {
	WEFT_JOB_INT32,
	WEFT_JOB_UINT32,
	WEFT_JOB_INT64,
	WEFT_JOB_UINT64,
	WEFT_JOB_FLOAT,
	WEFT_JOB_DOUBLE,
	WEFT_JOB_INT8,
	WEFT_JOB_UINT8,
	WEFT_JOB_FLOAT16, /* IEEE 754 binary16 */
	WEFT_JOB_BFLOAT16,
};

enum weft_job_op {
	WEFT_JOB_SUM, /* integers wrap around, as they do for the product */
	WEFT_JOB_PRODUCT,
	WEFT_JOB_MIN,
	WEFT_JOB_MAX,
	WEFT_JOB_BAND, /* the bitwise operations take only integers */
	WEFT_JOB_BOR,
	WEFT_JOB_BXOR,
};

/*
 * Returns when all ranks have called it. All ranks must call the same collectives in the same order, with the same
 * lengths, root, type and operation. Errors: -WEFT_EPEERRESET (a rank died), -WEFT_EPROTO (a rank called something
 * else, which also fails the job), -WEFT_EINVAL (a bad argument, or called from a callback). Thread: owner.
 */
WEFT_API int weft_job_barrier(struct weft_job *job);
/* Copies the root's data to all ranks. Borrows data. Errors: those of weft_job_barrier. Thread: owner. */
WEFT_API int weft_job_broadcast(struct weft_job *job, unsigned int root, void *data, size_t len_bytes);
/* Gives each rank the len_bytes of data of all ranks, in rank order. data may be the rank's own place in all.
 * Borrows both. Errors: those of weft_job_barrier. Thread: owner. */
WEFT_API int weft_job_allgather(struct weft_job *job, const void *data, size_t len_bytes, void *all);
/* Combines count elements of all ranks, element by element. All ranks get the same result, bit for bit. data may be
 * result. Borrows both. Errors: those of weft_job_barrier. Thread: owner. */
WEFT_API int weft_job_allreduce(struct weft_job *job, const void *data, void *result, size_t count,
				enum weft_job_type type, enum weft_job_op op);
/* Like weft_job_allreduce, but only the root gets the result; the other ranks may pass NULL. Borrows both.
 * Errors: those of weft_job_barrier. Thread: owner. */
WEFT_API int weft_job_reduce(struct weft_job *job, unsigned int root, const void *data, void *result, size_t count,
			     enum weft_job_type type, enum weft_job_op op);
/* data has a block of count elements for each rank, in rank order. Each rank gets the combination of the blocks for it.
 * result may be the rank's own block. Borrows both. Errors: those of weft_job_barrier. Thread: owner. */
WEFT_API int weft_job_reduce_scatter(struct weft_job *job, const void *data, void *result, size_t count,
				     enum weft_job_type type, enum weft_job_op op);
/* Copy each rank's len_bytes of data to the root's all, in rank order, or from there. The other ranks may pass NULL for
 * all. Borrows both. Errors: those of weft_job_barrier. Thread: owner. */
WEFT_API int weft_job_gather(struct weft_job *job, unsigned int root, const void *data, size_t len_bytes, void *all);
WEFT_API int weft_job_scatter(struct weft_job *job, unsigned int root, const void *all, size_t len_bytes, void *data);
/* Sends data[i] to each rank i, and receives buffers[i] from it. Lengths may differ, but each sender and receiver must
 * agree. Borrows the arrays and their memory, which must not overlap. Errors: those of weft_job_barrier. Thread: owner. */
WEFT_API int weft_job_alltoall(struct weft_job *job, const struct iovec *data, const struct iovec *buffers);

WEFT_END_DECLS

#endif
