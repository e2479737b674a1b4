/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who turns the worker. Between hosts a rank must acknowledge and retransmit packets while it computes, so there a thread polls
 * the worker whenever the application is outside the job's calls. Shared memory needs neither the thread nor its lock,
 * unless the job has non-blocking requests.
 *
 * Threads that wait in different groups share the worker as leader and followers. The leader holds the lock, turns the worker, and
 * advances the followers' transfers. It becomes a follower as soon as another thread asks for the lock.
 */
#include "job/job_private.h"

#include <semaphore.h>
#include <sys/param.h>
#include <time.h>

#define PAUSE_MS 20 /* without a call, before the progress thread takes over */
#define SECOND_NS UINT64_C(1000000000)
#define FLUSH_STEP_NS (SECOND_NS / 10)
#define FLUSH_POLL_NS (SECOND_NS / 100)

struct follower {
	struct weft_list link; /* in the root's list while is_listed */
	bool is_listed;
	job_ready_fn *is_ready;
	void *argument;
	sem_t woken;
};

/* Posting it only ends the leader's sleep. */
static void on_interrupt(struct weft_work_item *item, unsigned int events)
{
	(void)item, (void)events;
}

int weft__job_progress_start(struct weft_job *job)
{
	int rc;

	job->interrupt.run = on_interrupt;
	job->is_threaded = job->requests;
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
	job->has_progress_thread = job->is_threaded = false;
	weft_worker_take(job->worker);
}

void weft__job_acquire(struct weft_job *job)
{
	struct weft_job *root = job->root;

	if (!root->has_progress_thread)
		return;
	if (root->is_threaded) {
		/* pairs with the load in weft__job_turn: either it sees this thread, or this thread sees is_turning */
		atomic_fetch_add_explicit(&root->entering, 1, memory_order_seq_cst);
		/* pairs with the store in weft__job_turn */
		if (atomic_load_explicit(&root->is_turning, memory_order_seq_cst))
			weft_work_post(root->worker, &root->interrupt, 1);
	}
	weft__progress_enter_locked(&root->progress);
	if (root->is_threaded)
		atomic_fetch_sub_explicit(&root->entering, 1, memory_order_relaxed);
	weft__progress_count_poll(&root->progress);
	weft_worker_take(root->worker);
}

static void wake(struct follower *follower)
{
	weft_list_remove(&follower->link);
	follower->is_listed = false;
	sem_post(&follower->woken);
}

static void follow(struct weft_job *root, uint64_t deadline_ns, job_ready_fn *is_ready, void *argument)
{
	const struct timespec until = {(time_t)(deadline_ns / SECOND_NS), (long)(deadline_ns % SECOND_NS)};
	struct follower self = {.is_listed = true, .is_ready = is_ready, .argument = argument};

	sem_init(&self.woken, 0, 0);
	weft_list_push_back(&root->followers, &self.link);
	weft__progress_leave(&root->progress);
	sem_clockwait(&self.woken, CLOCK_MONOTONIC, &until);
	weft__job_acquire(root);
	if (self.is_listed)
		weft_list_remove(&self.link);
	sem_destroy(&self.woken);
	weft_worker_renew_now(root->worker);
}

void weft__job_turn(struct weft_job *job, uint64_t deadline_ns, job_ready_fn *is_ready, void *argument)
{
	struct weft_job *root = job->root;
	bool leads;

	if (!root->is_threaded) {
		weft_worker_turn(root->worker, deadline_ns);
		return;
	}
	WEFT_LIST_FOR_EACH(at, &root->followers) {
		struct follower *follower = WEFT_CONTAINER_OF(at, struct follower, link);

		if (follower->is_ready(follower->argument))
			wake(follower);
	}
	/* pairs with the load in weft__job_acquire */
	atomic_store_explicit(&root->is_turning, true, memory_order_seq_cst);
	/* pairs with the fetch_add in weft__job_acquire */
	leads = !atomic_load_explicit(&root->entering, memory_order_seq_cst);
	if (leads)
		weft_worker_turn(root->worker, deadline_ns);
	atomic_store_explicit(&root->is_turning, false, memory_order_relaxed);
	if (!leads)
		follow(root, deadline_ns, is_ready, argument);
}

static bool is_never_ready(void *argument)
{
	(void)argument;
	return false;
}

/*
 * weft_flush waits for the groups' messages too, so it might never end while their threads go on sending. It therefore keeps the
 * lock for one step in each second, which is enough unless a rank is silent.
 */
int weft__job_flush(struct weft_job *root, uint64_t deadline_ns)
{
	const enum job_state state = root->state;
	uint64_t next_step_ns = 0;

	for (;;) {
		uint64_t now_ns = weft_worker_renew_now(root->worker), until_ns = now_ns;
		int rc;

		if (!root->is_threaded || now_ns >= next_step_ns) {
			until_ns += FLUSH_STEP_NS;
			next_step_ns = now_ns + SECOND_NS;
		} else {
			weft__job_turn(root, MIN(deadline_ns, now_ns + FLUSH_POLL_NS), is_never_ready, NULL);
		}
		rc = weft_flush(root->worker, MIN(deadline_ns, until_ns), NULL, 0);
		if (rc != -WEFT_ETIMEDOUT || root->state != state || until_ns >= deadline_ns)
			return rc;
	}
}

int weft__job_leave(struct weft_job *job, int rc)
{
	struct weft_job *root = job->root;
	bool is_busy;

	if (!root->has_progress_thread)
		return rc;
	/* Other ranks wait for requests and for the tail of a large message, so those cannot rest for PAUSE_MS. */
	is_busy = job->network_bytes > JOB_CHUNK_BYTES || root->request_count;
	job->network_bytes = 0;
	if (!weft_list_empty(&root->followers))
		wake(WEFT_CONTAINER_OF(root->followers.next, struct follower, link)); /* as the next leader */
	weft__progress_leave(&root->progress);
	if (is_busy)
		weft__progress_hand_over(&root->progress);
	return rc;
}

int weft__job_enter(struct weft_job *job)
{
	weft__job_acquire(job);
	if (weft_worker_in_callback(job->worker))
		return weft__job_leave(job, weft_set_error(WEFT_EINVAL, "a callback must not wait for other ranks"));
	if (job->timeout_ns != WEFT_NEVER &&
	    __builtin_add_overflow(weft_worker_renew_now(job->worker), job->timeout_ns, &job->deadline_ns))
		job->deadline_ns = WEFT_NEVER;
	return job->state == JOB_FAILED ? weft__job_leave(job, weft__job_failure_error(job)) : 0;
}

struct weft_worker *weft_job_worker(struct weft_job *job)
{
	struct weft__progress *progress = &job->root->progress;

	weft__job_acquire(job);
	progress->is_paused |= !pthread_equal(pthread_self(), progress->thread);
	weft__job_leave(job, 0);
	return job->worker;
}

void weft_job_release_worker(struct weft_job *job)
{
	weft__job_acquire(job);
	job->root->progress.is_paused = false;
	weft__job_leave(job, 0);
}
