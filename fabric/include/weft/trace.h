/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Trace context and spans. Each thread has a current context. Requests, published messages and overlay messages carry it, and it
 * is current in their callbacks at the other end. weft records a span at each end if the trace is sampled.
 * weft/trace_export.h turns recording on; without that, a process only passes the context on. See docs/observe/tracing.md.
 */
#ifndef WEFT_TRACE_H
#define WEFT_TRACE_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

#define WEFT_TRACEPARENT_BYTES 56 /* with its terminating zero */
#define WEFT_TRACE_SAMPLED 1      /* a bit of flags */

enum weft_trace_state {
	WEFT_TRACE_NONE,      /* outside any trace: the next span may start one */
	WEFT_TRACE_UNSAMPLED, /* in a trace that was not sampled at its start, and so has no ids */
	WEFT_TRACE_VALID,     /* the ids and flags are set */
};

/* A W3C trace context. A plain value; zeroed, it is none. */
struct weft_trace_context {
	uint8_t trace_id[16];
	uint8_t span_id[8];
	uint8_t flags;
	uint8_t state; /* enum weft_trace_state */
	uint8_t reserved[6];
};

/* Copies the calling thread's context to *out. Thread: any. */
WEFT_API void weft_trace_current(struct weft_trace_context *out);
/* Makes a copy of context current; NULL: none. In a callback that has a context, this lasts until it returns. Thread: any. */
WEFT_API void weft_trace_set_current(const struct weft_trace_context *context);

/* Reads the value of a traceparent header. Borrows text. Errors: -WEFT_EINVAL. Thread: any. */
WEFT_API int weft_traceparent_parse(const char *text, struct weft_trace_context *out);
/* Writes that value. The trace id is the 32 characters from out + 3. Errors: -WEFT_ENOENT if context has no ids.
 * Thread: any. */
WEFT_API int weft_traceparent_format(const struct weft_trace_context *context, char out[WEFT_TRACEPARENT_BYTES]);

/* Numbered as in OpenTelemetry. */
enum weft_span_kind {
	WEFT_SPAN_INTERNAL = 1,
	WEFT_SPAN_SERVER,
	WEFT_SPAN_CLIENT,
	WEFT_SPAN_PRODUCER,
	WEFT_SPAN_CONSUMER,
};

/* Lives wherever the caller likes, and may be moved. Read-only. Fields after start_ns are set only if it is recorded. */
struct weft_span {
	struct weft_trace_context context; /* of what happens within it */
	struct weft_trace_context parent;
	uint64_t start_ns; /* since 1970; 0: it is not recorded */
	uint64_t end_ns;
	int status; /* 0, or a negative code */
	enum weft_span_kind kind;
	char name[96];
	char attributes[312]; /* keys and values in turn, each with its terminating zero; an empty key ends them */
	uint64_t reserved[2];
};

/*
 * Starts a child of the current context, or a new trace if there is none, and makes it current. To work on something else before
 * it ends, make span->parent current again. Copies up to 95 bytes of name. Thread: any.
 */
WEFT_API void weft_span_start(struct weft_span *span, const char *name);
/* Adds an attribute if the span is recorded. Copies as much of value as fits. Thread: any. */
WEFT_API void weft_span_attribute(struct weft_span *span, const char *key, const char *value);
/* Ends a span with 0 or a negative code. If it is current, its parent becomes current. Never blocks. Thread: any. */
WEFT_API void weft_span_end(struct weft_span *span, int status);

/* Gets each recorded span, borrowed, on the thread that ends it. That may be a worker, so it must not block. */
typedef void weft_span_fn(const struct weft_span *span);
/*
 * For an exporter of your own: records spans, and samples this share of new traces, from 0 to 1. With 0 the process
 * starts none, but records its part of the sampled traces of others. NULL: stops; a call of the old function may still
 * be running. Errors: -WEFT_EINVAL. Thread: any.
 */
WEFT_API int weft_trace_record(double sample_ratio, weft_span_fn *on_span);

/* Returns this program's name in spans and errors: $WEFT_SERVICE_NAME, else the name it was started by. The result
 * is borrowed. Thread: any. */
WEFT_API const char *weft_service_name(void);

WEFT_END_DECLS

#endif
