/* SPDX-License-Identifier: Apache-2.0 */
/*
 * task_submitter CAPABILITIES...: submits a fast task to the queue "q" for each argument, and waits until all are acknowledged.
 * The argument "-" waits for the earlier tasks, and then for the end of standard input.
 */
#include <stdio.h>
#include <string.h>
#include <weft/tasks.h>

int main(int argc, char **argv)
{
	struct weft_task task = {.size = sizeof task, .data = "x", .len_bytes = 1, .fast = true};
	struct weft_task_queue *queue;
	struct weft_control *control;

	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0 || weft_task_queue_open(control, "q", NULL, &queue) < 0)
		return weft_fail(NULL);
	for (int i = 1; i < argc; i++) {
		if (strcmp(argv[i], "-") == 0) {
			if (weft_task_queue_flush(queue, WEFT_NEVER) < 0)
				return weft_fail(NULL);
			fputs("flushed\n", stderr);
			(void)getchar();
			continue;
		}
		task.capabilities = argv[i];
		if (weft_task_submit(queue, &task, WEFT_NEVER, NULL) < 0)
			return weft_fail(NULL);
	}
	if (weft_task_queue_flush(queue, WEFT_NEVER) < 0)
		return weft_fail(NULL);
	weft_task_queue_close(&queue);
	weft_control_close(&control);
	return 0;
}
