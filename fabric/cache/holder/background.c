/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs jobs round-robin on a pool of threads, and their completions on the worker.
 */
#include "holder/background.h"

#include <linux/mempolicy.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/os.h>

#define JOB_OF(at) WEFT_CONTAINER_OF(at, struct cache_job, link)

static _Thread_local const struct cache_background *own_pool;
static _Thread_local int own_node;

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

/* ---- placement ---- */

static void bind_to(const struct weft_cpuset *cpus)
{
	(void)syscall(SYS_sched_setaffinity, 0, sizeof cpus->words, cpus->words);
}

static void read_node_cpus(int numa_node, struct weft_cpuset *cpus)
{
	char text[1024];
	FILE *file;

	snprintf(text, sizeof text, "/sys/devices/system/node/node%d/cpulist", numa_node);
	file = fopen(text, "re");
	if (!file)
		return;
	if (fgets(text, sizeof text, file)) {
		text[strcspn(text, "\n")] = '\0';
		(void)weft_cpuset_parse(text, cpus);
	}
	fclose(file);
}

void weft__background_move_to_node(int numa_node)
{
	struct weft_cpuset cpus = {0};

	if (!own_pool || numa_node < 0 || numa_node == own_node)
		return;
	own_node = numa_node;
	read_node_cpus(numa_node, &cpus);
	weft_cpuset_and(&cpus, &cpus, &own_pool->cpus);
	bind_to(weft_cpuset_is_empty(&cpus) ? &own_pool->cpus : &cpus);
}

void weft__background_move_to_page(const void *address)
{
	int numa_node = -1;

	if (syscall(SYS_get_mempolicy, &numa_node, NULL, 0, address, MPOL_F_NODE | MPOL_F_ADDR) == 0)
		weft__background_move_to_node(numa_node);
}

/* ---- the threads. All but run_jobs are called with the lock held. ---- */

static void *run_jobs(void *argument);

/* Gets one more thread to look for work. Fails only if the pool has none. */
static int add_thread(struct cache_background *background)
{
	int rc = 0;

	if (background->idle_count) {
		pthread_cond_signal(&background->wake);
	} else if (background->thread_count < background->threads_max && !background->stopping) {
		rc = weft_thread_start(run_jobs, background, 0, &background->threads[background->thread_count]);
		background->thread_count += rc == 0;
	}
	return background->thread_count ? 0 : rc;
}

static void finish(struct cache_background *background, struct cache_job *job)
{
	background->freeing_count -= job->memory_use == CACHE_FREES_MEMORY;
	weft_list_push_back(&background->finished, &job->link);
	weft_work_post(background->worker, &background->item, 1);
}

static struct cache_job *next_job(const struct cache_background *background)
{
	WEFT_LIST_FOR_EACH(at, &background->pending)
		if (JOB_OF(at)->memory_use != CACHE_TAKES_MEMORY || !background->freeing_count)
			return JOB_OF(at);
	return NULL;
}

/* Runs the job's next part, or else its step. A job stays queued while it has parts that no thread has taken. */
static int run_once(struct cache_background *background, struct cache_job *job)
{
	bool is_part = job->part_count;
	uint64_t index = is_part ? job->next_part++ : 0;
	int rc;

	if (is_part && job->next_part < job->part_count)
		weft_list_push_back(&background->pending, &job->link);
	job->running_count++;
	if (next_job(background))
		(void)add_thread(background);
	pthread_mutex_unlock(&background->lock);
	rc = is_part ? job->part(job, index) : job->step(job);
	pthread_mutex_lock(&background->lock);
	job->running_count--;
	return is_part && rc == 0 ? CACHE_PENDING : rc;
}

static void advance(struct cache_background *background, struct cache_job *job)
{
	int rc;

	weft_list_remove(&job->link);
	rc = job->cancelled || background->stopping ? weft_set_error_static(WEFT_ECANCELED, NULL)
						    : run_once(background, job);
	if (rc != CACHE_PENDING && job->status == CACHE_PENDING) {
		job->status = weft__cache_error_save(rc, &job->error);
		weft_list_remove(&job->link);
	}
	if (job->running_count || !weft_list_empty(&job->link))
		return;
	if (job->next_part == job->part_count)
		job->next_part = job->part_count = 0;
	if (job->status == CACHE_PENDING)
		weft_list_push_back(&background->pending, &job->link);
	else
		finish(background, job);
}

static void *run_jobs(void *argument)
{
	struct cache_background *background = argument;

	pthread_setname_np(pthread_self(), "weft-cache");
	own_pool = background;
	own_node = -1;
	bind_to(&background->cpus); /* it has inherited those of its creator, which may be a pinned worker */
	pthread_mutex_lock(&background->lock);
	for (;;) {
		struct cache_job *job = next_job(background);

		if (job) {
			advance(background, job);
		} else if (background->stopping) {
			break;
		} else {
			background->idle_count++;
			pthread_cond_wait(&background->wake, &background->lock);
			background->idle_count--;
		}
	}
	pthread_mutex_unlock(&background->lock);
	return NULL;
}

/* ---- on the worker ---- */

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
		job = JOB_OF(link);
		job->done(job, weft__cache_error_restore(job->status, &job->error));
	}
}

void weft__background_init(struct cache_background *background, struct weft_worker *worker,
			   const struct weft_cpuset *cpus, unsigned int threads_max)
{
	*background = (struct cache_background){.worker = worker, .item.run = run_completions};
	if (cpus && !weft_cpuset_is_empty(cpus))
		background->cpus = *cpus;
	else
		(void)syscall(SYS_sched_getaffinity, getpid(), sizeof background->cpus.words, background->cpus.words);
	/* Two even on one CPU, since freeing a large blob is a single long step. */
	background->threads_max = MIN(MAX(weft_cpuset_count(&background->cpus), 2), threads_max);
	pthread_mutex_init(&background->lock, NULL);
	pthread_cond_init(&background->wake, NULL);
	weft_list_init(&background->pending);
	weft_list_init(&background->finished);
}

void weft__background_fini(struct cache_background *background)
{
	pthread_mutex_lock(&background->lock);
	background->stopping = true;
	pthread_cond_broadcast(&background->wake);
	pthread_mutex_unlock(&background->lock);
	for (unsigned int i = 0; i < background->thread_count; i++)
		pthread_join(background->threads[i], NULL);
	run_completions(&background->item, 0);
	weft_work_cancel(background->worker, &background->item);
	pthread_cond_destroy(&background->wake);
	pthread_mutex_destroy(&background->lock);
}

void weft__background_submit(struct cache_background *background, struct cache_job *job)
{
	int rc;

	pthread_mutex_lock(&background->lock);
	job->cancelled = false;
	job->next_part = job->part_count = 0;
	background->freeing_count += job->memory_use == CACHE_FREES_MEMORY;
	rc = background->stopping ? weft_set_error_static(WEFT_ECANCELED, NULL) : add_thread(background);
	job->status = weft__cache_error_save(rc < 0 ? rc : CACHE_PENDING, &job->error);
	if (rc < 0)
		finish(background, job);
	else
		weft_list_push_back(&background->pending, &job->link);
	pthread_mutex_unlock(&background->lock);
}

void weft__background_cancel(struct cache_background *background, struct cache_job *job)
{
	pthread_mutex_lock(&background->lock);
	job->cancelled = true;
	pthread_mutex_unlock(&background->lock);
}
