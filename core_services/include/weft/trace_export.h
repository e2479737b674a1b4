/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Exports spans (weft/trace.h) and reports errors (weft/error_info.h). In libweft-telemetry.so. See docs/observe/tracing.md.
 *
 * Spans go to a file and to a collector if those are configured, and to this host's weftd if one runs. Each destination has a
 * thread and a queue (4096 spans by default), and what does not fit is dropped, so none can slow the program or another destination.
 * exit(3) flushes for up to 3 s. A forked child exports nothing: these calls fail there with -WEFT_EFORK.
 * OpenTelemetry's OTEL_ variables apply where neither an option nor a WEFT_ variable is set.
 */
#ifndef WEFT_TRACE_EXPORT_H
#define WEFT_TRACE_EXPORT_H

#include <weft/error_info.h>
#include <weft/trace.h>

WEFT_BEGIN_DECLS

struct weft_trace_export_opts {
	size_t size;
	double sample_ratio;  /* as in weft_trace_record. Negative, the default: $WEFT_TRACE_SAMPLE, else 0.01 */
	const char *file;     /* gets lines of OTLP JSON appended. Default $WEFT_TRACE_FILE, else none */
	const char *endpoint; /* the whole URL for OTLP/HTTP. Default $WEFT_TRACE_ENDPOINT, else none */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_trace_export_opts_init(struct weft_trace_export_opts *opts, size_t size);
/*
 * Starts recording and exporting, for the rest of the process's life; opts may be NULL. Copies its arguments.
 * Errors: -WEFT_EEXIST, -WEFT_EINVAL, -WEFT_ENOMEM, -WEFT_ENOTSUP (an endpoint needs libcurl), or why the file cannot
 * be opened. Thread: any.
 */
WEFT_API int weft_trace_export_start(const struct weft_trace_export_opts *opts);
/* Waits until the spans that have ended and the errors that were reported have left. Call it before _exit or exec.
 * Errors: -WEFT_ETIMEDOUT, or -WEFT_EIO if some were dropped since the last flush. Thread: any. */
WEFT_API int weft_trace_export_flush(uint64_t timeout_ns);

/*
 * Queues an error for this host's weftd, where `weft errors` finds it, with the id of the current trace. Needs no
 * weft_trace_export_start, and never waits for weftd. Copies its arguments. Errors: -WEFT_EAGAIN (1024 are queued), and
 * the errors of weft_error_info_copy. Thread: any.
 */
WEFT_API int weft_error_report(const struct weft_error_info *error);

WEFT_END_DECLS

#endif
