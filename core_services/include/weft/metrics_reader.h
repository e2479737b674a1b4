/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the metrics of this host's processes into a snapshot, which can be merged, sent and printed (docs/observe/metrics.md).
 * In libweft-telemetry.so.
 *
 * A snapshot is a set of series, each identified by its name and labels. Whatever is added to it is merged with the series
 * that it has: values and histogram buckets are summed, and minimum and maximum are kept. A series whose type differs from
 * the one that its name already has is skipped. After an error a snapshot is valid, but may hold a part of what was added.
 */
#ifndef WEFT_METRICS_READER_H
#define WEFT_METRICS_READER_H

#include <weft/metrics.h>

WEFT_BEGIN_DECLS

struct weft_metrics;

#define WEFT_METRICS_SERIES_MAX 1000000 /* of a snapshot */

struct weft_series {
	const char *name, *help;
	enum weft_metric_type type;
	unsigned int label_count;
	/* Sorted by name. Values are valid UTF-8 but may hold control characters: escape them for a terminal or a page */
	const struct weft_label *labels;
	double value;    /* the sum of the merged values, or of a histogram's samples; times are in seconds */
	double min, max; /* of those values or samples; 0 without any */
	uint64_t count;  /* how many there are */
};

enum weft_metrics_scope {
	WEFT_METRICS_HOST,    /* all processes in this network namespace that the caller may read */
	WEFT_METRICS_PROCESS, /* the calling process */
	/* This member's part of a cluster-wide query. The same as the host, except that where a host runs several members,
	 * one of them reports the applications and the others only themselves, so that nothing counts twice */
	WEFT_METRICS_MEMBER,
};

/* Selects and groups series, in this order. */
struct weft_metrics_query {
	size_t size;
	const char *host; /* gives each series the label "host" with this value, unless it has one; default none */
	const char
		*match; /* shell patterns for names, with commas between them: "weft_link_*,jobs_total"; default all */
	const char *by; /* the labels to keep, with commas between them; "": none. Default (NULL): all */
	const char *without; /* the labels to drop, likewise; default none */
};

/* Creates an empty snapshot. The caller owns the result. Errors: -WEFT_ENOMEM. Thread: any. */
WEFT_API int weft_metrics_open(struct weft_metrics **out);
/* Frees the snapshot. Sets *metrics to NULL; NULL is allowed. Thread: owner. */
WEFT_API void weft_metrics_close(struct weft_metrics **metrics);
/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_metrics_query_init(struct weft_metrics_query *query, size_t size);

/*
 * Adds the current values. It never waits for another process, but takes milliseconds: keep it off a busy worker.
 * Damaged records are skipped and counted in weft_metrics_skipped_records. Borrows query, which may be NULL.
 * Errors: -WEFT_ENOMEM, -WEFT_EQUOTA (too many series), -WEFT_EINVAL, -WEFT_ENOSYS. Thread: owner.
 */
WEFT_API int weft_metrics_collect(struct weft_metrics *metrics, enum weft_metrics_scope scope,
				  const struct weft_metrics_query *query);
/* Adds another snapshot. Borrows from and query, which may be NULL. Errors: -WEFT_ENOMEM, -WEFT_EQUOTA,
 * -WEFT_EINVAL. Thread: owner of both. */
WEFT_API int weft_metrics_merge(struct weft_metrics *into, const struct weft_metrics *from,
				const struct weft_metrics_query *query);

/* Returns the number of series. Thread: owner. */
WEFT_API size_t weft_metrics_count(const struct weft_metrics *metrics);
/* Returns the series with this index, in order of name and labels, or NULL past the last. The result is borrowed
 * until the snapshot changes. Thread: owner. */
WEFT_API const struct weft_series *weft_metrics_at(struct weft_metrics *metrics, size_t index);
/* Returns the value of a label; "" if the series has none of that name. Borrowed as the series is. Thread: owner. */
WEFT_API const char *weft_series_label(const struct weft_series *series, const char *name);
/* Returns a histogram's percentile (0 to 100), to within 3.2 %; 0 without samples. The series must be a snapshot's
 * own, not a copy. Thread: owner. */
WEFT_API double weft_series_percentile(const struct weft_series *series, double percent);

/* Writes the snapshot in a portable encoding, which is UTF-8 without zeros. Gives bytes, which the caller frees with
 * free(). Errors: -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_metrics_encode(struct weft_metrics *metrics, void **bytes, size_t *len_bytes);
/* Adds an encoded snapshot. Borrows bytes, and checks them. Errors: -WEFT_EPROTO, -WEFT_EVERSION, -WEFT_ENOMEM,
 * -WEFT_EQUOTA. Thread: owner. */
WEFT_API int weft_metrics_decode(struct weft_metrics *into, const void *bytes, size_t len_bytes);
/* Writes the snapshot in the Prometheus text format, version 0.0.4. Gives text, with a terminating zero that
 * len_bytes does not count; the caller frees it with free(). Errors: -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_metrics_prometheus(struct weft_metrics *metrics, char **text, size_t *len_bytes);

/* One of weft's own metrics. */
struct weft_metric_info {
	const char *name, *help;
	const char *labels; /* their names, with commas between them */
	enum weft_metric_type type;
};

/* Describes the built-in metric with this index. Returns false past the last. The strings are static. Thread: any. */
WEFT_API bool weft_metrics_describe(size_t index, struct weft_metric_info *out);

WEFT_END_DECLS

#endif
