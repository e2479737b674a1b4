/* SPDX-License-Identifier: Apache-2.0 */
/*
 * task_workers COUNT: that many workers of the queue "q", which acknowledge every task. Each is a node with a thread of its own, and
 * serves on a worker that the main thread has attached.
 */
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>
#include <weft/tasks.h>
#include <weft/weft.h>

static void on_task(const struct weft_task *task, void *user)
{
	(void)user;
	weft_task_ack(task);
}

int main(int argc, char **argv)
{
	struct weft_task_serve_opts serve;
	struct weft_control_opts opts;
	struct weft_task_queue *queue;
	struct weft_node_opts node;
	struct weft_control *control;

	for (long left = strtol(argv[argc - 1], NULL, 10); left > 1 && fork() > 0; left--)
		continue;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	weft_node_opts_init(&node, sizeof node);
	node.idle = WEFT_IDLE_BLOCK;
	node.pages = WEFT_PAGES_SMALL;
	weft_control_opts_init(&opts, sizeof opts);
	weft_task_serve_opts_init(&serve, sizeof serve);
	serve.on_task = on_task;
	if (weft_node_open(&node, &opts.node) < 0 || weft_attach(opts.node, "main", &opts.worker) < 0 ||
	    weft_control_open(&opts, WEFT_NEVER, &control) < 0 ||
	    weft_task_queue_open(control, "q", NULL, &queue) < 0 ||
	    weft_task_queue_serve(queue, &serve, WEFT_NEVER) < 0)
		return weft_fail(NULL);
	for (;;)
		weft_worker_turn(opts.worker, WEFT_NEVER);
}
