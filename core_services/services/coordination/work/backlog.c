/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows a queue's durable tasks in the store. Workers claim from this copy, and submitters count it for back-pressure.
 */
#include "coordination/work/queue.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <weft/log.h>

bool weft__task_parse_path(const char *path, uint64_t *id, bool *is_claim)
{
	const char *name = strchr(path, '/');

	if (!name++ || strspn(name, "0123456789abcdef") != 16)
		return false;
	*id = strtoull(name, NULL, 16);
	*is_claim = name[16];
	return !*is_claim || strcmp(name + 16, CLAIM_SUFFIX) == 0;
}

int weft__task_decode_stored(const struct weft_value *value, uint64_t id, struct task_record *out)
{
	int rc = weft__task_decode(value->bytes, value->type == WEFT_VALUE_BYTES ? value->len_bytes : 0, out);

	if (rc == 0 && out->task.id != id)
		return weft_set_error_static(WEFT_EPROTO, "the task is stored under another task's id");
	return rc;
}

static int compare_ids(const void *a, const void *b)
{
	uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;

	return (left > right) - (left < right);
}

static struct stored_task *add(struct task_backlog *backlog, uint64_t id, uint64_t created)
{
	struct stored_task *task = calloc(1, sizeof *task);
	struct weft_list *before = backlog->tasks.prev;

	if (task)
		*task = (struct stored_task){.id = id, .created = created};
	if (!task || !tsearch(task, &backlog->tree, compare_ids)) {
		free(task);
		return NULL;
	}
	while (before != &backlog->tasks && WEFT_CONTAINER_OF(before, struct stored_task, link)->created > created)
		before = before->prev;
	weft_list_push_front(before, &task->link);
	backlog->count++;
	return task;
}

static void drop(struct task_backlog *backlog, struct stored_task *task)
{
	tdelete(task, &backlog->tree, compare_ids);
	weft_list_remove(&task->link);
	backlog->count--;
	free(task->copy.bytes);
	free(task);
}

int weft__task_backlog_apply(struct weft_task_queue *queue, const struct weft_config_entry *entry)
{
	bool is_claim, exists = entry->value.type != WEFT_VALUE_NONE;
	struct stored_task *task, **found;
	struct task_record record;
	uint64_t id;

	if (!weft__task_parse_path(entry->path, &id, &is_claim))
		return 0;
	found = tfind(&id, &queue->backlog.tree, compare_ids);
	if (!found && (is_claim || !exists))
		return 0;
	task = found ? *found : add(&queue->backlog, id, entry->created);
	if (!task)
		return -WEFT_ENOMEM;
	if (is_claim) {
		task->is_claimed = exists;
	} else if (exists) {
		task->revision = entry->revision;
		task->is_readable = weft__task_decode_stored(&entry->value, id, &record) == 0;
		if (task->is_readable && weft__task_copy(&task->copy, &record) < 0)
			return -WEFT_ENOMEM;
	} else {
		drop(&queue->backlog, task);
		return 0;
	}
	/* Each worker times the back-off from when it sees the change, so clocks need not agree. */
	task->due_ns = weft_worker_now(queue->worker) + task_backoff_ns(&task->copy.record);
	task->is_scheduled = false;
	if (queue->server)
		weft__task_server_wake(queue->server);
	return 0;
}

static void clear(struct task_backlog *backlog)
{
	weft_config_watch_close(&backlog->watch);
	WEFT_LIST_FOR_EACH(at, &backlog->tasks)
		drop(backlog, WEFT_CONTAINER_OF(at, struct stored_task, link));
}

static void reload_later(struct weft_task_queue *queue, int status)
{
	if (status != queue->backlog.status)
		weft_log(WEFT_LOG_WARN, "work", "queue %s cannot read its tasks: %s; retrying", queue->name,
			 weft_error_text(status));
	queue->backlog.status = status;
	clear(&queue->backlog);
	weft_timer_set(queue->worker, &queue->backlog.reload, weft_worker_now(queue->worker) + TASK_RETRY_NS);
}

static void on_change(int status, const struct weft_config_change *change, void *user)
{
	struct weft_task_queue *queue = user;

	status = status ?: weft__task_backlog_apply(queue, &change->entry);
	if (status < 0)
		reload_later(queue, status);
	else
		queue->backlog.revision = change->entry.revision;
}

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	struct weft_task_queue *queue = user;

	return queue->is_closed ? -WEFT_ECLOSED : weft__task_backlog_apply(queue, entry);
}

static void on_loaded(int status, uint64_t as_of, void *user)
{
	struct weft_task_queue *queue = user;

	if (!weft__task_release(queue))
		return;
	if (status == 0)
		status = weft_config_watch(queue->control, queue->ns, TASK_PREFIX, as_of + 1, on_change, queue,
					   &queue->backlog.watch);
	if (status < 0) {
		reload_later(queue, status);
		return;
	}
	queue->backlog.status = 0;
	queue->backlog.revision = as_of;
	if (queue->server)
		weft__task_server_wake(queue->server);
}

static void load(struct weft_timer *timer, void *user)
{
	struct weft_task_queue *queue = user;
	struct weft_config_range range = {.ns = queue->ns, .prefix = TASK_PREFIX, .how = WEFT_CONFIG_LINEARIZABLE};
	int rc = weft_config_list_async(queue->control, &range, WEFT_NEVER, on_entry, on_loaded, queue);

	(void)timer;
	if (rc < 0)
		reload_later(queue, rc);
	else
		queue->references++;
}

void weft__task_backlog_follow(struct weft_task_queue *queue)
{
	if (queue->backlog.is_followed)
		return;
	queue->backlog.is_followed = true;
	weft_list_init(&queue->backlog.tasks);
	weft_timer_init(&queue->backlog.reload, load, queue);
	load(NULL, queue);
}

void weft__task_backlog_close(struct weft_task_queue *queue)
{
	if (!queue->backlog.is_followed)
		return;
	clear(&queue->backlog);
	weft_timer_cancel(queue->worker, &queue->backlog.reload);
}
