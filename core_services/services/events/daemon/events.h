/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weftd's own events. They come from any thread, the log's included, so a process has one store.
 */
#ifndef WEFTD_EVENTS_H
#define WEFTD_EVENTS_H

#include <jansson.h>
#include <weft/events.h>
#include <weft/log.h>

/* Stores an event of a service that shares the thread. user is not used. Thread: the overlay's. */
void events_emit(const struct weft_event *event, void *user);

/* Records an event of weftd's own. Keeps type, and takes data. Thread: any. */
void events_record(const char *type, const char *correlation, json_t *data);
/* Gives text as a JSON string; if it is not UTF-8, only ASCII is kept. Thread: any. */
json_t *events_text(const char *text);

/* Logs to standard error up to that level, and records warnings and errors at any level. Thread: the runner. */
void events_set_log_level(enum weft_log_level level);

#endif
