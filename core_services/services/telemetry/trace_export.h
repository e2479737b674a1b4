/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The destinations of spans, and their formats.
 */
#ifndef WEFT_TELEMETRY_TRACE_EXPORT_H
#define WEFT_TELEMETRY_TRACE_EXPORT_H

#include <jansson.h>
#include <weft/trace_export.h>
#include <weft/tracestate.h>

#define TRACE_BATCH_MAX 128
#define TRACE_ID_TEXT_BYTES 33

/* A reported error in its queue. */
struct weft__error_report {
	struct weft_error_info *error;
	struct weft_trace_context trace;
};

/* The tracestate is copied, because a context's own may be overwritten while the span waits. weftd's queue holds only span. */
struct queued_span {
	struct weft_span span;
	char tracestate[WEFT_TRACESTATE_BYTES];
};

struct trace_batch {
	struct queued_span *spans;
	size_t count;
	uint64_t timeout_ns; /* what is left of OTEL_BSP_EXPORT_TIMEOUT, or 0 */
	/* A send that fails may set these. */
	size_t accepted;
	uint64_t retry_after_ns;
	bool is_unreachable;
};

/* Each send runs on its destination's thread, and returns 0 or an error with the last error set. -WEFT_EAGAIN: try again. */

/* ---- trace_file.c, trace_collector.c, trace_response.c ---- */

int weft__trace_file_open(const char *path);
int weft__trace_file_send(struct trace_batch *batch);
/* url NULL: the one that the OTEL_ variables name. */
int weft__trace_collector_open(const char *url);
int weft__trace_collector_send(struct trace_batch *batch);
/* The result of a send that got this HTTP response. */
int weft__otlp_response(struct trace_batch *batch, long status, const char *body, size_t len_bytes);

/* ---- trace_environment.c: names lack the prefix OTEL_, and OTLP_X is EXPORTER_OTLP_TRACES_X or else EXPORTER_OTLP_X ---- */

/* NULL if it is not set or empty. */
const char *weft__otel_text(const char *name);
bool weft__otel_is(const char *name, const char *value);
/* otherwise: if it is not set, or not from min to max, which is logged. */
uint64_t weft__otel_number(const char *name, uint64_t min, uint64_t max, uint64_t otherwise);
/* Gives an object for "KEY=VALUE,...", whose values are percent-encoded. NULL: it is malformed. */
json_t *weft__otel_pairs(const char *text);
bool weft__otel_wants_collector(void);
/*
 * Checks *ratio, or takes it from the environment if it is negative. It stays so if recording is turned off.
 * has_destination: an option or WEFT_ variable names one, which overrides OTEL_SDK_DISABLED.
 */
int weft__trace_find_ratio(double *ratio, bool has_destination);

/* ---- trace_events.c ---- */

/* -WEFT_ECONNREFUSED: no weftd runs here. */
int weft__trace_events_send(struct trace_batch *from);
int weft__error_events_send(const struct weft__error_report *reports, size_t count);
void weft__trace_events_poll(void);

/* ---- trace_json.c: each gives a new value, or NULL without memory ---- */

/* Bytes that are not UTF-8 become U+FFFD. */
json_t *weft__json_text(const char *text);
/* 2 * len_bytes digits and a terminating zero. */
char *weft__trace_hex(const uint8_t *bytes, size_t len_bytes, char *out);
/* An ExportTraceServiceRequest, to be freed with free(). Sets the last error. */
char *weft__otlp_text(const struct trace_batch *batch);
/* Reads the process's resource attributes, before the first of those. */
void weft__otlp_init(void);
/* The data of the events weft.span and weft.error. */
json_t *weft__span_json(const struct weft_span *span);
json_t *weft__error_json(const struct weft_error_info *error);

#endif
