/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft stats`: the metrics of this host, or of the cluster.
 */
#include "stats/ask.h"
#include "stats/print.h"

#include <stdlib.h>
#include <string.h>
#include <weft/parse.h>

/* Across a cluster these labels would keep every process's series apart. */
#define PROCESS_LABELS "host,node,worker,program,pid,peer,peer_worker,address"

enum { OPTION_PROMETHEUS = 0x100, OPTION_LIST };

struct stats {
	struct cluster cluster;
	bool all_hosts, prometheus, list;
	const char *by;
	char match[2048];
};

/* A word without wildcards matches any name that contains it. */
static int add_pattern(void *argument, char *pattern)
{
	struct stats *stats = argument;
	const char *any = strpbrk(pattern, "*?[") ? "" : "*";
	size_t len = strlen(stats->match), room = sizeof stats->match - len;

	if ((size_t)snprintf(stats->match + len, room, "%s%s%s,", any, pattern, any) >= room)
		usage_error("the patterns are longer than %zu bytes", sizeof stats->match - 1);
	return 0;
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct stats *stats = state->input;

	switch (key) {
	case ARGP_KEY_ARG:
		if (weft_parse_list(arg, ',', add_pattern, stats) < 0)
			exit(command_fail());
		return 0;
	case 'a':
		stats->all_hosts = true;
		return 0;
	case 'b':
		if (arg[strspn(arg, "abcdefghijklmnopqrstuvwxyz0123456789_,")])
			usage_error("--by takes label names with commas between them, as in host,channel");
		stats->by = arg;
		return 0;
	case OPTION_PROMETHEUS:
		stats->prometheus = true;
		return 0;
	case OPTION_LIST:
		stats->list = true;
		return 0;
	case ARGP_KEY_END:
		if (stats->prometheus && (stats->cluster.json || stats->list))
			usage_error("--prometheus cannot be combined with --json or --list");
		if (!stats->all_hosts && (stats->cluster.name || stats->cluster.member))
			usage_error("--cluster and --member need --all-hosts");
		return 0;
	default:
		return cluster_option(&stats->cluster, key, arg);
	}
}

/* A misspelt label merges everything, which looks like an answer. */
static int warn_of_unknown_label(void *metrics, char *label)
{
	const struct weft_series *series;

	for (size_t i = 0; (series = weft_metrics_at(metrics, i)); i++)
		if (*weft_series_label(series, label))
			return 0;
	fprintf(stderr, "weft stats: --by: none of these series has the label \"%s\"\n", label);
	return 0;
}

static int print(const struct stats *stats, struct weft_metrics *metrics, json_t *result)
{
	size_t len_bytes;
	char *text;
	int rc;

	if (stats->cluster.json) {
		json_object_set_new(result, "series", stats_series_json(metrics));
		dump_json(json_incref(result), JSON_COMPACT | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(15));
		return 0;
	}
	stats_warn_of_missing("weft stats", result);
	if (stats->by && weft_metrics_count(metrics))
		(void)weft_parse_list(stats->by, ',', warn_of_unknown_label, metrics);
	if (!stats->prometheus) {
		stats_print_lines(metrics, *stats->match);
		return 0;
	}
	rc = weft_metrics_prometheus(metrics, &text, &len_bytes);
	if (rc == 0) {
		fwrite(text, 1, len_bytes, stdout);
		free(text);
	}
	return rc;
}

static int show(const struct stats *stats)
{
	const struct weft_metrics_query query = {.size = sizeof query,
						 .match = *stats->match ? stats->match : NULL,
						 .by = stats->by,
						 .without = stats->all_hosts && !stats->by ? PROCESS_LABELS : NULL};
	struct weft_metrics *metrics = NULL;
	json_t *result = json_object();
	int rc = weft_metrics_open(&metrics);

	if (rc == 0)
		rc = stats->all_hosts ? stats_ask_cluster(&stats->cluster, &query, metrics, result)
				      : weft_metrics_collect(metrics, WEFT_METRICS_HOST, &query);
	if (rc == 0)
		rc = print(stats, metrics, result);
	weft_metrics_close(&metrics);
	json_decref(result);
	return rc;
}

int command_stats(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"all-hosts", 'a', NULL, 0, "ask weftd for the metrics of the whole cluster", 0},
		{"by", 'b', "LABELS", 0, "keep only these labels, and merge the series that differ in others", 0},
		{"prometheus", OPTION_PROMETHEUS, NULL, 0, "print the Prometheus text format", 0},
		{"list", OPTION_LIST, NULL, 0, "describe weft's own metrics", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "[PATTERN...]",
		.doc = "Prints the metrics of this host's processes; it needs no weftd for that. A PATTERN is a part of a "
		       "name, or has shell wildcards. Without one, series that are zero are not shown.\v"
		       "Exit status: 0 success, also if hosts are missing; 5 no weftd with an overlay answers; 2 usage "
		       "error; 1 other."};
	struct stats stats = {0};
	int status;

	parse_arguments(&argp, argc, argv, &stats);
	if (stats.list) {
		stats_print_list(stats.cluster.json);
		return 0;
	}
	status = stats.all_hosts ? cluster_connect(&stats.cluster) : 0;
	if (!status)
		status = cluster_status(show(&stats));
	cluster_disconnect(&stats.cluster);
	return status;
}
