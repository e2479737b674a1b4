/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Threads that block or compute in place of a worker. Jobs take turns in steps, so that a long one does not hold up a short one. With
 * one thread, jobs of one step run and complete in the order of their submission. Unless noted, a pool belongs to one thread.
 */
#ifndef WEFT_INTERNAL_JOB_POOL_H
#define WEFT_INTERNAL_JOB_POOL_H

#include <pthread.h>
#include <stdatomic.h>
#include <weft/cpuset.h>
#include <weft/errors.h>
#include <weft/worker.h>

#define JOB_PENDING 1 /* a result beside 0 and errors: not finished yet */
#define JOB_POOL_THREADS_MAX 16

struct pool_job;
typedef int job_step_fn(struct pool_job *job);
typedef int job_part_fn(struct pool_job *job, uint64_t index);
typedef void job_done_fn(struct pool_job *job, int status);

enum job_memory_use {
	JOB_KEEPS_MEMORY,
	JOB_FREES_MEMORY,
	JOB_TAKES_MEMORY, /* waits for the jobs that free memory, so that a budget holds */
};

struct pool_job {
	job_step_fn *step; /* in the pool; called until it is not JOB_PENDING */
	job_done_fn *done; /* on the pool's owner, always, with the step's error message */
	enum job_memory_use memory_use;
	bool is_urgent; /* it goes before the jobs that wait */

	/* The pool's. */
	bool cancelled;
	job_part_fn *part; /* see pool_job_split */
	uint64_t part_count, next_part;
	unsigned int running_count;
	int status;
	char *error;
	struct weft_list link;
};

struct job_pool {
	const char *name;           /* of its threads; NULL: it is closed */
	struct weft_worker *worker; /* runs the completions; NULL: the owner reaps them when event_fd is readable */
	int event_fd;
	struct weft_work_item item;
	struct weft_cpuset cpus;
	unsigned int threads_max;
	atomic_bool has_finished; /* a hint, so relaxed: the list is read under the lock */
	pthread_mutex_t lock;     /* for what follows, and for the jobs' link, cancelled and progress */
	pthread_cond_t wake;
	pthread_t threads[JOB_POOL_THREADS_MAX];
	unsigned int thread_count, idle_count, freeing_count;
	struct weft_list pending, finished;
	bool stopping;
};

/* Starts threads as jobs need them, up to one for each CPU. NULL stands for the CPUs of the process. Keeps name, and copies cpus. */
void weft__job_pool_init(struct job_pool *pool, const char *name, struct weft_worker *worker,
			 const struct weft_cpuset *cpus, unsigned int threads_max);
/* For an owner without a worker: starts one thread, on the caller's CPUs. Keeps event_fd, and writes it whenever a job has ended. */
int weft__job_pool_start(struct job_pool *pool, const char *name, int event_fd);
/* Completes all jobs, and accepts a zeroed pool. A pool with a worker cancels their remaining steps; the other kind runs them. */
void weft__job_pool_fini(struct job_pool *pool);

/* Keeps the job until its done. */
void weft__job_pool_submit(struct job_pool *pool, struct pool_job *job);
/* The same, and initializes the job. */
void weft__job_pool_add(struct job_pool *pool, struct pool_job *job, job_step_fn *step, job_done_fn *done);
/* Skips the remaining steps. done still follows. */
void weft__job_pool_cancel(struct job_pool *pool, struct pool_job *job);
/* Calls done for the jobs that have ended. Takes no lock if there are none. */
void weft__job_pool_reap(struct job_pool *pool);

/* For a step to return: the pool runs the parts in parallel, and then the next step. A part's error ends the job. */
static inline int pool_job_split(struct pool_job *job, job_part_fn *part, uint64_t count)
{
	job->part = part;
	job->part_count = count;
	return JOB_PENDING;
}

/* Moves a thread of a pool to the pool's CPUs on that NUMA node, or to all if there are none. Other threads stay. */
void weft__job_pool_move_to_node(int numa_node);
/* The same for the node of that page. */
void weft__job_pool_move_to_page(const void *address);

/* Carry an error message across threads or turns. The first returns status; the second also frees the message. Thread: any. */
int weft__error_save(int status, char **message);
int weft__error_restore(int status, char **message);

#endif
