/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A thread that waits for the disk in its owner's place.
 */
#include "storage/jobs.h"

#include <stdio.h>
#include <sys/eventfd.h>
#include <weft/errors.h>
#include <weft/os.h>

/* NULL: it is to stop. */
static struct job *wait_for_job(struct jobs *jobs)
{
	struct weft_list *link;

	pthread_mutex_lock(&jobs->lock);
	while (!(link = weft_list_pop_front(&jobs->waiting)) && !jobs->stopping)
		pthread_cond_wait(&jobs->wake, &jobs->lock);
	pthread_mutex_unlock(&jobs->lock);
	return link ? WEFT_CONTAINER_OF(link, struct job, link) : NULL;
}

static void *work(void *argument)
{
	struct jobs *jobs = argument;
	struct job *job;

	while ((job = wait_for_job(jobs))) {
		job->rc = job->run(job);
		if (job->rc < 0)
			snprintf(job->why, sizeof job->why, "%.*s", (int)sizeof job->why - 1, weft_last_error());
		pthread_mutex_lock(&jobs->lock);
		weft_list_push_back(&jobs->finished, &job->link);
		atomic_store_explicit(&jobs->any_finished, true, memory_order_relaxed);
		pthread_mutex_unlock(&jobs->lock);
		eventfd_write(jobs->event_fd, 1);
	}
	return NULL;
}

int weft__jobs_start(struct jobs *jobs, const char *name, int event_fd)
{
	int rc;

	*jobs = (struct jobs){.lock = PTHREAD_MUTEX_INITIALIZER,
			      .wake = PTHREAD_COND_INITIALIZER,
			      .event_fd = event_fd};
	weft_list_init(&jobs->waiting);
	weft_list_init(&jobs->finished);
	rc = weft_thread_start(work, jobs, 0, &jobs->thread);
	if (rc < 0)
		return rc;
	pthread_setname_np(jobs->thread, name);
	jobs->started = true;
	return 0;
}

void weft__jobs_stop(struct jobs *jobs)
{
	if (!jobs->started)
		return;
	pthread_mutex_lock(&jobs->lock);
	jobs->stopping = true;
	pthread_mutex_unlock(&jobs->lock);
	pthread_cond_signal(&jobs->wake);
	pthread_join(jobs->thread, NULL);
	weft__jobs_reap(jobs);
	pthread_cond_destroy(&jobs->wake);
	pthread_mutex_destroy(&jobs->lock);
	jobs->started = false;
}

void weft__jobs_add(struct jobs *jobs, struct job *job, int (*run)(struct job *), void (*done)(struct job *, int))
{
	job->run = run;
	job->done = done;
	pthread_mutex_lock(&jobs->lock);
	weft_list_push_back(&jobs->waiting, &job->link);
	pthread_mutex_unlock(&jobs->lock);
	pthread_cond_signal(&jobs->wake);
}

void weft__jobs_reap(struct jobs *jobs)
{
	while (atomic_load_explicit(&jobs->any_finished, memory_order_relaxed)) {
		struct job *job;

		pthread_mutex_lock(&jobs->lock);
		job = WEFT_CONTAINER_OF(jobs->finished.next, struct job, link);
		weft_list_remove(&job->link);
		atomic_store_explicit(&jobs->any_finished, !weft_list_empty(&jobs->finished), memory_order_relaxed);
		pthread_mutex_unlock(&jobs->lock);
		if (job->rc < 0)
			weft_set_error(WEFT_EIO, "%s", job->why);
		job->done(job, job->rc);
	}
}
