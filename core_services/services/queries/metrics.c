/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Answers and merges cluster-wide queries for metrics.
 */
#include <stdlib.h>
#include <time.h>
#include <weft/metrics_reader.h>
#include <weft/version.h>
#include <weft_internal/query.h>

/* Takes the snapshot. NULL after an error. */
static json_t *to_answer(struct weft_metrics *metrics, int error)
{
	json_t *answer = NULL;
	size_t len_bytes;
	void *bytes;

	if (error == 0 && weft_metrics_encode(metrics, &bytes, &len_bytes) == 0) {
		answer = json_stringn_nocheck(bytes, len_bytes);
		free(bytes);
	}
	weft_metrics_close(&metrics);
	return answer;
}

static json_t *answer(const json_t *request, void *name)
{
	const struct weft_metrics_query query = {
		.size = sizeof query,
		.host = name,
		.match = json_string_value(json_object_get(request, "match")),
		.by = json_string_value(json_object_get(request, "by")),
		.without = json_string_value(json_object_get(request, "without")),
	};
	struct weft_metrics *metrics = NULL;
	int rc = weft_metrics_open(&metrics) ?: weft_metrics_collect(metrics, WEFT_METRICS_MEMBER, &query);

	return to_answer(metrics, rc);
}

static json_t *merge(const json_t *request, json_t *answers, void *name)
{
	struct weft_metrics *metrics = NULL;
	int rc = weft_metrics_open(&metrics);

	(void)request;
	(void)name;
	for (size_t i = 0; rc == 0 && i < json_array_size(answers); i++) {
		const json_t *part = json_array_get(answers, i);

		rc = weft_metrics_decode(metrics, json_string_value(part), json_string_length(part));
	}
	return to_answer(metrics, rc);
}

int metrics_query_add(struct queries *queries, const char *name)
{
	const struct weft_metric_opts opts = {.size = sizeof opts,
					      .name = "weft_daemon_start_time_seconds",
					      .label_count = 1,
					      .labels = &(struct weft_label){"node", name}};
	const struct weft_metric_opts info_opts = {.size = sizeof info_opts,
						   .name = "weft_daemon_info",
						   .label_count = 2,
						   .labels = (struct weft_label[]){{"node", name},
										   {"version", weft_version()}}};
	struct weft_metric *start_time, *info;
	int rc = weft_metric_open(&opts, &start_time) ?: weft_metric_open(&info_opts, &info);

	if (rc < 0)
		return rc;
	weft_metric_set(info, 1);
	weft_metric_set(start_time, (int64_t)time(NULL) * 1000000000);
	queries_add_kind(queries, &(struct query_kind){.name = "metrics",
						       .answer = answer,
						       .merge = merge,
						       .is_open = true,
						       .is_slow = true,
						       .user = (void *)name});
	return 0;
}
