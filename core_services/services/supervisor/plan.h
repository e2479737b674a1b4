/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What one host's supervisor does next, given its model and its processes. Pure, and level-triggered: a step that is lost is
 * planned again.
 *
 * There is no leader. Each host computes the same placement and claims its own part by compare-and-set. A process starts only
 * once its slot says so, and a slot passes to another host only when its own host gives it up or must have stopped it.
 */
#ifndef SUPERVISOR_PLAN_H
#define SUPERVISOR_PLAN_H

#include "supervisor/model.h"

#include <weft/list.h>

#define BATCH_MAX 64

/* A local process, from its start until its slot records its end. */
struct local_task {
	struct weft_list link;
	struct instance_name name;
	uint64_t epoch;
	int pid;
	bool is_ready, has_exited;
	bool is_stopping; /* as planned, so its exit is no failure */
	bool was_fenced;  /* killed because the lease was in doubt */
};

/* One transaction. Each write is conditional on its path's revision. */
struct plan_batch {
	struct weft_config_txn txn;
	struct weft_config_compare compares[2 * BATCH_MAX + 1];
	struct weft_config_op ops[BATCH_MAX];
	struct weft_value *values[BATCH_MAX];
	char paths[2 * BATCH_MAX + 1][MODEL_PATH_BYTES];
	bool has_service;
	char failed_service[TREE_NAME_MAX + 1]; /* that it takes past its restart limit */
};

struct planner {
	struct model model;
	struct weft_list tasks;
	char host[HOST_NAME_BYTES];
	uint64_t token; /* 0 while the lease is in doubt: nothing is claimed or started */
	uint64_t grace_ns, now_ns, wall_ns;
	uint64_t wake_ns; /* set by a step: when a back-off, or the wait for another host, ends */
	/* Adds a task, which has exited if it cannot be started. */
	void (*start)(struct planner *planner, const struct model_slot *slot, const struct tree_node *process);
	/* May be repeated. */
	void (*stop)(struct planner *planner, struct local_task *task, bool at_once);
	/* Removes a task that has exited. */
	void (*release)(struct planner *planner, struct local_task *task);
};

#define TASK_OF(at) WEFT_CONTAINER_OF(at, struct local_task, link)

/* Per-host instances cannot run twice, so they outlive the lease. */
static inline bool needs_lease(const struct local_task *task)
{
	return *task->name.id != '@';
}

/* Starts and stops tasks, and fills a cleared batch; its transaction may be empty. -WEFT_ENOMEM. */
int weft__plan_step(struct planner *planner, struct plan_batch *batch);
void weft__batch_clear(struct plan_batch *batch);
/* The lease is in doubt: kills the tasks that another host may take over. */
void weft__plan_fence(struct planner *planner);

#endif
