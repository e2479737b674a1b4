/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How weft writes its own metrics; not installed.
 */
#ifndef WEFT_INTERNAL_METRICS_H
#define WEFT_INTERNAL_METRICS_H

#include <weft/metrics.h>
#include <weft_internal/metrics_table.h>

/* ---- inside libweft.so ---- */

/* Creates the process's counter memory, unless it exists. -WEFT_EINVAL (a variable), -WEFT_ENOMEM. Thread: any. */
int weft__metrics_start(void);
/*
 * Opens a record, and returns its zeroed values: the first size_bytes of the group's struct. labels has the values of the
 * group's labels, and ends with NULL. If there is no room it returns fallback, which may be NULL. It takes a short lock, as
 * malloc does. Thread: any.
 */
void *weft__metrics_open(enum weft__metric_group group, size_t size_bytes, const char *const *labels, void *fallback);
/* Ignores what is not a record of this process, such as a fallback. Thread: any. */
void weft__metrics_close(void *values);

/* Copies a group's struct into its record, so that a reader sees no value half written. */
static inline void weft__metrics_store(void *record, const void *values, size_t size_bytes)
{
	for (size_t i = 0; i < size_bytes / sizeof(uint64_t); i++)
		__atomic_store_n((uint64_t *)record + i, ((const uint64_t *)values)[i], __ATOMIC_RELAXED);
}

/* ---- from other libraries: a handle for each row of a group that has one label ---- */

/*
 * Copies a group's struct into its series, and opens those whose handle is still NULL. A failure is not worth reporting here:
 * weft_metrics_overflows_total tells of it.
 */
static inline void weft__metric_group_set(struct weft_metric **handles, const char *const *names,
					  struct weft_label label, const void *values, size_t size_bytes)
{
	struct weft_metric_opts opts = {.size = sizeof opts, .label_count = 1, .labels = &label};

	for (size_t i = 0; i < size_bytes / sizeof(int64_t); i++) {
		opts.name = names[i];
		if (handles[i] || weft_metric_open(&opts, &handles[i]) == 0)
			weft_metric_set(handles[i], ((const int64_t *)values)[i]);
	}
}

static inline void weft__metric_group_close(struct weft_metric **handles, size_t size_bytes)
{
	for (size_t i = 0; i < size_bytes / sizeof(int64_t); i++)
		weft_metric_close(&handles[i]);
}

#endif
