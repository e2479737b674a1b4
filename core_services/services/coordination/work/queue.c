/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing a work queue, and its metrics and events.
 */
#include "coordination/work/queue.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>
#include <weft/log.h>
#include <weft/opts.h>

#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

void weft_task_queue_opts_init(struct weft_task_queue_opts *opts, size_t size)
{
	static const struct weft_task_queue_opts defaults = {.capacity = 1024,
							     .attempts_max = 3,
							     .retry_delay_ns = 1000 * TASK_MS,
							     .locality_wait_ns = 1000 * TASK_MS,
							     .timeout_ns = 60000 * TASK_MS};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static int check(const char *name, const struct weft_task_queue_opts *opts)
{
	if (!name || !*name || strlen(name) > 48 || name[strspn(name, NAME_CHARACTERS)])
		return weft_set_error(WEFT_EINVAL, "a queue's name must be 1 to 48 of A-Z, a-z, 0-9, '.', '_' and '-'");
	if (!opts->capacity || opts->capacity > 65536)
		return weft_set_error(WEFT_EINVAL, "queue %s: the capacity must be 1 to 65536", name);
	if (!opts->attempts_max || opts->attempts_max > UINT16_MAX)
		return weft_set_error(WEFT_EINVAL, "queue %s: the number of attempts must be 1 to 65535", name);
	if (opts->retry_delay_ns > TASK_DAY_NS || opts->locality_wait_ns > TASK_DAY_NS)
		return weft_set_error(WEFT_EINVAL, "queue %s: the retry delay and locality wait must be a day at most",
				      name);
	return opts->timeout_ns ? 0 : weft_set_error(WEFT_EINVAL, "queue %s: the timeout must not be 0", name);
}

int weft__task_check_capabilities(const char *capabilities)
{
	if (strlen(capabilities) <= WEFT_TASK_TEXT_MAX && !capabilities[strspn(capabilities, NAME_CHARACTERS ",=:/+")])
		return 0;
	return weft_set_error(WEFT_EINVAL,
			      "capabilities must be a list such as gpu,avx2: no spaces, 255 bytes at most");
}

static int open_metrics(struct weft_task_queue *queue)
{
	static const char *const rows[TASK_METRIC_COUNT][2] = {
		[TASKS_SUBMITTED] = {"work_submitted_total", "Tasks that this process submitted."},
		[TASKS_ACKED] = {"work_acknowledged_total", "Tasks that this process acknowledged."},
		[TASKS_FAILED] = {"work_failed_total", "Attempts that this process failed."},
		[TASKS_DEAD] = {"work_dead_total", "Tasks that this process found to have no attempts left."},
		[TASKS_RUNNING] = {"work_running", "Slots of this worker that are in use."},
	};
	struct weft_label label = {"queue", queue->name};
	int rc = 0;

	for (int i = 0; rc == 0 && i < TASK_METRIC_COUNT; i++) {
		struct weft_metric_opts opts = {.size = sizeof opts,
						.name = rows[i][0],
						.help = rows[i][1],
						.type = i == TASKS_RUNNING ? WEFT_METRIC_GAUGE : WEFT_METRIC_COUNTER,
						.label_count = 1,
						.labels = &label};

		rc = weft_metric_open(&opts, &queue->metrics[i]);
	}
	return rc;
}

/* False: weftd cannot take it yet. It is a batch of its own, so that rules which deny its type cost no other event. */
static bool report_dropped(struct weft_task_queue *queue)
{
	char text[128];
	struct weft_event event = {.type = "work.dropped", .correlation = queue->name, .data = text};

	if (!queue->dropped_count)
		return true;
	event.len_bytes = (size_t)snprintf(text, sizeof text, "queue %s dropped %" PRIu64 " events", queue->name,
					   queue->dropped_count);
	if (weft_events_emit(queue->events, &event, 1, 0, NULL) == -WEFT_EAGAIN)
		return false;
	queue->dropped_count = 0;
	return true;
}

static void emit_unsent(struct weft_timer *timer, void *user)
{
	struct weft_task_queue *queue = user;
	struct weft_event batch[TASK_EVENTS_MAX] = {0};

	for (unsigned int i = 0; i < queue->unsent_count; i++) {
		const struct task_event *event = &queue->unsent[i];

		batch[i] = (struct weft_event){event->type, event->id, event->text, .len_bytes = strlen(event->text)};
	}
	if (weft_events_emit(queue->events, batch, queue->unsent_count, 0, NULL) != -WEFT_EAGAIN)
		queue->unsent_count = 0;
	if (queue->unsent_count || !report_dropped(queue))
		weft_timer_set(queue->worker, timer, weft_worker_now(queue->worker) + TASK_RETRY_NS);
}

int weft_task_queue_open(struct weft_control *control, const char *name, const struct weft_task_queue_opts *given,
			 struct weft_task_queue **out)
{
	struct weft_task_queue_opts opts;
	struct weft_task_queue *queue;
	int rc = WEFT_OPTS_TAKE(weft_task_queue_opts, &opts, given) ?: check(name, &opts);

	if (rc < 0)
		return rc;
	queue = calloc(1, sizeof *queue);
	if (!queue)
		return weft_set_error(WEFT_ENOMEM, "no memory for queue %s", name);
	queue->control = control;
	queue->worker = weft_control_worker(control);
	queue->opts = opts;
	queue->references = 1;
	weft_timer_init(&queue->emit_timer, emit_unsent, queue);
	snprintf(queue->name, sizeof queue->name, "%s", name);
	snprintf(queue->ns, sizeof queue->ns, "work.%s", name);
	snprintf(queue->workers, sizeof queue->workers, "work.%s/workers", name);
	rc = weft_channel_open(weft_control_node(control), queue->ns, NULL, &queue->channel);
	rc = rc ?: weft_events_open(control, &queue->events) ?: open_metrics(queue);
	if (rc < 0) {
		weft_task_queue_close(&queue);
		return rc;
	}
	emit_unsent(&queue->emit_timer, queue); /* connects, so that a short-lived process loses no event */
	*out = queue;
	return 0;
}

void weft_task_queue_close(struct weft_task_queue **queue_ptr)
{
	struct weft_task_queue *queue = *queue_ptr;

	*queue_ptr = NULL;
	if (!queue || weft_worker_forked(queue->worker))
		return;
	queue->is_closed = true;
	if (queue->server)
		weft__task_server_stop(queue->server);
	if (queue->submitter)
		weft__task_submitter_stop(queue->submitter);
	weft__task_backlog_close(queue);
	if (queue->channel)
		weft_channel_close(&queue->channel);
	if (queue->unsent_count || queue->dropped_count)
		emit_unsent(&queue->emit_timer, queue);
	if (queue->unsent_count || queue->dropped_count)
		weft_log(WEFT_LOG_ERROR, "work",
			 "queue %s: %" PRIu64 " events are lost, because weftd has not taken them", queue->name,
			 queue->unsent_count + queue->dropped_count);
	weft_timer_cancel(queue->worker, &queue->emit_timer);
	weft_events_close(&queue->events);
	for (int i = 0; i < TASK_METRIC_COUNT; i++)
		weft_metric_close(&queue->metrics[i]);
	weft__task_release(queue);
}

bool weft__task_release(struct weft_task_queue *queue)
{
	if (--queue->references)
		return !queue->is_closed;
	WEFT_ASSERT(queue->is_closed);
	if (queue->server)
		weft__task_server_free(queue->server);
	if (queue->submitter)
		weft__task_submitter_free(queue->submitter);
	free(queue);
	return false;
}

int weft__task_turn(struct weft_task_queue *queue, uint64_t deadline_ns, const char *what)
{
	if (deadline_ns != WEFT_NEVER && weft_clock_now(weft_clock_real()) >= deadline_ns)
		return weft_set_error(WEFT_ETIMEDOUT, "queue %s: timed out waiting for %s", queue->name, what);
	if (!weft_worker_is_owner(queue->worker) || weft_worker_in_callback(queue->worker))
		return weft_set_error(WEFT_EINVAL, "queue %s: cannot wait inside a callback or on another thread",
				      queue->name);
	weft_worker_turn(queue->worker, deadline_ns);
	return 0;
}

int weft__task_commit(struct weft_task_queue *queue, struct weft_config_txn txn, weft_config_done_fn *done, void *user)
{
	int rc;

	txn.ns = queue->ns;
	rc = weft_config_commit_async(queue->control, &txn, WEFT_NEVER, done, user);
	queue->references += rc == 0;
	return rc;
}

void weft__task_report(struct weft_task_queue *queue, enum task_metric what, const struct weft_task *task)
{
	struct task_event *event = &queue->unsent[queue->unsent_count];

	weft_metric_add(queue->metrics[what], 1);
	if (queue->unsent_count == TASK_EVENTS_MAX) { /* no task waits for its event */
		queue->dropped_count++;
		return;
	}
	queue->unsent_count++;
	event->type = what == TASKS_DEAD ? "work.dead" : "work.failed";
	snprintf(event->id, sizeof event->id, "%016" PRIx64, task->id);
	snprintf(event->text, sizeof event->text, "queue %s attempt %u: %s", queue->name, task->attempts, task->error);
	emit_unsent(&queue->emit_timer, queue);
}

int weft__task_copy(struct task_copy *copy, const struct task_record *record)
{
	size_t len_bytes = weft__task_encode(record, NULL);

	if (len_bytes > copy->size_bytes) {
		uint8_t *bytes = realloc(copy->bytes, len_bytes);

		if (!bytes)
			return weft_set_error_static(WEFT_ENOMEM, "no memory for a task");
		copy->bytes = bytes;
		copy->size_bytes = len_bytes;
	}
	copy->len_bytes = weft__task_encode(record, copy->bytes);
	return weft__task_decode(copy->bytes, len_bytes, &copy->record);
}
