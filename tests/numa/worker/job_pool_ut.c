/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The job pool.
 */
#include "suite.h"
#include <weft_internal/job_pool.h>

#include <CUnit/Basic.h>
#include <sched.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define PARTS 100

static struct weft_worker *worker;
static struct job_pool pool;
static struct weft_cpuset pool_cpus;
static pthread_barrier_t pair;
static atomic_uint runs[PARTS], misplaced_count, step_count;
static atomic_bool is_freed, may_free;
static unsigned int done_count;
static int last_status;

static void on_done(struct pool_job *job, int status)
{
	(void)job;
	last_status = status;
	done_count++;
}

/* On the CPU that the test is running on. */
static void open_pool(void)
{
	weft_cpuset_zero(&pool_cpus);
	weft_cpuset_add(&pool_cpus, (unsigned int)sched_getcpu());
	CU_ASSERT_EQUAL_FATAL(weft_worker_open(NULL, &worker), 0);
	weft__job_pool_init(&pool, "weft-cache", worker, &pool_cpus, JOB_POOL_THREADS_MAX);
	done_count = 0;
	atomic_store(&step_count, 0);
}

static void await_jobs(unsigned int count)
{
	while (done_count < count)
		weft_worker_turn(worker, WEFT_NEVER);
}

static void close_pool(void)
{
	weft__job_pool_fini(&pool);
	weft_worker_close(&worker);
}

static int meet_another_part(struct pool_job *job, uint64_t index)
{
	cpu_set_t cpus;

	weft__job_pool_move_to_page(job);
	if (sched_getaffinity(0, sizeof cpus, &cpus) < 0 || memcmp(&cpus, &pool_cpus, sizeof cpus) != 0)
		atomic_fetch_add(&misplaced_count, 1);
	if (index < 2)
		pthread_barrier_wait(&pair);
	atomic_fetch_add(&runs[index], 1);
	return 0;
}

static int split_and_check(struct pool_job *job)
{
	if (atomic_fetch_add(&step_count, 1) == 0)
		return pool_job_split(job, meet_another_part, PARTS);
	for (unsigned int i = 0; i < PARTS; i++)
		if (atomic_load(&runs[i]) != 1)
			return -WEFT_EINVAL;
	return 0;
}

static void parts_run_once_and_in_parallel_on_the_given_cpus(void)
{
	struct pool_job job = {.step = split_and_check, .done = on_done};

	open_pool();
	pthread_barrier_init(&pair, NULL, 2);
	weft__job_pool_submit(&pool, &job);
	await_jobs(1);
	CU_ASSERT_EQUAL(last_status, 0);
	CU_ASSERT_EQUAL(atomic_load(&misplaced_count), 0);
	close_pool();
	pthread_barrier_destroy(&pair);
}

static int fail_in_the_middle(struct pool_job *job, uint64_t index)
{
	(void)job;
	return index == PARTS / 2 ? weft_set_error(WEFT_ENOMEM, "the middle part") : 0;
}

static int split_into_failure(struct pool_job *job)
{
	atomic_fetch_add(&step_count, 1);
	return pool_job_split(job, fail_in_the_middle, PARTS);
}

static void a_failed_part_ends_its_job_with_its_message(void)
{
	struct pool_job job = {.step = split_into_failure, .done = on_done};

	open_pool();
	weft__job_pool_submit(&pool, &job);
	await_jobs(1);
	CU_ASSERT_EQUAL(last_status, -WEFT_ENOMEM);
	CU_ASSERT_PTR_NOT_NULL(strstr(weft_last_error(), "the middle part"));
	close_pool();
	CU_ASSERT_EQUAL(done_count, 1);
	CU_ASSERT_EQUAL(atomic_load(&step_count), 1);
}

static int free_when_told(struct pool_job *job)
{
	(void)job;
	atomic_store(&is_freed, atomic_load(&may_free));
	return atomic_load(&is_freed) ? 0 : JOB_PENDING;
}

static int report_freed(struct pool_job *job)
{
	(void)job;
	return atomic_load(&is_freed) ? 0 : -WEFT_ENOMEM;
}

static void only_a_job_that_takes_memory_waits_for_one_that_frees_it(void)
{
	struct pool_job jobs[] = {{.step = free_when_told, .done = on_done, .memory_use = JOB_FREES_MEMORY},
				  {.step = report_freed, .done = on_done, .memory_use = JOB_TAKES_MEMORY},
				  {.step = report_freed, .done = on_done}};

	open_pool();
	for (size_t i = 0; i < 3; i++)
		weft__job_pool_submit(&pool, &jobs[i]);
	await_jobs(1);
	atomic_store(&may_free, true);
	await_jobs(3);
	CU_ASSERT_EQUAL(jobs[1].status, 0);
	CU_ASSERT_EQUAL(jobs[2].status, -WEFT_ENOMEM);
	close_pool();
}

static int count_step(struct pool_job *job)
{
	(void)job;
	atomic_fetch_add(&step_count, 1);
	return 0;
}

static struct pool_job ordered[PARTS];

static void check_order(struct pool_job *job, int status)
{
	CU_ASSERT_EQUAL(status, 0);
	CU_ASSERT_PTR_EQUAL(job, &ordered[done_count++]);
}

static void a_pool_without_a_worker_completes_all_jobs_in_order_before_it_closes(void)
{
	int event_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	eventfd_t count = 0;

	done_count = 0;
	atomic_store(&step_count, 0);
	CU_ASSERT_EQUAL_FATAL(weft__job_pool_start(&pool, "test", event_fd), 0);
	for (size_t i = 0; i < PARTS; i++)
		weft__job_pool_add(&pool, &ordered[i], count_step, check_order);
	weft__job_pool_fini(&pool);
	CU_ASSERT_EQUAL(done_count, PARTS);
	CU_ASSERT_EQUAL(atomic_load(&step_count), PARTS);
	CU_ASSERT(eventfd_read(event_fd, &count) == 0 && count == PARTS);
	close(event_fd);
}

int main(int argc, char **argv)
{
	static const struct suite_case cases[] = {
		SUITE_CASE(parts_run_once_and_in_parallel_on_the_given_cpus),
		SUITE_CASE(a_failed_part_ends_its_job_with_its_message),
		SUITE_CASE(only_a_job_that_takes_memory_waits_for_one_that_frees_it),
		SUITE_CASE(a_pool_without_a_worker_completes_all_jobs_in_order_before_it_closes),
	};

	return suite_main("job pool", cases, SUITE_COUNT(cases), argc, argv);
}
