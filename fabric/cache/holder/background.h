/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A thread pool of the holder. Jobs take turns in short steps, so that a large blob does not hold up a small one.
 */
#ifndef CACHE_HOLDER_BACKGROUND_H
#define CACHE_HOLDER_BACKGROUND_H

#include <pthread.h>
#include <weft/cpuset.h>
#include <weft/errors.h>
#include <weft/worker.h>

#define CACHE_PENDING 1 /* a result beside 0 and errors: not finished yet */
#define CACHE_THREADS_MAX 16

struct cache_job;
typedef int cache_part_fn(struct cache_job *job, uint64_t index);

enum cache_memory_use {
	CACHE_KEEPS_MEMORY,
	CACHE_FREES_MEMORY,
	CACHE_TAKES_MEMORY, /* waits for the jobs that free memory, so that the budget holds */
};

struct cache_job {
	int (*step)(struct cache_job *job);              /* in the pool; called until it is not CACHE_PENDING */
	void (*done)(struct cache_job *job, int status); /* on the worker, always, with the step's error message */
	enum cache_memory_use memory_use;
	cache_part_fn *part; /* see cache_job_split */
	uint64_t part_count, next_part;
	unsigned int running_count;
	struct weft_list link;
	bool cancelled;
	int status;
	char *error;
};

struct cache_background {
	struct weft_worker *worker;
	struct weft_work_item item;
	struct weft_cpuset cpus;
	unsigned int threads_max;
	pthread_mutex_t lock; /* for what follows, and for the jobs' link, cancelled and progress */
	pthread_cond_t wake;
	pthread_t threads[CACHE_THREADS_MAX];
	unsigned int thread_count, idle_count, freeing_count;
	struct weft_list pending, finished;
	bool stopping;
};

/* For a step to return: the pool runs the parts in parallel, and then the next step. A part's error ends the job. */
static inline int cache_job_split(struct cache_job *job, cache_part_fn *part, uint64_t count)
{
	job->part = part;
	job->part_count = count;
	return CACHE_PENDING;
}

/* Starts threads as jobs need them, up to one for each CPU. NULL stands for the CPUs of the process. Copies cpus. */
void weft__background_init(struct cache_background *background, struct weft_worker *worker,
			   const struct weft_cpuset *cpus, unsigned int threads_max);
/* Cancels the jobs and calls their done, also for those that are submitted meanwhile. */
void weft__background_fini(struct cache_background *background);
void weft__background_submit(struct cache_background *background, struct cache_job *job);
/* Skips the remaining steps. done still follows. */
void weft__background_cancel(struct cache_background *background, struct cache_job *job);
/* Moves a thread of a pool to the pool's CPUs on that NUMA node, or to all if there are none. Other threads stay. */
void weft__background_move_to_node(int numa_node);
/* The same for the node of that page. */
void weft__background_move_to_page(const void *address);

/* Carry an error message across threads or turns. The first returns status; the second also frees the message. */
int weft__cache_error_save(int status, char **message);
int weft__cache_error_restore(int status, char **message);

#endif
