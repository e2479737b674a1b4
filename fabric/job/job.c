/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing a job, and what it knows of ranks and hosts.
 */
#include "job/group.h"

#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>
#include <weft/parse.h>

#define SECOND_NS UINT64_C(1000000000)
#define NOTIFY_WAIT_NS (3 * SECOND_NS) /* for links that are still opening */

void weft_job_opts_init(struct weft_job_opts *opts, size_t size)
{
	const struct weft_job_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int read_timeout(uint64_t *timeout_ns)
{
	const char *text = weft__job_getenv("WEFT_JOB_TIMEOUT");

	*timeout_ns = text ? WEFT_NEVER : 120 * SECOND_NS;
	if (text && strcmp(text, "never") != 0 && weft_parse_duration(text, SECOND_NS, 1, WEFT_NEVER, timeout_ns) < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_JOB_TIMEOUT: %s", weft_last_error());
	return 0;
}

void weft__job_free(struct weft_job *job)
{
	for (unsigned int rank = 0; !weft__job_is_group(job) && job->peers && rank < job->size; rank++)
		free(job->peers[rank].addresses);
	free(job->launcher.name);
	free(job->spare_segments);
	free(job->rank_of_root);
	free(job->scratch);
	free(job->host_begin);
	free(job->hosts);
	free(job->order);
	free(job->peers);
	free(job);
}

static void destroy(struct weft_job *job)
{
	if (job->node) {
		/* Callbacks come while the node closes. In this state they leave the timer and the senders alone. */
		job->state = JOB_CLOSED;
		weft_timer_cancel(job->worker, &job->notify_timer);
		weft_work_cancel(job->worker, &job->abort);
		weft_work_cancel(job->worker, &job->interrupt);
		weft__job_requests_close(job);
		weft__group_links_stop(job);
		weft_node_close(&job->node);
	}
	weft__group_links_free(job);
	weft__job_free(job);
}

static int join(struct weft_job *job, const struct weft_job_opts *opts)
{
	int rc = weft__job_launcher_open(&job->launcher, opts);

	if (rc == 0)
		rc = weft__job_bootstrap(job, opts);
	if (rc == 0) {
		/* It opens the links of the tree, over which the ranks then watch each other. */
		job->deadline_ns = job->launcher.deadline_ns;
		rc = weft__job_first_barrier(job);
		job->deadline_ns = WEFT_NEVER;
	}
	if (job->launcher.ops->end_exchange)
		job->launcher.ops->end_exchange(&job->launcher, rc == 0);
	if (rc == 0 && opts->threaded)
		rc = weft__job_requests_open(job);
	return rc < 0 ? rc : weft__job_progress_start(job);
}

static void on_abort(struct weft_work_item *item, unsigned int events)
{
	struct weft_job *job = WEFT_CONTAINER_OF(item, struct weft_job, abort);

	(void)events;
	weft__job_fail(job, JOB_RANK_GAVE_UP, job->rank);
}

void weft_job_abort(struct weft_job *job)
{
	weft_work_post(job->worker, &job->abort, 1);
}

void weft_job_set_timeout(struct weft_job *job, uint64_t timeout_ns)
{
	job->timeout_ns = timeout_ns;
	job->deadline_ns = WEFT_NEVER;
}

struct weft_job *weft__job_new(void)
{
	struct weft_job *job = calloc(1, sizeof *job);

	if (!job) {
		weft_set_error(WEFT_ENOMEM, "no memory for a job");
		return NULL;
	}
	job->root = job;
	atomic_init(&job->references, 1);
	job->failed_rank = WEFT_JOB_ANY_RANK;
	job->timeout_ns = WEFT_NEVER;
	job->abort.run = on_abort;
	weft_list_init(&job->followers);
	weft_timer_init(&job->notify_timer, weft__job_on_notify_timer, job);
	return job;
}

int weft_job_open(const struct weft_job_opts *opts, struct weft_job **out)
{
	struct weft_error_scope scope;
	struct weft_job_opts full;
	struct weft_job *job;
	int rc = WEFT_OPTS_TAKE(weft_job_opts, &full, opts);

	if (rc == 0 && !full.timeout_ns)
		rc = read_timeout(&full.timeout_ns);
	if (rc < 0)
		return rc;
	job = weft__job_new();
	if (!job)
		return -WEFT_ENOMEM;
	job->skips_final_barrier = full.skip_final_barrier;
	weft_error_scope_begin(&scope);
	rc = weft_error_scope_end(&scope, join(job, &full));
	if (rc == 0) {
		*out = job;
		return 0;
	}
	/* The launcher is not told that the rank ends in good order, so it ends the other ranks. */
	weft_error_scope_begin(&scope);
	destroy(job);
	weft_error_scope_end(&scope, 0);
	return rc;
}

static int finish(struct weft_job *job)
{
	weft_job_set_timeout(job, WEFT_NEVER);
	if (weft_work_cancel(job->worker, &job->abort))
		on_abort(&job->abort, 1);
	if (weft__job_is_group(job))
		return weft__group_finish(job);
	/* The others take the news that this rank is closing to mean that all its messages have arrived. */
	if (job->state == JOB_RUNNING)
		(void)weft__job_flush(job, WEFT_NEVER);
	if (job->state == JOB_FAILED)
		return weft__job_failure_error(job);
	job->state = JOB_CLOSING;
	weft__job_notify(job);
	if (!job->skips_final_barrier)
		return weft__job_final_barrier(job);
	weft__job_wait_notified(job, weft_worker_now(job->worker) + NOTIFY_WAIT_NS);
	return 0;
}

/* A rank that is stopped or cut off may still need our last message. */
static void flush_final_barrier(struct weft_job *job)
{
	uint64_t deadline_ns = weft_worker_renew_now(job->worker) + job->final_flush_ns;

	job->state = JOB_CLOSED;
	weft_timer_cancel(job->worker, &job->notify_timer);
	/* It returns early for each rank that has left with something unacknowledged. */
	for (unsigned int i = 0; i < job->size && weft_worker_now(job->worker) < deadline_ns; i++)
		if (weft_flush(job->worker, deadline_ns, NULL, 0) == 0)
			return;
}

static void close_node(struct weft_job *root)
{
	weft__job_progress_stop(root);
	if (root->launcher.ops->finalize)
		root->launcher.ops->finalize(&root->launcher);
	if (root->has_finished)
		flush_final_barrier(root);
	destroy(root);
}

int weft_job_close(struct weft_job **job)
{
	struct weft_job *closed = *job, *root;
	struct weft_error_scope scope;
	int rc;

	if (!closed)
		return 0;
	*job = NULL;
	root = closed->root;
	if (weft_worker_forked(closed->worker))
		return weft_set_error(WEFT_EFORK, "the job belongs to the parent process");
	/* pairs with the fetch_sub below */
	if (atomic_load_explicit(&root->references, memory_order_acquire) == 1)
		weft__job_progress_stop(root);
	weft__job_acquire(closed);
	rc = finish(closed);
	closed->has_finished = rc == 0;
	weft_error_scope_begin(&scope);
	weft__job_requests_close(closed);
	if (closed == root && root->is_threaded) /* groups keep the node open */
		weft__job_notify(root);
	weft__job_leave(closed, 0);
	if (closed != root)
		weft__job_free(closed);
	/* pairs with itself in the other threads that close, whose use of the root must be over */
	if (atomic_fetch_sub_explicit(&root->references, 1, memory_order_acq_rel) == 1)
		close_node(root);
	weft_error_scope_end(&scope, 0);
	return rc;
}

unsigned int weft_job_rank(const struct weft_job *job)
{
	return job->rank;
}

unsigned int weft_job_size(const struct weft_job *job)
{
	return job->size;
}

unsigned int weft_job_local_rank(const struct weft_job *job)
{
	const struct job_peer *self = &job->peers[job->rank];

	return self->position - job->host_begin[self->host];
}

unsigned int weft_job_local_size(const struct weft_job *job)
{
	unsigned int host = job->peers[job->rank].host;

	return job->host_begin[host + 1] - job->host_begin[host];
}

unsigned int weft_job_host_count(const struct weft_job *job)
{
	return job->host_count;
}

unsigned int weft_job_host_of(const struct weft_job *job, unsigned int rank)
{
	return rank < job->size ? job->peers[rank].host : UINT32_MAX;
}

const char *weft_job_host_name(const struct weft_job *job, unsigned int rank)
{
	return rank < job->size ? job->hosts[job->peers[rank].host].name : NULL;
}

const char *weft_job_launcher(const struct weft_job *job)
{
	return job->root->launcher.ops->name;
}

unsigned int weft_job_failed_rank(const struct weft_job *job)
{
	return __atomic_load_n(&job->failed_rank, __ATOMIC_RELAXED);
}

struct weft_node *weft_job_node(struct weft_job *job)
{
	weft_job_worker(job);
	return job->root->node;
}
