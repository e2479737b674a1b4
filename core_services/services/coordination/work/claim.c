/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Claims durable tasks, and records their results. A claim is a key under the worker's lease, so it goes if the worker does. The
 * same transaction counts the attempt, so a task that kills its workers runs out of attempts too.
 */
#include "coordination/work/serve.h"

#include <weft/hash.h>
#include <weft/log.h>

#define LOST_WORKER "no acknowledgement: the worker's lease expired"
#define LOAD_DELAY_NS (20 * TASK_MS) /* times the share of slots in use: the least loaded worker claims first */
#define JITTER_NS TASK_MS            /* so that equal workers seldom claim at once */

void weft__task_server_wake(struct task_server *server)
{
	weft_timer_set(server->queue->worker, &server->timer, server->paused_until_ns);
}

void weft__task_back_off(struct task_server *server, int status)
{
	if (status != server->store_status)
		weft_log(WEFT_LOG_WARN, "work", "queue %s cannot update its tasks: %s; retrying", server->queue->name,
			 weft_last_error());
	server->store_status = status;
	server->paused_until_ns = weft_worker_now(server->queue->worker) + TASK_RETRY_NS;
	weft__task_server_wake(server);
}

/* ---- the lease ---- */

static void drop_lease(struct task_server *server)
{
	weft_config_keeper_close(&server->keeper);
	server->lease = 0;
	weft__task_server_wake(server);
}

static void on_lease_status(int status, void *user)
{
	if (status == -WEFT_EEXPIRED || status == -WEFT_EACCES)
		drop_lease(user);
}

int weft__task_keep_lease(struct task_server *server, uint64_t lease)
{
	int rc = weft_config_lease_keep(server->queue->control, lease, on_lease_status, server, &server->keeper);

	server->lease = rc == 0 ? lease : 0;
	return rc;
}

static void on_granted(int status, const struct weft_config_result *result, void *user)
{
	struct task_server *server = user;

	if (!weft__task_release(server->queue))
		return;
	server->is_granting = false;
	status = status ?: weft__task_keep_lease(server, result->lease);
	if (status < 0)
		weft__task_back_off(server, status);
	weft__task_server_wake(server);
}

static void replace_lease(struct task_server *server)
{
	struct weft_task_queue *queue = server->queue;
	int rc = weft_config_lease_grant_async(queue->control, server->opts.lease_ns, WEFT_NEVER, on_granted, server);

	if (rc < 0)
		weft__task_back_off(server, rc);
	server->is_granting = rc == 0;
	queue->references += rc == 0;
}

/* ---- results ---- */

static bool is_spent(const struct task_record *record)
{
	return record->task.attempts >= record->attempts_max;
}

static void record_later(struct task_slot *slot, int status)
{
	weft_list_push_back(&slot->server->unrecorded, &slot->link);
	weft__task_back_off(slot->server, status);
}

static void on_recorded(int status, const struct weft_config_result *result, void *user)
{
	struct task_slot *slot = user;
	struct weft_task_queue *queue = slot->server->queue;

	(void)result;
	if (!weft__task_release(queue))
		return;
	if (status < 0 && status != -WEFT_ECONFLICT) {
		record_later(slot, status);
		return;
	}
	if (status == 0 && slot->has_failed && is_spent(&slot->copy.record))
		weft__task_report(queue, TASKS_DEAD, &slot->copy.record.task);
	weft__task_slot_free(slot);
}

/* An acknowledgement counts even if the claim was lost. A failure counts only if nobody has touched the task since. */
void weft__task_record_result(struct task_slot *slot)
{
	struct weft_task_queue *queue = slot->server->queue;
	struct task_record *record = &slot->copy.record;
	struct task_paths paths = task_paths_of(record->task.id);
	struct weft_config_compare is_unchanged = {.path = paths.task, .revision = slot->revision};
	struct weft_config_op ops[] = {{WEFT_CONFIG_DELETE, .path = paths.claim},
				       {WEFT_CONFIG_DELETE, .path = paths.dead},
				       {WEFT_CONFIG_DELETE, .path = paths.task}};
	int rc;

	if (slot->has_failed) {
		struct weft_config_op *op = &ops[is_spent(record) ? 1 : 2];

		record->task.error = slot->error;
		op->action = WEFT_CONFIG_SET;
		op->value = task_value(queue, record);
	}
	rc = weft__task_commit(queue, (struct weft_config_txn){NULL, &is_unchanged, slot->has_failed, ops, 3, 0},
			       on_recorded, slot);
	if (rc < 0)
		record_later(slot, rc);
}

/* ---- claims ---- */

static void on_claimed(int status, const struct weft_config_result *result, void *user)
{
	struct task_slot *slot = user;
	struct task_server *server = slot->server;

	if (!weft__task_release(server->queue))
		return;
	if (status == 0) {
		server->store_status = 0;
		slot->revision = result->revision;
		weft__task_slot_run(slot, &slot->copy.record.task);
		return;
	}
	if (status != -WEFT_ECONFLICT)
		weft__task_back_off(server, status);
	/* The lease has ended, or the session has, and then the claim may have been made: it must not be kept alive. */
	if (status == -WEFT_EEXPIRED)
		drop_lease(server);
	weft__task_slot_free(slot);
}

static int claim(struct task_slot *slot)
{
	struct weft_task_queue *queue = slot->server->queue;
	struct task_paths paths = task_paths_of(slot->copy.record.task.id);
	const char *node = weft_node_name(weft_control_node(queue->control));
	struct weft_config_compare compares[] = {{.path = paths.task, .revision = slot->revision},
						 {.path = paths.claim}};
	struct weft_config_op ops[] = {{WEFT_CONFIG_SET, paths.claim, weft_value_string(node), slot->server->lease},
				       {.path = paths.task}};
	struct task_record stored;

	slot->copy.record.task.attempts++;
	stored = slot->copy.record;
	stored.task.error = LOST_WORKER; /* true, unless a result replaces it */
	ops[1].value = task_value(queue, &stored);
	return weft__task_commit(queue, (struct weft_config_txn){NULL, compares, 2, ops, 2, 0}, on_claimed, slot);
}

static void take(struct task_server *server, struct stored_task *task)
{
	struct task_slot *slot = weft__task_slot_take(server);
	int rc = weft__task_copy(&slot->copy, &task->copy.record);

	/* By then the watch has usually shown who won. If not, a second claim only conflicts. */
	task->due_ns = weft_worker_now(server->queue->worker) + TASK_RETRY_NS;
	slot->revision = task->revision;
	server->has_claimed_last = true;
	if (rc == 0 && is_spent(&slot->copy.record)) { /* the worker of its last attempt was lost */
		slot->has_failed = true;
		snprintf(slot->error, sizeof slot->error, "%s", slot->copy.record.task.error);
		weft__task_record_result(slot);
		return;
	}
	rc = rc ?: claim(slot);
	if (rc < 0) {
		weft__task_back_off(server, rc);
		weft__task_slot_free(slot);
	}
}

/* Delay scheduling (Zaharia et al., 2010): a worker that is less suited to a task lets others have it first. */
static void schedule(struct task_server *server, struct stored_task *task, uint64_t now_ns)
{
	const struct task_record *record = &task->copy.record;
	uint64_t seed = weft_node_incarnation(weft_control_node(server->queue->control));

	task->is_scheduled = true;
	if (!weft__task_capable(server->capabilities, record->task.capabilities))
		task->due_ns = WEFT_NEVER;
	else if (*record->task.input && !task_has_input(server, &record->task))
		task->due_ns = now_ns + record->locality_wait_ms * TASK_MS;
	else
		task->due_ns += LOAD_DELAY_NS * server->busy / server->opts.slots +
				weft_hash_u64(task->id ^ seed) % JITTER_NS;
}

void weft__task_claim_next(struct weft_timer *timer, void *user)
{
	struct task_server *server = user;
	struct weft_task_queue *queue = server->queue;
	uint64_t now_ns = weft_worker_now(queue->worker), next_ns = WEFT_NEVER;

	while (!weft_list_empty(&server->unrecorded) && now_ns >= server->paused_until_ns)
		weft__task_record_result(
			WEFT_CONTAINER_OF(weft_list_pop_front(&server->unrecorded), struct task_slot, link));
	if (server->is_accepting && !server->lease && !server->is_granting)
		replace_lease(server);
	if (!server->is_accepting || !server->lease || !queue->backlog.watch)
		return;
	WEFT_LIST_FOR_EACH(at, &queue->backlog.tasks) {
		struct stored_task *task = WEFT_CONTAINER_OF(at, struct stored_task, link);

		if (server->busy == server->opts.slots || now_ns < server->paused_until_ns)
			return;
		/* Durable and fast tasks take turns. */
		if (server->has_claimed_last && now_ns < weft__task_reserved_until_ns(server)) {
			next_ns = weft__task_reserved_until_ns(server);
			break;
		}
		if (task->is_claimed || !task->is_readable)
			continue;
		if (task->due_ns <= now_ns && !task->is_scheduled)
			schedule(server, task, now_ns);
		if (task->due_ns <= now_ns)
			take(server, task);
		next_ns = task->due_ns < next_ns ? task->due_ns : next_ns;
	}
	if (next_ns != WEFT_NEVER && !weft_timer_is_set(timer))
		weft_timer_set(queue->worker, timer, next_ns);
}
