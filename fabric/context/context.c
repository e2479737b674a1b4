/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Access to a worker's context from its own thread and from others.
 */
#include "context/context.h"

struct weft__context *weft__context_of(struct weft_worker *worker)
{
	return weft_worker_user(worker);
}

int weft__context_check_thread(struct weft__context *context, const char *what)
{
	int rc = weft__node_fork_check(context->node);

	/* The workers of a simulation belong to whichever thread runs it. */
	return rc < 0 || context->node->simulation ? rc : weft_worker_check_owner(context->worker, what);
}

void weft__context_retry_soon(struct weft__context *context)
{
	weft__context_retry_by(context, weft_worker_now(context->worker) + context->retry.wait_ns);
}

void weft__context_retry_by(struct weft__context *context, uint64_t due_ns)
{
	if (!weft_timer_is_set(&context->retry.timer) || context->retry.timer.deadline_ns > due_ns)
		weft_timer_set(context->worker, &context->retry.timer, due_ns);
}

void weft__context_run(struct weft__context *context, struct weft_work_item *item,
		       void (*run)(struct weft_work_item *item, unsigned int events))
{
	if (weft_worker_is_owner(context->worker)) {
		run(item, 0);
		return;
	}
	item->run = run;
	item->group = context;
	weft_work_post(context->worker, item, 0);
}

void weft__context_drain(struct weft__context *context)
{
	struct weft_work_item *item;
	unsigned int events;

	while (context->worker && (item = weft_work_take(context->worker, context, &events)))
		item->run(item, events);
}

void *weft__context_record(struct weft__context *context, enum weft__metric_group group, size_t size_bytes,
			   const char *label)
{
	const char *labels[] = {context->node->name, context->metrics.label, label, NULL};

	if (context->node->simulation)
		return &context->metrics.unused;
	return weft__metrics_open(group, size_bytes, labels, &context->metrics.unused);
}
