/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs jobs round-robin on a pool of threads, and their completions on its owner.
 */
#include <weft_internal/job_pool.h>

#include <linux/mempolicy.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <weft/os.h>

#define JOB_OF(at) WEFT_CONTAINER_OF(at, struct pool_job, link)

static _Thread_local const struct job_pool *own_pool;
static _Thread_local int own_node;

int weft__error_save(int status, char **message)
{
	free(*message);
	*message = status < 0 ? strdup(weft_last_error()) : NULL;
	return status;
}

int weft__error_restore(int status, char **message)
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

void weft__job_pool_move_to_node(int numa_node)
{
	struct weft_cpuset cpus = {0};

	if (!own_pool || numa_node < 0 || numa_node == own_node)
		return;
	own_node = numa_node;
	read_node_cpus(numa_node, &cpus);
	weft_cpuset_and(&cpus, &cpus, &own_pool->cpus);
	bind_to(weft_cpuset_is_empty(&cpus) ? &own_pool->cpus : &cpus);
}

void weft__job_pool_move_to_page(const void *address)
{
	int numa_node = -1;

	if (syscall(SYS_get_mempolicy, &numa_node, NULL, 0, address, MPOL_F_NODE | MPOL_F_ADDR) == 0)
		weft__job_pool_move_to_node(numa_node);
}

/* ---- the threads. All but run_jobs are called with the lock held. ---- */

static void *run_jobs(void *argument);

/* Gets one more thread to look for work. Fails only if the pool has none. */
static int add_thread(struct job_pool *pool)
{
	int rc = 0;

	if (pool->idle_count) {
		pthread_cond_signal(&pool->wake);
	} else if (pool->thread_count < pool->threads_max && !pool->stopping) {
		rc = weft_thread_start(run_jobs, pool, 0, &pool->threads[pool->thread_count]);
		pool->thread_count += rc == 0;
	}
	return pool->thread_count ? 0 : rc;
}

static void finish(struct job_pool *pool, struct pool_job *job)
{
	pool->freeing_count -= job->memory_use == JOB_FREES_MEMORY;
	weft_list_push_back(&pool->finished, &job->link);
	atomic_store_explicit(&pool->has_finished, true, memory_order_relaxed);
	if (pool->worker)
		weft_work_post(pool->worker, &pool->item, 1);
	else
		eventfd_write(pool->event_fd, 1);
}

static struct pool_job *next_job(const struct job_pool *pool)
{
	WEFT_LIST_FOR_EACH(at, &pool->pending)
		if (JOB_OF(at)->memory_use != JOB_TAKES_MEMORY || !pool->freeing_count)
			return JOB_OF(at);
	return NULL;
}

/* Runs the job's next part, or else its step. A job stays queued while it has parts that no thread has taken. */
static int run_once(struct job_pool *pool, struct pool_job *job)
{
	bool is_part = job->part_count;
	uint64_t index = is_part ? job->next_part++ : 0;
	int rc;

	if (is_part && job->next_part < job->part_count)
		weft_list_push_back(&pool->pending, &job->link);
	job->running_count++;
	if (next_job(pool))
		(void)add_thread(pool);
	pthread_mutex_unlock(&pool->lock);
	rc = is_part ? job->part(job, index) : job->step(job);
	pthread_mutex_lock(&pool->lock);
	job->running_count--;
	return is_part && rc == 0 ? JOB_PENDING : rc;
}

static void advance(struct job_pool *pool, struct pool_job *job)
{
	int rc;

	weft_list_remove(&job->link);
	rc = job->cancelled || (pool->stopping && pool->worker) ? weft_set_error_static(WEFT_ECANCELED, NULL)
								: run_once(pool, job);
	if (rc != JOB_PENDING && job->status == JOB_PENDING) {
		job->status = weft__error_save(rc, &job->error);
		weft_list_remove(&job->link);
	}
	if (job->running_count || !weft_list_empty(&job->link))
		return;
	if (job->next_part == job->part_count)
		job->next_part = job->part_count = 0;
	if (job->status == JOB_PENDING)
		weft_list_push_back(&pool->pending, &job->link);
	else
		finish(pool, job);
}

static void *run_jobs(void *argument)
{
	struct job_pool *pool = argument;

	pthread_setname_np(pthread_self(), pool->name);
	own_pool = pool;
	own_node = -1;
	bind_to(&pool->cpus); /* it has inherited those of its creator, which may be a pinned worker */
	pthread_mutex_lock(&pool->lock);
	for (;;) {
		struct pool_job *job = next_job(pool);

		if (job) {
			advance(pool, job);
		} else if (pool->stopping) {
			break;
		} else {
			pool->idle_count++;
			pthread_cond_wait(&pool->wake, &pool->lock);
			pool->idle_count--;
		}
	}
	pthread_mutex_unlock(&pool->lock);
	return NULL;
}

/* ---- on the owner ---- */

void weft__job_pool_reap(struct job_pool *pool)
{
	while (atomic_load_explicit(&pool->has_finished, memory_order_relaxed)) {
		struct pool_job *job;

		pthread_mutex_lock(&pool->lock);
		job = JOB_OF(pool->finished.next);
		weft_list_remove(&job->link);
		atomic_store_explicit(&pool->has_finished, !weft_list_empty(&pool->finished), memory_order_relaxed);
		pthread_mutex_unlock(&pool->lock);
		job->done(job, weft__error_restore(job->status, &job->error));
	}
}

static void run_completions(struct weft_work_item *item, unsigned int events)
{
	(void)events;
	weft__job_pool_reap(WEFT_CONTAINER_OF(item, struct job_pool, item));
}

void weft__job_pool_init(struct job_pool *pool, const char *name, struct weft_worker *worker,
			 const struct weft_cpuset *cpus, unsigned int threads_max)
{
	*pool = (struct job_pool){.name = name, .worker = worker, .item.run = run_completions};
	if (cpus && !weft_cpuset_is_empty(cpus))
		pool->cpus = *cpus;
	else
		(void)syscall(SYS_sched_getaffinity, worker ? getpid() : 0, sizeof pool->cpus.words, pool->cpus.words);
	/* Two even on one CPU, since freeing a large blob is a single long step. */
	pool->threads_max = MIN(MAX(weft_cpuset_count(&pool->cpus), 2), threads_max);
	pthread_mutex_init(&pool->lock, NULL);
	pthread_cond_init(&pool->wake, NULL);
	weft_list_init(&pool->pending);
	weft_list_init(&pool->finished);
}

int weft__job_pool_start(struct job_pool *pool, const char *name, int event_fd)
{
	int rc;

	weft__job_pool_init(pool, name, NULL, NULL, 1);
	pool->event_fd = event_fd;
	pthread_mutex_lock(&pool->lock);
	rc = add_thread(pool);
	pthread_mutex_unlock(&pool->lock);
	if (rc < 0)
		weft__job_pool_fini(pool);
	return rc;
}

void weft__job_pool_fini(struct job_pool *pool)
{
	if (!pool->name)
		return;
	pthread_mutex_lock(&pool->lock);
	pool->stopping = true;
	pthread_cond_broadcast(&pool->wake);
	pthread_mutex_unlock(&pool->lock);
	for (unsigned int i = 0; i < pool->thread_count; i++)
		pthread_join(pool->threads[i], NULL);
	weft__job_pool_reap(pool);
	if (pool->worker)
		weft_work_cancel(pool->worker, &pool->item);
	pthread_cond_destroy(&pool->wake);
	pthread_mutex_destroy(&pool->lock);
	pool->name = NULL;
}

void weft__job_pool_submit(struct job_pool *pool, struct pool_job *job)
{
	int rc;

	pthread_mutex_lock(&pool->lock);
	job->cancelled = false;
	job->next_part = job->part_count = 0;
	pool->freeing_count += job->memory_use == JOB_FREES_MEMORY;
	rc = pool->stopping ? weft_set_error_static(WEFT_ECANCELED, NULL) : add_thread(pool);
	job->status = weft__error_save(rc < 0 ? rc : JOB_PENDING, &job->error);
	if (rc < 0)
		finish(pool, job);
	else if (job->is_urgent)
		weft_list_push_front(&pool->pending, &job->link);
	else
		weft_list_push_back(&pool->pending, &job->link);
	pthread_mutex_unlock(&pool->lock);
}

void weft__job_pool_add(struct job_pool *pool, struct pool_job *job, job_step_fn *step, job_done_fn *done)
{
	*job = (struct pool_job){.step = step, .done = done};
	weft__job_pool_submit(pool, job);
}

void weft__job_pool_cancel(struct job_pool *pool, struct pool_job *job)
{
	pthread_mutex_lock(&pool->lock);
	job->cancelled = true;
	pthread_mutex_unlock(&pool->lock);
}
