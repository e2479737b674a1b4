/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs jobs round-robin on one thread, and their completions on the worker.
 */
#include "holder/background.h"

#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/os.h>

int weft__cache_error_save(int status, char **message)
{
	free(*message);
	*message = status < 0 ? strdup(weft_last_error()) : NULL;
	return status;
}

int weft__cache_error_restore(int status, char **message)
{
	if (status < 0)
		weft_set_error(-status, "%s", *message ? *message : weft_error_text(status));
	free(*message);
	*message = NULL;
	return status;
}

static void finish(struct cache_background *background, struct cache_job *job, int status)
{
	job->status = weft__cache_error_save(status, &job->error);
	weft_list_push_back(&background->finished, &job->link);
	weft_work_post(background->worker, &background->item, 1);
}

static void *run_steps(void *argument)
{
	struct cache_background *background = argument;
	cpu_set_t cpus;

	pthread_setname_np(pthread_self(), "weft-cache");
	/* A thread inherits its creator's CPUs, and hashing must not compete with a pinned worker. */
	if (sched_getaffinity(getpid(), sizeof cpus, &cpus) == 0)
		(void)sched_setaffinity(0, sizeof cpus, &cpus);
	pthread_mutex_lock(&background->lock);
	while (!background->stopping || !weft_list_empty(&background->pending)) {
		struct weft_list *link = weft_list_pop_front(&background->pending);
		struct cache_job *job;
		int rc;

		if (!link) {
			pthread_cond_wait(&background->wake, &background->lock);
			continue;
		}
		job = WEFT_CONTAINER_OF(link, struct cache_job, link);
		if (job->cancelled || background->stopping) {
			finish(background, job, weft_set_error_static(WEFT_ECANCELED, NULL));
			continue;
		}
		pthread_mutex_unlock(&background->lock);
		rc = job->step(job);
		pthread_mutex_lock(&background->lock);
		if (rc == CACHE_PENDING)
			weft_list_push_back(&background->pending, &job->link);
		else
			finish(background, job, rc);
	}
	pthread_mutex_unlock(&background->lock);
	return NULL;
}

static void run_completions(struct weft_work_item *item, unsigned int events)
{
	struct cache_background *background = WEFT_CONTAINER_OF(item, struct cache_background, item);

	(void)events;
	for (;;) {
		struct weft_list *link;
		struct cache_job *job;

		pthread_mutex_lock(&background->lock);
		link = weft_list_pop_front(&background->finished);
		pthread_mutex_unlock(&background->lock);
		if (!link)
			return;
		job = WEFT_CONTAINER_OF(link, struct cache_job, link);
		job->done(job, weft__cache_error_restore(job->status, &job->error));
	}
}

void weft__background_init(struct cache_background *background, struct weft_worker *worker)
{
	*background = (struct cache_background){.worker = worker, .item.run = run_completions};
	pthread_mutex_init(&background->lock, NULL);
	pthread_cond_init(&background->wake, NULL);
	weft_list_init(&background->pending);
	weft_list_init(&background->finished);
}

void weft__background_fini(struct cache_background *background)
{
	pthread_mutex_lock(&background->lock);
	background->stopping = true;
	pthread_cond_signal(&background->wake);
	pthread_mutex_unlock(&background->lock);
	if (background->started)
		pthread_join(background->thread, NULL);
	run_completions(&background->item, 0);
	weft_work_cancel(background->worker, &background->item);
	pthread_cond_destroy(&background->wake);
	pthread_mutex_destroy(&background->lock);
}

void weft__background_submit(struct cache_background *background, struct cache_job *job)
{
	int rc = 0;

	pthread_mutex_lock(&background->lock);
	job->cancelled = false;
	if (background->stopping) {
		rc = weft_set_error_static(WEFT_ECANCELED, NULL);
	} else if (!background->started) {
		rc = weft_thread_start(run_steps, background, 0, &background->thread);
		background->started = rc == 0;
	}
	if (rc < 0)
		finish(background, job, rc);
	else
		weft_list_push_back(&background->pending, &job->link);
	pthread_cond_signal(&background->wake);
	pthread_mutex_unlock(&background->lock);
}

void weft__background_cancel(struct cache_background *background, struct cache_job *job)
{
	pthread_mutex_lock(&background->lock);
	job->cancelled = true;
	pthread_mutex_unlock(&background->lock);
}
