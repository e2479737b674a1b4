/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application metrics: counters, gauges and histograms with labels (docs/observe/metrics.md).
 *
 * The values are in shared memory, where `weft stats` and weftd read them without this process's help. No node is needed.
 * A handle has one writer, so an update takes no lock and no atomic read-modify-write. Threads that update the same series
 * each open a handle with the same name and labels, and readers add them up.
 *
 * After fork() a child's updates to the parent's handles have no effect. It may open its own.
 */
#ifndef WEFT_METRICS_H
#define WEFT_METRICS_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

struct weft_metric; /* a counter's or gauge's handle is the address of the 64-bit value */

#define WEFT_METRIC_NAME_MAX 127 /* bytes of a metric's or a label's name */
#define WEFT_METRIC_TEXT_MAX 255 /* bytes of a help text or a label's value */
#define WEFT_METRIC_LABELS_MAX 8

enum weft_metric_type {
	WEFT_METRIC_COUNTER = 1,
	WEFT_METRIC_GAUGE = 2,
	WEFT_METRIC_HISTOGRAM = 3,
};

struct weft_label {
	const char *name;  /* [a-z_][a-z0-9_]* */
	const char *value; /* any text; "" is the same as no label */
};

struct weft_metric_opts {
	size_t size;
	/* [a-z_][a-z0-9_]*. A counter's name ends in "_total", and no other does. If it ends in "_seconds" or "_seconds_total",
	 * values are given in nanoseconds and reported in seconds. Names that begin with "weft_" are weft's own */
	const char *name;
	const char *help;           /* one sentence */
	enum weft_metric_type type; /* default counter */
	unsigned int label_count;
	const struct weft_label *labels; /* "host", "program", "pid", "le" and "quantile" are reserved */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_metric_opts_init(struct weft_metric_opts *opts, size_t size);
/*
 * Opens one series, at zero. Copies opts. The caller owns the result. Errors: -WEFT_EQUOTA (the process has
 * $WEFT_METRICS_MAX handles open, by default 10,000, or its counter memory is full), -WEFT_EINVAL, -WEFT_ENOMEM. Takes
 * a lock, so keep it off the data path. Thread: any.
 */
WEFT_API int weft_metric_open(const struct weft_metric_opts *opts, struct weft_metric **out);
/* Closes the handle, and removes its values from the series. Sets *metric to NULL; NULL is allowed. Thread: owner. */
WEFT_API void weft_metric_close(struct weft_metric **metric);

/* Adds to a counter or a gauge; only a gauge may go down. Thread: owner. */
static inline void weft_metric_add(struct weft_metric *metric, int64_t amount)
{
	uint64_t *value = (uint64_t *)(void *)metric;

	__atomic_store_n(value, *value + (uint64_t)amount, __ATOMIC_RELAXED);
}

/* Sets a gauge, or a counter that mirrors a count kept elsewhere. Thread: owner. */
static inline void weft_metric_set(struct weft_metric *metric, int64_t value)
{
	__atomic_store_n((uint64_t *)(void *)metric, (uint64_t)value, __ATOMIC_RELAXED);
}

/* Adds a sample to a histogram. Thread: owner. */
WEFT_API void weft_metric_record(struct weft_metric *metric, uint64_t value);

WEFT_END_DECLS

#endif
