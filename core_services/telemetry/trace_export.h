/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The destinations of spans, and their formats.
 */
#ifndef WEFT_TELEMETRY_TRACE_EXPORT_H
#define WEFT_TELEMETRY_TRACE_EXPORT_H

#include <jansson.h>
#include <weft/trace_export.h>

#define TRACE_BATCH_MAX 128
#define TRACE_ID_TEXT_BYTES 33

/* A reported error in its queue. */
struct weft__error_report {
	struct weft_error_info *error;
	struct weft_trace_context trace;
};

/* Each send runs on its destination's thread, and returns 0 or an error with the last error set. -WEFT_EAGAIN: try again. */

/* ---- trace_otlp.c ---- */

int weft__trace_file_open(const char *path);
int weft__trace_file_send(const struct weft_span *spans, size_t count);
int weft__trace_collector_open(const char *url);
int weft__trace_collector_send(const struct weft_span *spans, size_t count);

/* ---- trace_events.c ---- */

/* -WEFT_ECONNREFUSED: no weftd runs here. */
int weft__trace_events_send(const struct weft_span *spans, size_t count);
int weft__error_events_send(const struct weft__error_report *reports, size_t count);
void weft__trace_events_poll(void);

/* ---- trace_json.c: each gives a new value, or NULL without memory ---- */

/* Bytes that are not UTF-8 become U+FFFD. */
json_t *weft__json_text(const char *text);
/* 2 * len_bytes digits and a terminating zero. */
char *weft__trace_hex(const uint8_t *bytes, size_t len_bytes, char *out);
/* An ExportTraceServiceRequest. */
json_t *weft__otlp_json(const struct weft_span *spans, size_t count);
/* The data of the events weft.span and weft.error. */
json_t *weft__span_json(const struct weft_span *span);
json_t *weft__error_json(const struct weft_error_info *error);

#endif
