/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who turns the worker. Between hosts a rank must acknowledge and retransmit packets while it computes, so there a thread polls
 * the worker whenever the application is outside the job's calls. Shared memory needs neither the thread nor its lock.
 */
#include "job/job_private.h"

#include <time.h>
#include <weft/os.h>

#define IDLE_PAUSE_NS 20000000
#define BUSY_PAUSE_NS 1000000
#define POLLS_PER_ROUND 33 /* timers and descriptors are looked at every 32nd */
#define STACK_BYTES ((size_t)1 << 20)

/* Whether the caller is a handler on the thread, which holds the lock. */
static _Thread_local bool is_progress_thread;

static void *run(void *argument)
{
	struct weft_job *job = argument;
	struct job_progress *progress = &job->progress;
	bool ending = false;

	is_progress_thread = true;
	pthread_setname_np(pthread_self(), "weft-progress");
	while (!ending) {
		unsigned int work = 0;

		if (pthread_mutex_trylock(&progress->lock) == 0) {
			ending = progress->ending;
			if (!progress->paused && !ending) {
				weft_worker_take(job->worker);
				for (unsigned int i = 0; i < POLLS_PER_ROUND; i++)
					work += weft_worker_poll(job->worker);
			}
			pthread_mutex_unlock(&progress->lock);
		}
		if (!ending)
			nanosleep(&(struct timespec){.tv_nsec = work ? BUSY_PAUSE_NS : IDLE_PAUSE_NS}, NULL);
	}
	return NULL;
}

int weft__job_progress_start(struct weft_job *job)
{
	struct job_progress *progress = &job->progress;
	pthread_mutexattr_t recursive;
	int rc;

	if (job->host_count == 1)
		return 0;
	/* Handlers may ask for the worker while a call that waits holds the lock. */
	pthread_mutexattr_init(&recursive);
	pthread_mutexattr_settype(&recursive, PTHREAD_MUTEX_RECURSIVE);
	pthread_mutex_init(&progress->lock, &recursive);
	pthread_mutexattr_destroy(&recursive);
	progress->running = true;
	rc = weft_thread_start(run, job, STACK_BYTES, &progress->thread);
	if (rc < 0)
		progress->running = false;
	return rc;
}

void weft__job_progress_stop(struct weft_job *job)
{
	struct job_progress *progress = &job->progress;

	if (!progress->running)
		return;
	pthread_mutex_lock(&progress->lock);
	progress->ending = true;
	pthread_mutex_unlock(&progress->lock);
	pthread_join(progress->thread, NULL);
	pthread_mutex_destroy(&progress->lock);
	progress->running = false;
	weft_worker_take(job->worker);
}

static void acquire(struct weft_job *job)
{
	if (job->progress.running) {
		pthread_mutex_lock(&job->progress.lock);
		weft_worker_take(job->worker);
	}
}

int weft__job_leave(struct weft_job *job, int rc)
{
	if (job->progress.running)
		pthread_mutex_unlock(&job->progress.lock);
	return rc;
}

int weft__job_enter(struct weft_job *job)
{
	acquire(job);
	if (weft_worker_in_callback(job->worker))
		return weft__job_leave(job, weft_set_error(WEFT_EINVAL, "a callback must not wait for other ranks"));
	return job->state == JOB_FAILED ? weft__job_leave(job, weft__job_failure_error(job)) : 0;
}

struct weft_worker *weft_job_worker(struct weft_job *job)
{
	acquire(job);
	job->progress.paused |= !is_progress_thread;
	weft__job_leave(job, 0);
	return job->worker;
}

void weft_job_release_worker(struct weft_job *job)
{
	acquire(job);
	job->progress.paused = false;
	weft__job_leave(job, 0);
}
