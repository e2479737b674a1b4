/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Accepts tasks, with back-pressure, and stores the durable ones.
 */
#include "coordination/work/submit.h"

#include <stdlib.h>
#include <string.h>
#include <weft/opts.h>
#include <weft/random.h>

static int open_submitter(struct weft_task_queue *queue)
{
	struct task_submitter *submitter;
	uint64_t first_id;
	int rc = weft_random_system(&first_id);

	if (rc < 0)
		return rc;
	submitter = calloc(1, sizeof *submitter + queue->opts.capacity * sizeof *submitter->submissions);
	if (!submitter)
		return weft_set_error(WEFT_ENOMEM, "no memory for the submissions of queue %s", queue->name);
	submitter->queue = queue;
	submitter->next_id = first_id;
	weft_list_init(&submitter->unused);
	weft_list_init(&submitter->waiting);
	for (unsigned int i = 0; i < queue->opts.capacity; i++) {
		submitter->submissions[i].submitter = submitter;
		weft_list_push_back(&submitter->unused, &submitter->submissions[i].link);
	}
	queue->submitter = submitter;
	return 0;
}

void weft__task_submitter_free(struct task_submitter *submitter)
{
	for (unsigned int i = 0; i < submitter->queue->opts.capacity; i++)
		free(submitter->submissions[i].copy.bytes);
	free(submitter);
}

void weft__task_submission_end(struct submission *submission, int status)
{
	struct task_submitter *submitter = submission->submitter;
	const struct weft_task_queue_opts *opts = &submitter->queue->opts;

	if (status < 0 && !submitter->status) {
		submitter->status = status;
		snprintf(submitter->error, sizeof submitter->error, "%s", weft_last_error());
	}
	if (submission->route)
		weft__task_route_put(submission);
	weft_list_push_front(&submitter->unused, &submission->link);
	submitter->pending--;
	if (opts->on_done)
		opts->on_done(submission->copy.record.task.id, status, opts->user);
}

static int store(struct weft_task_queue *queue, struct submission *submission);

static void on_stored(int status, const struct weft_config_result *result, void *user)
{
	struct submission *submission = user;
	struct weft_task_queue *queue = submission->submitter->queue;

	if (!weft__task_release(queue))
		return;
	queue->submitter->storing--;
	/* The outcome went with the session. Storing it again is safe, because a task may run twice. */
	if (status == -WEFT_EEXPIRED && store(queue, submission) == 0)
		return;
	/* Count it at once: the watch may lag, and the queue would seem to have room. */
	if (status == 0 && queue->backlog.watch && queue->backlog.revision < result->revision) {
		struct task_paths paths = task_paths_of(submission->copy.record.task.id);
		struct weft_config_entry entry = {paths.task, task_value(queue, &submission->copy.record),
						  result->revision, .created = result->revision};

		weft__task_backlog_apply(queue, &entry);
	}
	weft__task_submission_end(submission, status == -WEFT_ECONFLICT ? 0 : status); /* an earlier try stored it */
}

static int store(struct weft_task_queue *queue, struct submission *submission)
{
	struct task_paths paths = task_paths_of(submission->copy.record.task.id);
	struct weft_config_compare is_new = {.path = paths.task};
	struct weft_config_op op = {.path = paths.task, .value = task_value(queue, &submission->copy.record)};
	int rc = weft__task_commit(queue, (struct weft_config_txn){NULL, &is_new, 1, &op, 1, 0}, on_stored, submission);

	queue->submitter->storing += rc == 0;
	return rc;
}

static int check_room(struct weft_task_queue *queue, bool fast)
{
	const struct task_backlog *backlog = &queue->backlog;

	if (weft_list_empty(&queue->submitter->unused))
		return weft_set_error_static(WEFT_EAGAIN, "room, because the queue is full");
	if (fast)
		return queue->submitter->unfiltered ? 0 : weft__task_dispatch_open(queue->submitter);
	weft__task_backlog_follow(queue);
	if (backlog->status == -WEFT_EACCES || backlog->status == -WEFT_EUNREACHABLE)
		return weft_set_error(-backlog->status, "cannot read config:%s: %s", queue->ns,
				      weft_error_text(backlog->status));
	if (!backlog->watch)
		return weft_set_error_static(WEFT_EAGAIN, "the store, which needs a leader");
	if (backlog->count + queue->submitter->storing >= queue->opts.capacity)
		return weft_set_error_static(WEFT_EAGAIN, "room, because the queue is full");
	return 0;
}

static int try_submit(struct weft_task_queue *queue, struct task_record *record)
{
	struct task_submitter *submitter = queue->submitter;
	struct submission *submission;
	int rc = check_room(queue, record->task.fast);

	if (rc < 0)
		return rc;
	submission = WEFT_CONTAINER_OF(submitter->unused.next, struct submission, link);
	record->task.id = submitter->next_id++;
	rc = weft__task_copy(&submission->copy, record);
	if (rc == -WEFT_EPROTO)
		return weft_set_error(WEFT_EINVAL, "a task's input must be printable ASCII, 255 bytes at most");
	if (rc == 0 && !record->task.fast)
		rc = store(queue, submission);
	if (rc < 0)
		return rc;
	weft_list_remove(&submission->link);
	submitter->pending++;
	weft_metric_add(queue->metrics[TASKS_SUBMITTED], 1);
	if (record->task.fast)
		weft__task_dispatch(submission);
	return 0;
}

int weft_task_submit(struct weft_task_queue *queue, const struct weft_task *given, uint64_t deadline_ns, uint64_t *id)
{
	struct task_record record = {.task.size = sizeof record.task,
				     .attempts_max = (uint16_t)queue->opts.attempts_max,
				     .retry_delay_ms = (uint32_t)(queue->opts.retry_delay_ns / TASK_MS),
				     .locality_wait_ms = (uint32_t)(queue->opts.locality_wait_ns / TASK_MS)};
	struct weft_task *task = &record.task;
	int rc = weft_opts_take(task, sizeof *task, given, "weft_task");

	task->capabilities = task->capabilities ?: "";
	task->input = task->input ?: "";
	task->error = "";
	task->attempts = 0;
	if (rc == 0 && task->len_bytes > WEFT_TASK_DATA_MAX)
		rc = weft_set_error(WEFT_EMSGSIZE,
				    "a task's data must be 32 KiB at most: put larger input in the cache");
	if (rc == 0 && *task->capabilities)
		rc = weft__task_check_capabilities(task->capabilities);
	if (rc == 0 && !queue->submitter)
		rc = open_submitter(queue);
	while (rc == 0 && (rc = try_submit(queue, &record)) == -WEFT_EAGAIN && deadline_ns)
		rc = weft__task_turn(queue, deadline_ns, weft_last_error());
	if (rc == -WEFT_EAGAIN)
		return weft_set_error_static(WEFT_EAGAIN, "the queue is full, or is still being read: try again later");
	if (rc == 0 && id)
		*id = task->id;
	return rc;
}

int weft_task_queue_flush(struct weft_task_queue *queue, uint64_t deadline_ns)
{
	struct task_submitter *submitter = queue->submitter;
	int rc = 0;

	while (rc == 0 && submitter && submitter->pending)
		rc = weft__task_turn(queue, deadline_ns,
				     submitter->storing ? "the store, which may yet take the tasks"
							: "a worker to acknowledge the tasks");
	if (rc == 0 && submitter && submitter->status) {
		rc = weft_set_error(-submitter->status, "%s", submitter->error);
		submitter->status = 0;
	}
	return rc;
}
