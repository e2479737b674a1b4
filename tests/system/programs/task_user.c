/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For test_work.py: one handle that serves its own tasks, and is then closed with tasks of both kinds unfinished.
 */
#include <stdio.h>
#include <weft/assert.h>
#include <weft/tasks.h>

#define TASKS 100

static struct weft_task_queue *queue;
static unsigned int acknowledged, held, done;

/* Tasks with data are never finished. Others fail their first attempt. */
static void on_task(const struct weft_task *task, void *user)
{
	(void)user;
	if (task->len_bytes) {
		held++;
	} else if (task->attempts == 1) {
		weft_task_fail(task, "the first attempt");
	} else {
		acknowledged++;
		weft_task_ack(task);
	}
}

static void on_done(uint64_t id, int status, void *user)
{
	(void)id, (void)user;
	WEFT_ASSERT(queue && status == 0);
	done++;
}

static int submit(bool fast, size_t len_bytes, uint64_t deadline_ns)
{
	struct weft_task task = {.size = sizeof task, .data = "x", .len_bytes = len_bytes, .fast = fast};

	return weft_task_submit(queue, &task, deadline_ns, NULL);
}

int main(void)
{
	struct weft_task_queue_opts opts;
	struct weft_task_serve_opts serve;
	struct weft_control *control;
	int rc;

	weft_task_queue_opts_init(&opts, sizeof opts);
	opts.capacity = 8;
	opts.retry_delay_ns = 0;
	opts.on_done = on_done;
	weft_task_serve_opts_init(&serve, sizeof serve);
	serve.slots = 4;
	serve.lease_ns = UINT64_C(3600000000000);
	serve.on_task = on_task;
	if (weft_control_open(NULL, WEFT_NEVER, &control) < 0 ||
	    weft_task_queue_open(control, "q", &opts, &queue) < 0 ||
	    weft_task_queue_serve(queue, &serve, WEFT_NEVER) < 0)
		return weft_fail(NULL);
	for (int i = 0; i < TASKS; i++)
		if (submit(i % 2, 0, WEFT_NEVER) < 0)
			return weft_fail(NULL);
	while (acknowledged < TASKS || done < TASKS)
		weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
	if (submit(false, 1, WEFT_NEVER) < 0 || submit(true, 1, WEFT_NEVER) < 0)
		return weft_fail(NULL);
	while (held < 2)
		weft_worker_turn(weft_control_worker(control), WEFT_NEVER);
	while ((rc = submit(true, 1, 0)) == 0)
		continue;
	weft_task_queue_close(&queue);
	printf("%u acknowledged, %s\n", acknowledged, weft_error_name(rc));
	fflush(stdout);
	weft_node_run(weft_control_node(control));
	weft_control_close(&control);
	return 0;
}
