/* SPDX-License-Identifier: Apache-2.0 */
#include "supervisor/event_queue.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft/log.h>

#define BACKLOG_MAX_BYTES (1u << 20)
#define RETRY_NS UINT64_C(50000000)

struct backlog_entry {
	struct weft_list link;
	struct weft_event event;
	char correlation[WEFT_EVENT_CORRELATION_MAX + 1];
	char data[];
};

static void drop(struct event_queue *queue, struct backlog_entry *entry)
{
	weft_list_remove(&entry->link);
	queue->backlog_bytes -= sizeof *entry + entry->event.len_bytes;
	free(entry);
}

static void flush(struct weft_timer *timer, void *user)
{
	struct event_queue *queue = user;

	WEFT_LIST_FOR_EACH(at, &queue->backlog) {
		struct backlog_entry *entry = WEFT_CONTAINER_OF(at, struct backlog_entry, link);
		int rc = weft_events_emit(queue->events, &entry->event, 1, 0, NULL);

		if (rc == -WEFT_EAGAIN) {
			weft_timer_set(queue->worker, timer, weft_worker_now(queue->worker) + RETRY_NS);
			return;
		}
		if (rc < 0 && !queue->has_warned)
			weft_log(WEFT_LOG_WARN, "supervisor", "output and events are not stored: %s",
				 weft_last_error());
		queue->has_warned |= rc < 0;
		drop(queue, entry);
	}
}

int weft__event_queue_open(struct event_queue *queue, struct weft_control *control)
{
	*queue = (struct event_queue){.worker = weft_control_worker(control)};
	weft_list_init(&queue->backlog);
	weft_timer_init(&queue->retry, flush, queue);
	return weft_events_open(control, &queue->events);
}

void weft__event_queue_close(struct event_queue *queue)
{
	flush(&queue->retry, queue);
	weft_timer_cancel(queue->worker, &queue->retry);
	WEFT_LIST_FOR_EACH(at, &queue->backlog)
		drop(queue, WEFT_CONTAINER_OF(at, struct backlog_entry, link));
	weft_events_close(&queue->events);
}

bool weft__event_queue_emit(struct event_queue *queue, const char *type, const char *correlation, const void *data,
			    size_t len_bytes)
{
	size_t size_bytes = sizeof(struct backlog_entry) + len_bytes;
	struct backlog_entry *entry = queue->backlog_bytes + size_bytes <= BACKLOG_MAX_BYTES ? malloc(size_bytes)
											     : NULL;
	struct timespec now;

	if (!entry)
		return false;
	clock_gettime(CLOCK_REALTIME, &now);
	snprintf(entry->correlation, sizeof entry->correlation, "%s", correlation ?: "");
	memcpy(entry->data, data, len_bytes);
	entry->event = (struct weft_event){.type = type,
					   .correlation = entry->correlation,
					   .data = entry->data,
					   .len_bytes = len_bytes,
					   .time_ns = (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec};
	weft_list_push_back(&queue->backlog, &entry->link);
	queue->backlog_bytes += size_bytes;
	if (!weft_timer_is_set(&queue->retry))
		flush(&queue->retry, queue);
	return true;
}
