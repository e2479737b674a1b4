/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What channels, topics and the overlay need to carry trace context and to record their spans.
 */
#ifndef WEFT_TRACE_TRACE_H
#define WEFT_TRACE_TRACE_H

#include <stdatomic.h>
#include <weft/error_info.h>
#include <weft/random.h>
#include <weft/tracestate.h>

#define TRACE_CONTEXT_BYTES 25
/* 2^64 over the golden ratio. Its multiples spread evenly, so sampling cannot fall in step with a periodic workload. */
#define TRACE_DRAW_STEP UINT64_C(0x9e3779b97f4a7c15)

struct weft__trace_thread {
	struct weft_trace_context current; /* its ids are stale unless it is valid */
	uint64_t draw;                     /* the next trace is sampled if this is below the threshold; 0: unseeded */
	struct weft_random random;
	const struct weft_error_info *request_error; /* during an on_reply */
};

struct weft__trace_process {
	_Atomic bool is_on; /* set for good by the first context or recorder; until then, nothing looks at the thread */
	_Atomic uint64_t threshold;
	weft_span_fn *_Atomic on_span;
};

extern _Thread_local struct weft__trace_thread weft__trace_thread __attribute__((visibility("hidden")));
extern struct weft__trace_process weft__trace_process __attribute__((visibility("hidden")));

static inline bool weft__trace_is_on(void)
{
	return WEFT_UNLIKELY(atomic_load_explicit(&weft__trace_process.is_on, memory_order_relaxed));
}

/* Computing the address calls the dynamic linker. The empty asm keeps the compiler from doing that for each access. */
static inline struct weft__trace_thread *weft__trace_this_thread(void)
{
	struct weft__trace_thread *thread = &weft__trace_thread;

	__asm__("" : "+r"(thread));
	return thread;
}

/* The fast path of sampling: true if a trace would start here and is not sampled. Otherwise it changes nothing. */
static inline bool weft__trace_skip(void)
{
	struct weft__trace_thread *thread = weft__trace_this_thread();

	/* A threshold of 0 wraps: such a process leaves the decision to others. */
	if (thread->current.state != WEFT_TRACE_NONE ||
	    thread->draw <= atomic_load_explicit(&weft__trace_process.threshold, memory_order_relaxed) - 1)
		return false;
	thread->draw += TRACE_DRAW_STEP;
	return true;
}

uint64_t weft__trace_now_ns(void);
/*
 * Begins a child of parent (NULL: the current context), named "OPERATION TARGET", without making it current. If it is not
 * recorded, its context is the parent's. peer may be NULL.
 */
void weft__span_begin(struct weft_span *span, const struct weft_trace_context *parent, enum weft_span_kind kind,
		      const char *operation, const char *target, const char *peer);
/* Ends it without touching the current context. */
void weft__span_finish(struct weft_span *span, int status);

/* ---- traceparent.c ---- */

void weft__trace_encode(const struct weft_trace_context *context, uint8_t out[TRACE_CONTEXT_BYTES]);
/* False, and *out is none, if an id is zero. */
bool weft__trace_decode(const uint8_t bytes[TRACE_CONTEXT_BYTES], struct weft_trace_context *out);

/* ---- tracestate.c: on the wire, a tracestate is its text with the terminating zero ---- */

enum tracestate_loss { TRACESTATE_OVERWRITTEN, TRACESTATE_NO_ROOM, TRACESTATE_CROWDED_OUT, TRACESTATE_LOSS_COUNT };

/* Logs a warning and raises a problem. */
void weft__tracestate_count_loss(enum tracestate_loss cause);
/* Copies up to WEFT_TRACESTATE_BYTES, and returns how many; 0: the context has none. */
size_t weft__tracestate_load(const struct weft_trace_context *context, void *out);
/* Adds received bytes, unless there are too many. */
void weft__tracestate_append(struct weft_trace_context *context, const void *bytes, size_t len_bytes);

#endif
