/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Structured errors: a code with severity, retry advice, context and cause. A server answers a request with one
 * (weft/request.h), and any program can report one to the cluster (weft/trace_export.h). See docs/observe/tracing.md.
 */
#ifndef WEFT_ERROR_INFO_H
#define WEFT_ERROR_INFO_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

/* Of a chain that is longer or larger than this, the causes just above the root cause are left out. */
#define WEFT_ERROR_CHAIN_MAX 16
#define WEFT_ERROR_CHAIN_BYTES 4096 /* each error counts 24, plus its strings with their terminating zeros */
#define WEFT_ERROR_CONTEXT_MAX 16   /* keys of one error */

enum weft_severity {
	WEFT_SEVERITY_ERROR,    /* the operation failed */
	WEFT_SEVERITY_WARNING,  /* it failed in a way that is expected now and then */
	WEFT_SEVERITY_CRITICAL, /* the service cannot work until somebody steps in */
};

/* Advice for the caller. Only weft_route_request_retry acts on it. */
enum weft_retry {
	WEFT_RETRY_NEVER,
	WEFT_RETRY_NOW,
	WEFT_RETRY_BACKOFF,   /* with growing delays, the first being retry_after_ns if that is not 0 */
	WEFT_RETRY_ELSEWHERE, /* at another instance */
};

/* To make one, zero it and set at least size and code. In one that weft gives, only cause may be NULL. */
struct weft_error_info {
	size_t size;
	int code; /* negative: -WEFT_E..., or from -10000 down the application's own */
	enum weft_severity severity;
	enum weft_retry retry;
	uint64_t retry_after_ns;
	const char *message;        /* default: the text of the code */
	const char *const *context; /* keys and values in turn, then NULL */
	const struct weft_error_info *cause;
	const char *service; /* where it happened; default weft_service_name() */
	uint64_t time_ns;    /* since 1970; default now */
};

/* Copies an error with its causes, and fills in the defaults. Gives one block, for free(3). Errors: -WEFT_EINVAL,
 * -WEFT_ENOMEM, -WEFT_EMSGSIZE (the error and its root cause alone are too large). Thread: any. */
WEFT_API int weft_error_info_copy(const struct weft_error_info *error, struct weft_error_info **out);

/* Return "error", "warning", "critical"; "never", "now", "backoff", "elsewhere"; or "?". The strings are static.
 * Thread: any. */
WEFT_API const char *weft_severity_name(enum weft_severity severity);
WEFT_API const char *weft_retry_name(enum weft_retry retry);

WEFT_END_DECLS

#endif
