/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weftd's own events. They come from any thread, and wait in a queue for the overlay's.
 */
#ifndef WEFTD_EVENTS_H
#define WEFTD_EVENTS_H

#include <jansson.h>
#include <weft/events.h>
#include <weft/log.h>

struct own_events;

/* The log writes to the result until the process ends, so it is never freed. */
int events_create(struct own_events **out);

/* Stores an event of a service that shares the thread. Thread: the overlay's. */
void events_emit(struct own_events *own, const struct weft_event *event);

/* Records an event of weftd's own. Keeps type, and takes data. Thread: any. */
void events_record(struct own_events *own, const char *type, const char *correlation, json_t *data);
/* Gives text as a JSON string; if it is not UTF-8, only ASCII is kept. Thread: any. */
json_t *events_text(const char *text);

/* Logs to standard error up to that level, and records warnings and errors at any level. Thread: the runner. */
void events_set_log_level(struct own_events *own, enum weft_log_level level);

#endif
