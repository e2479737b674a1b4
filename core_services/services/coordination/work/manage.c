/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Listing, requeuing and removing stored tasks.
 */
#include "coordination/work/queue.h"

#include <stdlib.h>
#include <string.h>

/* A task is held back until the next entry shows whether it has a claim. */
struct listing {
	weft_task_list_fn *each;
	void *user;
	struct task_copy held;
	bool is_holding;
};

static int pass_on(struct listing *listing, const char *worker)
{
	if (!listing->is_holding)
		return 0;
	listing->is_holding = false;
	if (!worker)
		return listing->each(&listing->held.record.task, WEFT_TASK_WAITING, "", listing->user);
	listing->held.record.task.error = ""; /* the stored one is for the case that this worker is lost */
	return listing->each(&listing->held.record.task, WEFT_TASK_RUNNING, worker, listing->user);
}

static int on_entry(const struct weft_config_entry *entry, void *user)
{
	bool is_claim, is_dead = strncmp(entry->path, DEAD_PREFIX, strlen(DEAD_PREFIX)) == 0;
	struct listing *listing = user;
	struct task_record record;
	uint64_t id;
	int rc;

	if (!weft__task_parse_path(entry->path, &id, &is_claim))
		return 0;
	if (is_claim && entry->value.type == WEFT_VALUE_STRING && id == listing->held.record.task.id)
		return pass_on(listing, entry->value.string);
	rc = pass_on(listing, NULL);
	if (rc != 0 || is_claim)
		return rc;
	if (weft__task_decode_stored(&entry->value, id, &record) < 0) {
		struct weft_task task = {sizeof task, "", 0, "", "", .id = id, .error = weft_last_error()};

		return listing->each(&task, WEFT_TASK_UNREADABLE, "", listing->user);
	}
	if (is_dead)
		return listing->each(&record.task, WEFT_TASK_DEAD, "", listing->user);
	listing->is_holding = true;
	return weft__task_copy(&listing->held, &record);
}

int weft_task_queue_list(struct weft_task_queue *queue, uint64_t deadline_ns, weft_task_list_fn *each, void *user)
{
	struct weft_config_range range = {.ns = queue->ns, .prefix = "", .how = WEFT_CONFIG_LINEARIZABLE};
	struct listing listing = {.each = each, .user = user};
	int rc = weft_config_list(queue->control, &range, deadline_ns, on_entry, &listing, NULL);

	rc = rc ?: pass_on(&listing, NULL);
	free(listing.held.bytes);
	return rc;
}

int weft_task_requeue(struct weft_task_queue *queue, uint64_t id, uint64_t deadline_ns)
{
	struct task_paths paths = task_paths_of(id);
	struct weft_config_entry *entry;
	struct task_record record;
	int rc = weft_config_fetch(queue->control, queue->ns, paths.dead, WEFT_CONFIG_LINEARIZABLE, deadline_ns,
				   &entry);

	if (rc == -WEFT_ENOENT)
		return weft_set_error(WEFT_ENOENT, "queue %s has no dead letter %016" PRIx64, queue->name, id);
	if (rc < 0)
		return rc;
	rc = weft__task_decode_stored(&entry->value, id, &record);
	if (rc == 0) {
		struct weft_config_compare compare = {.path = paths.dead, .revision = entry->revision};
		struct weft_config_op ops[] = {{.path = paths.task}, {WEFT_CONFIG_DELETE, .path = paths.dead}};
		struct weft_config_txn txn = {queue->ns, &compare, 1, ops, 2, 0};

		record.task.attempts = 0;
		record.task.fast = false;
		ops[0].value = task_value(queue, &record);
		rc = weft_config_commit(queue->control, &txn, deadline_ns, NULL);
	}
	free(entry);
	return rc;
}

int weft_task_remove(struct weft_task_queue *queue, uint64_t id, uint64_t deadline_ns)
{
	struct task_paths paths = task_paths_of(id);
	struct weft_config_op ops[] = {{WEFT_CONFIG_DELETE_PREFIX, .path = paths.task},
				       {WEFT_CONFIG_DELETE, .path = paths.dead}};
	struct weft_config_txn txn = {.ns = queue->ns, .ops = ops, .op_count = 2};
	struct weft_config_result result;
	int rc = weft_config_commit(queue->control, &txn, deadline_ns, &result);

	if (rc == 0 && !result.changes)
		return weft_set_error(WEFT_ENOENT, "queue %s has no task %016" PRIx64, queue->name, id);
	return rc;
}
