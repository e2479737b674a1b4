/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One host's supervisor: connects the planner to the cluster (supervisor.c) and to real processes (process.c).
 */
#ifndef SUPERVISOR_SUPERVISOR_H
#define SUPERVISOR_SUPERVISOR_H

#include "supervisor/event_queue.h"
#include "supervisor/plan.h"
#include "supervisor/spawn.h"

#include <time.h>
#include <weft/metrics.h>

enum supervisor_metric {
	METRIC_PROCESSES,
	METRIC_STARTS,
	METRIC_FAILURES,
	METRIC_PROBE_FAILURES,
	METRIC_FENCES,
	METRIC_DROPPED_BYTES,
	SUPERVISOR_METRIC_COUNT
};

struct supervisor {
	struct planner planner;
	struct weft_control *control;
	struct weft_worker *worker;
	struct event_queue events;
	struct weft_metric *metrics[SUPERVISOR_METRIC_COUNT];
	struct weft_value *settings, *offer; /* offer: the host's record */
	char path[MODEL_PATH_BYTES];         /* of that record */
	struct account account;

	struct weft_config_watch *watch;
	struct weft_timer step;
	struct plan_batch batch;
	uint64_t seen_revision;    /* the model has all changes up to this one */
	uint64_t awaited_revision; /* of the last commit; no step before the model has it */
	bool is_committing;

	uint64_t lease, token, former_token;
	uint64_t renewed_ns; /* when the last successful renewal was sent, on CLOCK_BOOTTIME */
	struct weft_timer fence;
	timer_t watchdog;
	unsigned int running, leased; /* processes, and those of them that need the lease */

	struct weft_fd_watch stop;
	bool is_stopping;
	int error;
	char error_text[WEFT_ERROR_BYTES];
};

/* The planner's callbacks. */
void weft__process_start(struct planner *planner, const struct model_slot *slot, const struct tree_node *node);
void weft__process_stop(struct planner *planner, struct local_task *task, bool at_once);
void weft__process_release(struct planner *planner, struct local_task *task);

/* Sets `settings`, `account` and the grace time. An error names the line. */
int weft__supervisor_read_settings(struct supervisor *supervisor, const struct weft_yaml *file);
/* Plans a step soon. */
void weft__supervisor_wake(struct supervisor *supervisor);
/* After a change of `leased`, `renewed_ns` or the planner's token. */
void weft__supervisor_set_watchdog(struct supervisor *supervisor);
/* Logs a line and emits it as an event. service may be NULL. */
void weft__supervisor_report(struct supervisor *supervisor, const char *type, const char *service, const char *format,
			     ...) WEFT_PRINTF(4, 5);

#endif
