/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For perf/work.py: `work-driver serve` acknowledges every task, and `work-driver fast|durable COUNT` submits empty ones and
 * prints how many were done per second.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/tasks.h>

static void acknowledge(const struct weft_task *task, void *user)
{
	(void)user;
	weft_task_ack(task);
}

static int serve(struct weft_node *node, struct weft_task_queue *queue)
{
	struct weft_task_serve_opts opts;
	int rc;

	weft_task_serve_opts_init(&opts, sizeof opts);
	opts.slots = 256;
	opts.on_task = acknowledge;
	rc = weft_task_queue_serve(queue, &opts, WEFT_NEVER);
	if (rc < 0)
		return rc;
	puts("ready");
	fflush(stdout);
	return weft_node_run(node);
}

static int is_left(const struct weft_task *task, enum weft_task_state state, const char *worker, void *user)
{
	(void)task, (void)state, (void)worker, (void)user;
	return -WEFT_EBUSY;
}

static int run(struct weft_task_queue *queue, bool fast, unsigned long count)
{
	struct weft_task task = {.size = sizeof task, .fast = fast};
	int rc = 0;

	for (unsigned long i = 0; rc == 0 && i < count; i++)
		rc = weft_task_submit(queue, &task, WEFT_NEVER, NULL);
	rc = rc ?: weft_task_queue_flush(queue, WEFT_NEVER);
	if (rc == 0 && !fast)
		do
			rc = weft_task_queue_list(queue, WEFT_NEVER, is_left, NULL);
		while (rc == -WEFT_EBUSY);
	return rc;
}

static int measure(struct weft_task_queue *queue, bool fast, unsigned long count)
{
	int rc = run(queue, fast, 100); /* connects */
	uint64_t start_ns = weft_clock_now(weft_clock_real());

	rc = rc ?: run(queue, fast, count);
	if (rc == 0)
		printf("rate %.0f\n", (double)count * 1e9 / (double)(weft_clock_now(weft_clock_real()) - start_ns));
	return rc;
}

int main(int argc, char **argv)
{
	struct weft_task_queue *queue = NULL;
	struct weft_control *control = NULL;
	struct weft_control_opts opts;
	struct weft_node_opts node_opts;
	int rc;

	weft_node_opts_init(&node_opts, sizeof node_opts);
	node_opts.worker_count = 0;
	weft_control_opts_init(&opts, sizeof opts);
	if (weft_node_open(&node_opts, &opts.node) < 0)
		return weft_fail(NULL);
	rc = weft_control_open(&opts, WEFT_NEVER, &control) ?: weft_task_queue_open(control, "perf", NULL, &queue);
	if (rc == 0)
		rc = argc < 3 ? serve(opts.node, queue)
			      : measure(queue, strcmp(argv[1], "fast") == 0, strtoul(argv[2], NULL, 10));
	if (rc < 0)
		weft_fail(NULL);
	weft_task_queue_close(&queue);
	weft_control_close(&control);
	weft_node_close(&opts.node);
	return rc < 0;
}
