/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Emits events without blocking, and keeps a bounded backlog while weftd is down or behind. Thread: the worker's owner.
 */
#ifndef SUPERVISOR_EVENT_QUEUE_H
#define SUPERVISOR_EVENT_QUEUE_H

#include <weft/events.h>
#include <weft/list.h>
#include <weft/worker.h>

struct event_queue {
	struct weft_events *events;
	struct weft_worker *worker;
	struct weft_list backlog;
	size_t backlog_bytes;
	struct weft_timer retry;
	bool has_warned;
};

int weft__event_queue_open(struct event_queue *queue, struct weft_control *control);
/* Drops the backlog. */
void weft__event_queue_close(struct event_queue *queue);
/* Copies data and correlation, which may be NULL; type must be a constant. False: the backlog is full. */
bool weft__event_queue_emit(struct event_queue *queue, const char *type, const char *correlation, const void *data,
			    size_t len_bytes);

#endif
