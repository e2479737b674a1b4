/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A work queue: `squares` is a worker that prints the square of each number that it is given, and `squares N` submits the numbers
 * 1 to N as durable tasks. Start several workers, kill one, and watch `weft work status squares`.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/tasks.h>

static void square(const struct weft_task *task, void *user)
{
	unsigned long number;

	(void)user;
	if (task->len_bytes != sizeof number) {
		weft_task_fail(task, "not a number");
		return;
	}
	memcpy(&number, task->data, sizeof number);
	printf("%lu squared is %lu\n", number, number * number);
	fflush(stdout);
	weft_task_ack(task);
}

static int serve(struct weft_control *control, struct weft_task_queue *queue)
{
	struct weft_task_serve_opts opts;

	weft_task_serve_opts_init(&opts, sizeof opts);
	opts.on_task = square;
	return weft_task_queue_serve(queue, &opts, WEFT_NEVER) ?: weft_node_run(weft_control_node(control));
}

static int submit(struct weft_task_queue *queue, unsigned long count)
{
	int rc = 0;

	for (unsigned long number = 1; rc == 0 && number <= count; number++) {
		struct weft_task task = {.size = sizeof task, .data = &number, .len_bytes = sizeof number};

		rc = weft_task_submit(queue, &task, WEFT_NEVER, NULL);
	}
	return rc ?: weft_task_queue_flush(queue, WEFT_NEVER);
}

int main(int argc, char **argv)
{
	struct weft_task_queue *queue = NULL;
	struct weft_control *control = NULL;
	int rc = weft_control_open(NULL, WEFT_NEVER, &control)
			 ?: weft_task_queue_open(control, "squares", NULL, &queue);

	if (rc == 0)
		rc = argc > 1 ? submit(queue, strtoul(argv[1], NULL, 10)) : serve(control, queue);
	if (rc < 0)
		weft_fail("squares");
	weft_task_queue_close(&queue);
	weft_control_close(&control);
	return rc < 0;
}
