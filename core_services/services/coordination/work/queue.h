/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the parts of a work queue's handle share.
 */
#ifndef WORK_QUEUE_H
#define WORK_QUEUE_H

#include "coordination/work/record.h"

#include <inttypes.h>
#include <stdio.h>
#include <weft/config.h>
#include <weft/events.h>
#include <weft/metrics.h>
#include <weft/route.h>

#define TASK_MS UINT64_C(1000000)
#define TASK_DAY_NS (86400000 * TASK_MS)
#define TASK_RETRY_NS (200 * TASK_MS) /* after the store has refused a call */

/* Paths in the queue's namespace. A claim sorts right after its task. */
#define TASK_PREFIX "tasks/"
#define DEAD_PREFIX "dead/"
#define CLAIM_SUFFIX ".claim"

struct task_paths {
	char task[32], claim[32], dead[32];
};

enum task_request { TASK_REQUEST_RUN };

/* A worker's reply to a fast task: one of these, its slots (2 bytes, little-endian), and a text. */
enum task_outcome {
	TASK_ACKED,
	TASK_FAILED,      /* the text is the reason */
	TASK_BUSY,        /* no slot is free */
	TASK_DECLINED,    /* it lacks a capability or the input; the text is its capabilities */
	TASK_NEEDS_TOKEN, /* an older submitter takes it for TASK_FAILED, and shows the text */
};
#define TASK_REPLY_BYTES 3

enum task_metric { TASKS_SUBMITTED, TASKS_ACKED, TASKS_FAILED, TASKS_DEAD, TASKS_RUNNING, TASK_METRIC_COUNT };

/* A record, and the bytes that it points into. The buffer is reused, so that fast tasks need no allocation. */
struct task_copy {
	struct task_record record;
	uint8_t *bytes;
	size_t len_bytes, size_bytes;
};

/* A durable task, as the store has it. */
struct stored_task {
	uint64_t id; /* first: the key of the tree */
	struct weft_list link;
	struct task_copy copy;
	uint64_t created, revision;
	uint64_t due_ns; /* when this worker may claim it */
	bool is_readable, is_claimed;
	bool is_scheduled; /* due_ns has the delays for load and locality */
};

/* A copy of the queue's durable tasks, which a watch keeps current. */
struct task_backlog {
	struct weft_list tasks; /* oldest first */
	void *tree;
	unsigned int count;
	uint64_t revision;
	struct weft_config_watch *watch; /* NULL until the copy is complete */
	struct weft_timer reload;
	bool is_followed;
	int status; /* of the last attempt to load it */
};

/* An event that weftd could not take yet, as after the link to it was closed for being idle. */
struct task_event {
	const char *type;
	char id[17], text[WEFT_TASK_TEXT_MAX + 100];
};
#define TASK_EVENTS_MAX 16

struct weft_task_queue {
	struct weft_control *control;
	struct weft_worker *worker;
	struct weft_task_queue_opts opts;
	char name[49], ns[56], workers[64]; /* workers: their name in the registry */
	struct weft_channel *channel;
	struct weft_events *events;
	struct task_event unsent[TASK_EVENTS_MAX];
	unsigned int unsent_count;
	uint64_t dropped_count; /* events that did not fit in unsent, and that no work.dropped has reported yet */
	struct weft_timer emit_timer;
	struct weft_metric *metrics[TASK_METRIC_COUNT];
	struct task_backlog backlog;
	struct task_submitter *submitter; /* each NULL until it is used */
	struct task_server *server;
	unsigned int references; /* the application's, and one for each callback to come */
	bool is_closed;
	uint64_t token[TASK_TOKEN_BYTES / 8], token_revision; /* as last read; revision 0: never */
	uint8_t scratch[TASK_RECORD_MAX];
};

static inline struct task_paths task_paths_of(uint64_t id)
{
	struct task_paths paths;

	snprintf(paths.task, sizeof paths.task, TASK_PREFIX "%016" PRIx64, id);
	snprintf(paths.claim, sizeof paths.claim, TASK_PREFIX "%016" PRIx64 CLAIM_SUFFIX, id);
	snprintf(paths.dead, sizeof paths.dead, DEAD_PREFIX "%016" PRIx64, id);
	return paths;
}

/* Valid until the next call. */
static inline struct weft_value task_value(struct weft_task_queue *queue, const struct task_record *record)
{
	return weft_value_bytes(queue->scratch, weft__task_encode(record, queue->scratch));
}

/* queue.c */
/* Drops a reference. False: the handle is closed, and must not be touched. */
bool weft__task_release(struct weft_task_queue *queue);
/* One turn of the worker for a call that waits for `what`, or why it must give up. */
int weft__task_turn(struct weft_task_queue *queue, uint64_t deadline_ns, const char *what);
int weft__task_commit(struct weft_task_queue *queue, struct weft_config_txn txn, weft_config_done_fn *done, void *user);
/* Counts a failed attempt (TASKS_FAILED) or a dead letter (TASKS_DEAD), and emits its event. */
void weft__task_report(struct weft_task_queue *queue, enum task_metric what, const struct weft_task *task);
/* record must not point into copy. */
int weft__task_copy(struct task_copy *copy, const struct task_record *record);
int weft__task_check_capabilities(const char *capabilities);

/* backlog.c */
void weft__task_backlog_follow(struct weft_task_queue *queue);
/* Applies a change. -WEFT_ENOMEM. */
int weft__task_backlog_apply(struct weft_task_queue *queue, const struct weft_config_entry *entry);
void weft__task_backlog_close(struct weft_task_queue *queue);
/* Reads what follows a path's prefix. False if that names neither a task nor a claim. */
bool weft__task_parse_path(const char *path, uint64_t *id, bool *is_claim);
int weft__task_decode_stored(const struct weft_value *value, uint64_t id, struct task_record *out);

/* dispatch.c, submit.c and serve.c. Each part is stopped at close, and freed after the last callback. */
void weft__task_submitter_stop(struct task_submitter *submitter);
void weft__task_submitter_free(struct task_submitter *submitter);
void weft__task_server_stop(struct task_server *server);
void weft__task_server_free(struct task_server *server);
/* claim.c: there may be a task to claim. */
void weft__task_server_wake(struct task_server *server);

/* access.c */
/* Whether this process may submit. Returns as weft_control_authorize. */
int weft__task_authorize(const struct weft_task_queue *queue);
/* Updates queue->token from the local copy of the store. If that fails, the last one stays. */
int weft__task_read_token(struct weft_task_queue *queue);

#endif
