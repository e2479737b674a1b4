/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the verbs of `weft work` share.
 */
#ifndef WORK_WORK_H
#define WORK_WORK_H

#include "common/cluster.h"

#include <weft/tasks.h>

struct work_command {
	struct cluster cluster;
	const char *name;
	char **arguments; /* after the queue's name */
	int argument_count;
	struct weft_task_queue_opts opts;
	struct weft_task_serve_opts serve;
	struct weft_task task; /* to submit */
	struct weft_task_queue *queue;
	bool reads_lines;
	int failures; /* of submissions */
};

/* These return 0 or an error. */
int work_submit(struct work_command *command);
int work_serve(struct work_command *command);
int work_status(struct work_command *command);
/* The queue's on_done. */
void work_submitted(uint64_t id, int status, void *command);

#endif
