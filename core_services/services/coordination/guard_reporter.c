/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Emits a guard's events. They wait in a queue, because the guard reports from the data path, and weftd may not be ready.
 */
#include <stdlib.h>
#include <string.h>
#include <weft/events.h>
#include <weft/guard_cluster.h>
#include <weft/instance.h>

#define QUEUE_SIZE 64
#define RETRY_NS UINT64_C(50000000)

struct guard_event {
	enum weft_guard_event event;
	char peer[sizeof((struct weft_instance *)0)->peer];
};

struct weft_guard_reporter {
	struct weft_worker *worker;
	struct weft_guard *guard;
	struct weft_events *events;
	struct weft_timer flush;
	uint64_t head, tail;
	struct guard_event queue[QUEUE_SIZE];
};

static void flush(struct weft_timer *timer, void *user)
{
	static const char *const types[] = {
		[WEFT_GUARD_OPENED] = "guard.opened",
		[WEFT_GUARD_CLOSED] = "guard.closed",
		[WEFT_GUARD_EJECTED] = "guard.ejected",
		[WEFT_GUARD_RESTORED] = "guard.restored",
	};
	struct weft_guard_reporter *reporter = user;

	for (; reporter->head != reporter->tail; reporter->head++) {
		const struct guard_event *next = &reporter->queue[reporter->head % QUEUE_SIZE];
		const struct weft_event event = {.type = types[next->event],
						 .correlation = weft_guard_stats(reporter->guard)->name,
						 .data = next->peer,
						 .len_bytes = strlen(next->peer)};

		if (weft_events_emit(reporter->events, &event, 1, 0, NULL) == -WEFT_EAGAIN) {
			weft_timer_set(reporter->worker, timer, weft_worker_now(reporter->worker) + RETRY_NS);
			return;
		}
	}
}

static void enqueue(enum weft_guard_event event, const char *peer, void *user)
{
	struct weft_guard_reporter *reporter = user;
	struct guard_event *last = &reporter->queue[reporter->tail++ % QUEUE_SIZE];
	size_t len_bytes = strnlen(peer, sizeof last->peer - 1);

	/* The latest events tell the current state, so a full queue drops its oldest. */
	reporter->head += reporter->tail - reporter->head > QUEUE_SIZE;
	last->event = event;
	memcpy(last->peer, peer, len_bytes);
	last->peer[len_bytes] = 0;
	weft_timer_set(reporter->worker, &reporter->flush, 0);
}

int weft_guard_reporter_open(struct weft_control *control, struct weft_guard *guard, struct weft_guard_reporter **out)
{
	struct weft_guard_reporter *reporter = calloc(1, sizeof *reporter);
	int rc;

	if (!reporter)
		return weft_set_error(WEFT_ENOMEM, "no memory for the events of guard %s",
				      weft_guard_stats(guard)->name);
	rc = weft_events_open(control, &reporter->events);
	if (rc < 0) {
		free(reporter);
		return rc;
	}
	reporter->worker = weft_control_worker(control);
	reporter->guard = guard;
	weft_timer_init(&reporter->flush, flush, reporter);
	weft_guard_on_event(guard, enqueue, reporter);
	*out = reporter;
	return 0;
}

void weft_guard_reporter_close(struct weft_guard_reporter **reporter_ptr)
{
	struct weft_guard_reporter *reporter = *reporter_ptr;

	*reporter_ptr = NULL;
	if (!reporter || weft_worker_forked(reporter->worker))
		return;
	weft_guard_on_event(reporter->guard, NULL, NULL);
	weft_timer_cancel(reporter->worker, &reporter->flush);
	weft_events_close(&reporter->events);
	free(reporter);
}
