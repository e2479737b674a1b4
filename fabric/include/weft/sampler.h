/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sampling that does not follow the parent span, as OpenTelemetry's TraceIdRatioBased sampler does.
 */
#ifndef WEFT_SAMPLER_H
#define WEFT_SAMPLER_H

#include <stdbool.h>
#include <weft/api.h>

WEFT_BEGIN_DECLS

/* If true, the trace id and the ratio of weft_trace_record decide on a span, whatever its parent's sampled flag. Thread: any. */
WEFT_API void weft_sampler_ignore_parent(bool ignore);

WEFT_END_DECLS

#endif
