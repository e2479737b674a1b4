/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How weft writes its own metrics; not installed.
 */
#ifndef WEFT_INTERNAL_METRICS_H
#define WEFT_INTERNAL_METRICS_H

#include <string.h>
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

/* ---- from other libraries: a handle for each row of a group that has one label ---- */

/* All or none: metrics are not worth failing for, and weft_metrics_overflows_total tells of it. */
static inline void weft__metric_group_open(struct weft_metric **handles, const char *const *names, size_t count,
					   struct weft_label label)
{
	struct weft_metric_opts opts = {.size = sizeof opts, .label_count = 1, .labels = &label};

	for (size_t i = 0; i < count; i++) {
		opts.name = names[i];
		if (weft_metric_open(&opts, &handles[i]) == 0)
			continue;
		while (i-- > 0)
			weft_metric_close(&handles[i]);
		return;
	}
}

/* values is the group's struct. */
static inline void weft__metric_group_set(struct weft_metric *const *handles, const void *values, size_t count)
{
	for (size_t i = 0; i < count && handles[i]; i++) {
		int64_t value;

		memcpy(&value, (const char *)values + i * sizeof value, sizeof value);
		weft_metric_set(handles[i], value);
	}
}

static inline void weft__metric_group_close(struct weft_metric **handles, size_t count)
{
	for (size_t i = 0; i < count; i++)
		weft_metric_close(&handles[i]);
}

#endif
