/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Selecting series and labels, and looking up weft's own metrics.
 */
#include "telemetry/metrics.h"

#include <fnmatch.h>
#include <weft/opts.h>

const struct weft__metric_row weft__metric_rows[] = WEFT__METRIC_ROWS;
const char *const weft__metric_labels[WEFT__GROUP_COUNT] = WEFT__METRIC_LABELS;

void weft_metrics_query_init(struct weft_metrics_query *query, size_t size)
{
	const struct weft_metrics_query defaults = {0};

	weft_opts_fill(query, size, &defaults, sizeof defaults);
}

static bool is_listed(const char *list, const char *name, bool as_patterns)
{
	char item[2 * WEFT_METRIC_NAME_MAX];

	for (size_t len; *list; list += len + (list[len] == ',')) {
		size_t same = 0;

		while (list[same] && list[same] != ',' && list[same] == name[same])
			same++;
		len = same + strcspn(list + same, ",");
		/* Most items differ from the name before any wildcard, and fnmatch is slow. */
		if (len >= sizeof item || strcspn(list, ",*?[\\") > same)
			continue;
		*(char *)mempcpy(item, list, len) = '\0';
		if ((as_patterns ? fnmatch(item, name, 0) : strcmp(item, name)) == 0)
			return true;
	}
	return false;
}

bool weft__metrics_query_matches(const struct weft_metrics_query *query, const char *name)
{
	return !query->match || is_listed(query->match, name, true);
}

bool weft__metrics_query_keeps(const struct weft_metrics_query *query, const char *label)
{
	return (!query->by || is_listed(query->by, label, false)) &&
	       !(query->without && is_listed(query->without, label, false));
}

const struct weft__metric_row *weft__metrics_row(const char *name)
{
	for (const struct weft__metric_row *row = weft__metric_rows; row->name; row++)
		if (strcmp(row->name, name) == 0)
			return row;
	return NULL;
}

bool weft_metrics_describe(size_t index, struct weft_metric_info *out)
{
#define WITH_REASON(GROUP, group, labels) labels ",reason",
	static const char *const with_reason[] = {"", WEFT__METRIC_GROUPS(WITH_REASON)};

	for (const struct weft__metric_row *row = weft__metric_rows; row->name; row++) {
		const char *labels = (*row->reason ? with_reason : weft__metric_labels)[row->group];

		if (!*row->help || index-- > 0)
			continue;
		*out = (struct weft_metric_info){
			.name = row->name,
			.help = row->help,
			.labels = labels + (*labels == ','),
			.type = weft__has_suffix(row->name, "_total") ? WEFT_METRIC_COUNTER : WEFT_METRIC_GAUGE,
		};
		return true;
	}
	return false;
}
