/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The runner: the thread for everything slow. It is a worker that sleeps whenever it has nothing to do.
 */
#include "node/node_private.h"

#include <weft/os.h>

static void *run(void *argument)
{
	struct weft_node *node = argument;

	weft__thread_pin(node, &node->runner_thread);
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
