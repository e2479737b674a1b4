/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots, inside.
 */
#ifndef TELEMETRY_METRICS_H
#define TELEMETRY_METRICS_H

#include <stdio.h>
#include <weft/errors.h>
#include <weft/list.h>
#include <weft/metrics_reader.h>
#include <weft_internal/hash_table.h>
#include <weft_internal/metrics_layout.h>

#define SERIES_LABELS_MAX (WEFT_METRIC_LABELS_MAX + 3) /* with host, program and pid */

struct metrics_entry {
	struct weft_series series;
	uint64_t *buckets; /* of a histogram: WEFT__BUCKETS, in the unit of its samples */
	struct weft_hash_node by_key;
	size_t key_bytes;
	struct weft_label labels[]; /* then the key: the name, and each label's name and value, each ending in a zero */
};

struct weft_metrics {
	struct weft_hash_table families, by_key;
	struct metrics_entry **entries;
	size_t count, capacity;
	size_t weight; /* against WEFT_METRICS_SERIES_MAX: a histogram counts as many series */
	bool is_sorted;
};

static inline const struct metrics_entry *metrics_entry_of(const struct weft_series *series)
{
	return (const struct metrics_entry *)series;
}

/* Raw values per reported unit. */
static inline double metrics_scale(const char *name)
{
	return weft__has_suffix(name, "_seconds") || weft__has_suffix(name, "_seconds_total") ? 1e9 : 1;
}

/* ---- metrics_snapshot.c ---- */

/*
 * Checks a series from anywhere, applies the query and merges it in. Its labels may be in any order. buckets is needed for a
 * histogram. -WEFT_EPROTO, without a last error: it is malformed. -WEFT_EEXIST, likewise: its name has another type.
 */
int weft__metrics_add(struct weft_metrics *metrics, const struct weft_series *series, const uint64_t *buckets,
		      const struct weft_metrics_query *query);
/* Ends a stream of open_memstream, whose buffer is *text: 0, or -WEFT_ENOMEM, and the buffer is freed. */
int weft__metrics_finish_text(FILE *stream, char **text);

/* ---- metrics_query.c ---- */

bool weft__metrics_query_matches(const struct weft_metrics_query *query, const char *name);
bool weft__metrics_query_keeps(const struct weft_metrics_query *query, const char *label);
/* The table's first row of this name, or NULL. */
const struct weft__metric_row *weft__metrics_row(const char *name);
extern const struct weft__metric_row weft__metric_rows[];
extern const char *const weft__metric_labels[WEFT__GROUP_COUNT];

/* ---- metrics_collect.c ---- */

/* Adds the records of one process, whose memory may change meanwhile and hold anything. Counts those that it skips. */
int weft__metrics_read_memory(struct weft_metrics *metrics, const void *memory, size_t size_bytes, int pid,
			      const struct weft_metrics_query *query, uint64_t *skipped);

#endif
