/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The submitting side of a handle.
 */
#ifndef WORK_SUBMIT_H
#define WORK_SUBMIT_H

#include "coordination/work/queue.h"

/* What a submitter has learned about a worker from its replies. */
struct task_target {
	uint64_t token, seen_ns, paused_until_ns;
	unsigned int slots, outstanding;
	bool needs_token;  /* an older worker could not decode one */
	bool has_declined; /* so its capabilities are known */
	char capabilities[WEFT_TASK_TEXT_MAX + 1];
};
#define TASK_TARGETS_MAX 1024 /* as many as a name has instances */

/* To the workers that have these capabilities. A route uses only some instances, so one route for all might miss them. */
struct task_route {
	struct weft_list link;
	struct weft_route *route;
	uint64_t busy_pass; /* the last pass that found all its workers busy */
	unsigned int task_count;
	char capabilities[WEFT_TASK_TEXT_MAX + 1];
};

struct submission {
	struct weft_list link; /* unused, or waiting for a worker */
	struct task_submitter *submitter;
	struct task_copy copy;
	struct task_route *route; /* filtered by its capabilities, or NULL */
	struct task_target *target;
	uint64_t due_ns, local_until_ns;
	uint64_t declined; /* a bit for each target that lacks its input, modulo 64 */
	char error[WEFT_TASK_TEXT_MAX + 1];
};

struct task_submitter {
	struct weft_task_queue *queue;
	uint64_t next_id;
	struct weft_list unused, waiting;
	unsigned int pending, storing, dead_letters;
	int status; /* for the next flush */
	char error[WEFT_ERROR_BYTES];
	struct weft_list routes;
	struct task_route *unfiltered; /* NULL before the first fast task */
	uint64_t pass;                 /* counts the passes over the waiting tasks */
	struct weft_timer tick;
	unsigned int route_count, target_count;
	struct task_target targets[TASK_TARGETS_MAX];
	struct submission submissions[];
};

/* submit.c. An error status comes with the last error. */
void weft__task_submission_end(struct submission *submission, int status);
/* dispatch.c */
int weft__task_dispatch_open(struct task_submitter *submitter);
void weft__task_route_put(struct submission *submission);
void weft__task_dispatch(struct submission *submission);

#endif
