/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who turns the worker. Between hosts a rank must acknowledge and retransmit packets while it computes, so there a thread polls
 * the worker whenever the application is outside the job's calls. Shared memory needs neither the thread nor its lock,
 * unless the job has non-blocking requests.
 */
#include "job/job_private.h"

#define PAUSE_MS 20 /* without a call, before the progress thread takes over */

int weft__job_progress_start(struct weft_job *job)
{
	int rc;

	job->has_progress_thread = job->host_count > 1 || job->requests;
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
	bool is_busy;

	if (!job->has_progress_thread)
		return rc;
	/* Other ranks wait for requests and for the tail of a large message, so those cannot rest for PAUSE_MS. */
	is_busy = job->network_bytes > JOB_CHUNK_BYTES || weft__job_has_requests(job);
	job->network_bytes = 0;
	weft__progress_leave(&job->progress);
	if (is_busy)
		weft__progress_hand_over(&job->progress);
	return rc;
}

int weft__job_enter(struct weft_job *job)
{
	acquire(job);
	if (weft_worker_in_callback(job->worker))
		return weft__job_leave(job, weft_set_error(WEFT_EINVAL, "a callback must not wait for other ranks"));
	if (job->timeout_ns != WEFT_NEVER &&
	    __builtin_add_overflow(weft_worker_renew_now(job->worker), job->timeout_ns, &job->deadline_ns))
		job->deadline_ns = WEFT_NEVER;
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
