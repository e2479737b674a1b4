/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs independent tasks on a few short-lived threads, for work that is bound by file system calls.
 */
#ifndef WEFT_INTERNAL_PARALLEL_H
#define WEFT_INTERNAL_PARALLEL_H

#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <weft/errors.h>
#include <weft/os.h>

#define PARALLEL_THREADS_MAX 4

/* Returns 0 or an error with its message. is_caller: it runs on the thread that called parallel_for. */
typedef int parallel_task_fn(size_t index, bool is_caller, void *user);

struct parallel_run {
	parallel_task_fn *task;
	void *user;
	size_t count;
	atomic_size_t next;
	atomic_int status;
	char error[WEFT_ERROR_BYTES]; /* written by the thread that sets status, and read after the join */
};

static inline void parallel_work(struct parallel_run *run, bool is_caller)
{
	size_t index;

	while (!atomic_load_explicit(&run->status, memory_order_relaxed) &&
	       (index = atomic_fetch_add_explicit(&run->next, 1, memory_order_relaxed)) < run->count) {
		int rc = run->task(index, is_caller, run->user), none = 0;

		if (rc < 0 && atomic_compare_exchange_strong_explicit(&run->status, &none, rc, memory_order_relaxed,
								      memory_order_relaxed))
			snprintf(run->error, sizeof run->error, "%s", weft_last_error());
	}
}

static inline void *parallel_thread(void *run)
{
	parallel_work(run, false);
	return NULL;
}

/* Calls task for each index below count. The first error skips the tasks that have not begun, and is the result. */
static inline int parallel_for_threads(size_t count, size_t threads_per_cpu, parallel_task_fn *task, void *user)
{
	struct parallel_run run = {.task = task, .user = user, .count = count};
	pthread_t threads[PARALLEL_THREADS_MAX - 1];
	size_t started = 0, cpu_count = PARALLEL_THREADS_MAX;
	cpu_set_t cpus;
	int rc;

	if (sched_getaffinity(0, sizeof cpus, &cpus) == 0)
		cpu_count = (size_t)CPU_COUNT(&cpus);
	while (started + 1 < PARALLEL_THREADS_MAX && started + 1 < threads_per_cpu * cpu_count && started + 1 < count &&
	       weft_thread_start(parallel_thread, &run, 0, &threads[started]) == 0)
		started++;
	parallel_work(&run, true);
	while (started > 0)
		pthread_join(threads[--started], NULL);
	rc = atomic_load_explicit(&run.status, memory_order_relaxed);
	return rc < 0 ? weft_set_error(-rc, "%s", run.error) : 0;
}

/* For tasks that never wait. */
static inline int parallel_for(size_t count, parallel_task_fn *task, void *user)
{
	return parallel_for_threads(count, 1, task, user);
}

#endif
