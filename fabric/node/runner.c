/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner: the thread for everything slow. It is a worker that sleeps whenever it has nothing to do.
 */
#include "node/networks.h"
#include "node/node_private.h"

#include <sched.h>
#include <string.h>
#include <weft/os.h>
#include <weft_internal/reclaim.h>
#include <weft_internal/requests.h>

int weft__runner_read_cores(struct weft_node *node)
{
	const char *text = weft__option_or_environment(node->core.opts.runner_cores, "WEFT_RUNNER_CORES");

	if (text && weft_cpuset_parse(text, &node->chosen_runner_cpus) < 0)
		return weft_set_error(WEFT_EINVAL, "runner_cores (WEFT_RUNNER_CORES): %s", weft_last_error());
	return 0;
}

/* The kernel leaves out the CPUs that the cgroup forbids, and fails if none remains. */
static bool move_to(const struct weft_cpuset *cpus)
{
	return sched_setaffinity(0, sizeof cpus->words, (const cpu_set_t *)cpus->words) == 0;
}

static struct weft_cpuset affinity_of(pid_t pid)
{
	struct weft_cpuset cpus = {0};

	(void)sched_getaffinity(pid, sizeof cpus.words, (cpu_set_t *)cpus.words);
	return cpus;
}

/*
 * A handshake takes milliseconds, for which a worker on the same CPU would stand still. The affinity of process 1 leaves out the
 * CPUs that the operator has isolated, so it is tried first.
 */
static void avoid_workers(const struct weft_node *node)
{
	const struct weft_node_opts *opts = &node->core.opts;
	struct weft_cpuset own = affinity_of(0), others = affinity_of(1);
	bool is_shared = !opts->worker_count;
	int cpu = (int)weft_cpuset_next(&own, 0);

	if (weft_cpuset_count(&own) != 1 || opts->idle == WEFT_IDLE_BLOCK || opts->idle == WEFT_IDLE_LINGER ||
	    opts->expects_heartbeats)
		return;
	for (unsigned int i = 0; i < opts->worker_count; i++) {
		is_shared |= node->threads[i].cpu < 0 || node->threads[i].cpu == cpu;
		if (node->threads[i].cpu >= 0)
			weft_cpuset_add(&own, (unsigned int)node->threads[i].cpu);
	}
	weft_cpuset_andnot(&others, &others, &own);
	if (!is_shared || move_to(&others))
		return;
	memset(&others, 0xff, sizeof others);
	weft_cpuset_andnot(&others, &others, &own);
	(void)move_to(&others);
}

static void *run(void *argument)
{
	struct weft_node *node = argument;

	weft__thread_pin(node, &node->runner_thread);
	if (weft_cpuset_is_empty(&node->chosen_runner_cpus))
		avoid_workers(node);
	else if (!move_to(&node->chosen_runner_cpus))
		weft__node_degrade(&node->core, 0, "the runner may use none of runner_cores (WEFT_RUNNER_CORES)");
	weft_worker_run(node->core.runner);
	return NULL;
}

int weft__thread_start(struct weft__thread *thread, void *(*start)(void *), void *argument)
{
	int rc = weft_thread_start(start, argument, 0, &thread->id);

	thread->started = rc == 0;
	return rc;
}

void weft__thread_join(struct weft__thread *thread)
{
	if (thread->started)
		pthread_join(thread->id, NULL);
	thread->started = false;
}

int weft__runner_start(struct weft_node *node)
{
	return weft__thread_start(&node->runner_thread, run, node);
}

void weft__runner_stop(struct weft_node *node)
{
	if (!node->runner_thread.started)
		return;
	weft_worker_stop(node->core.runner);
	weft__thread_join(&node->runner_thread);
}

int weft__runner_call(struct weft_node *node, int (*fn)(void *argument), void *argument)
{
	return node->runner_thread.started ? weft_work_call(node->core.runner, fn, argument) : fn(argument);
}

struct weft_worker *weft__node_runner(struct weft_node *node)
{
	return node->core.runner;
}

bool weft__node_is_allocating(const struct weft_node *node)
{
	return weft__arena_is_growing(node->core.arena);
}
