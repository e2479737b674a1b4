/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who turns the worker. Between hosts a rank must acknowledge and retransmit packets while it computes, so there a thread polls
 * the worker whenever the application is outside the job's calls. Shared memory needs neither the thread nor its lock.
 */
#include "job/job_private.h"

#define PAUSE_MS 20 /* without a call, before the progress thread takes over */

int weft__job_progress_start(struct weft_job *job)
{
	int rc;

	job->has_progress_thread = job->host_count > 1;
	rc = job->has_progress_thread ? weft__progress_start_worker(&job->progress, job->worker, PAUSE_MS) : 0;
	job->has_progress_thread &= rc == 0;
	return rc;
}

void weft__job_progress_stop(struct weft_job *job)
{
	if (!job->has_progress_thread)
		return;
	weft__progress_stop(&job->progress);
	job->has_progress_thread = false;
	weft_worker_take(job->worker);
}

static void acquire(struct weft_job *job)
{
	if (!job->has_progress_thread)
		return;
	weft__progress_enter_locked(&job->progress);
	weft__progress_count_poll(&job->progress);
	weft_worker_take(job->worker);
}

int weft__job_leave(struct weft_job *job, int rc)
{
	if (job->has_progress_thread)
		weft__progress_leave(&job->progress);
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
	job->progress.is_paused |= !pthread_equal(pthread_self(), job->progress.thread);
	weft__job_leave(job, 0);
	return job->worker;
}

void weft_job_release_worker(struct weft_job *job)
{
	acquire(job);
	job->progress.is_paused = false;
	weft__job_leave(job, 0);
}
