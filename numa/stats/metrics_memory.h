/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The process's counter memory.
 */
#ifndef STATS_METRICS_MEMORY_H
#define STATS_METRICS_MEMORY_H

#include <weft_internal/metrics.h>
#include <weft_internal/metrics_layout.h>

struct weft__record_spec {
	enum weft__metric_group group;
	enum weft_metric_type type;
	size_t values_bytes;
	const char *const *texts; /* ends with NULL */
	bool is_limited;          /* it counts against the application's limit */
	bool marks_daemon;
};

/* Gives the record's values. NULL: there is no room. Sets no error. Thread: any. */
void *weft__record_open(const struct weft__record_spec *spec);
/* The limit on the application's series. After weft__metrics_start. */
uint64_t weft__metrics_limit(void);

#endif
