/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The W3C tracestate header: other tracing systems' data, which weft forwards with a trace context (weft/trace.h) and exports
 * with its spans. A context refers to its tracestate within one process, which keeps the latest 512 KiB of them.
 */
#ifndef WEFT_TRACESTATE_H
#define WEFT_TRACESTATE_H

#include <weft/trace.h>

WEFT_BEGIN_DECLS

#define WEFT_TRACESTATE_BYTES 513 /* with its terminating zero */

/*
 * Sets the tracestate of context from the header's value; join several headers with commas. Copies text, and drops
 * whole entries if it is too long. Errors: -WEFT_EINVAL, -WEFT_ENOENT (context has no ids): context is unchanged and
 * usable. Thread: any.
 */
WEFT_API int weft_tracestate_parse(const char *text, struct weft_trace_context *context);
/* Writes the header's value. Borrows context. Errors: -WEFT_ENOENT if it has none: send no header then. Thread: any. */
WEFT_API int weft_tracestate_format(const struct weft_trace_context *context, char out[WEFT_TRACESTATE_BYTES]);

WEFT_END_DECLS

#endif
