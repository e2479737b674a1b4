/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The policies "anomaly" and "limit": each member watches its own metrics (docs/observe/anomalies.md). They only report.
 */
#include "adaptive.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft_internal/adaptive/limit.h>

#define SERIES_MAX 4096
#define ABSENT_TICKS_MAX 30 /* a series that is absent for longer is forgotten */
#define HORIZON_S 3600
#define KEY_BYTES 512
#define DEFAULT_METRICS                                                                                                    \
	"weft_raft_sync_seconds,weft_worker_busy_seconds_total,weft_net_retransmits_total,weft_net_dropped_packets_total," \
	"weft_overlay_suspicions_total,foundation_*"

struct watched {
	char key[KEY_BYTES]; /* name{label="value",...} */
	uint64_t seen_tick;
	bool is_reported;
	double total, count, total_s; /* of a counter or histogram, when it was last read; total_s 0: never */
	union {
		struct anomaly_detector detector;
		struct limit_watch limit;
	};
};

struct watch {
	struct adaptive *host;
	struct watched *series[SERIES_MAX]; /* sorted by key */
	size_t count;
	uint64_t tick;
	bool has_logged; /* a problem, so that it is not logged at every tick */
	bool has_problem;
	char self[WEFT_NAME_MAX + 1];
};

static const struct {
	const char *used, *limit, *what;
	double nearly_full; /* as in struct limit_watch */
} limits[] = {
	{"weft_store_used_bytes", "weft_store_quota_bytes", "The storage quota", 0},
	/* Fragmentation can exhaust a pool while an eighth of it is free. */
	{"weft_pool_used_bytes", "weft_pool_limit_bytes", "A buffer pool", 0.85},
	/* A full cache is normal: it evicts. It fails only when nothing can be evicted. */
	{"weft_cache_pinned_bytes", "weft_cache_budget_bytes", "The cache", 0},
};

static void report_problem(struct watch *watch, const char *problem)
{
	if (!watch->has_logged)
		weft_log(WEFT_LOG_WARN, "adaptive", "some metrics are not watched as configured: %s", problem);
	adaptive_report(watch->host, "metrics", problem);
	watch->has_logged = watch->has_problem = true;
}

static void format_key(const struct weft_series *series, char key[KEY_BYTES])
{
	size_t len = (size_t)snprintf(key, KEY_BYTES, "%s", series->name);

	for (unsigned int i = 0; i < series->label_count && len < KEY_BYTES; i++)
		len += (size_t)snprintf(key + len, KEY_BYTES - len, "%c%s=\"%s\"%s", i ? ',' : '{',
					series->labels[i].name, series->labels[i].value,
					i + 1 == series->label_count ? "}" : "");
}

/* Finds the series, or adds it zeroed. NULL: there is no room. */
static struct watched *find(struct watch *watch, const char *key)
{
	size_t low = 0, high = watch->count;
	struct watched *added;

	while (low < high) {
		size_t middle = (low + high) / 2;
		int order = strcmp(key, watch->series[middle]->key);

		if (order == 0) {
			watch->series[middle]->seen_tick = watch->tick;
			return watch->series[middle];
		}
		if (order < 0)
			high = middle;
		else
			low = middle + 1;
	}
	added = watch->count < SERIES_MAX ? calloc(1, sizeof *added) : NULL;
	if (!added) {
		report_problem(watch, "there is room for 4096 series: narrow adaptive/anomaly_metrics");
		return NULL;
	}
	snprintf(added->key, sizeof added->key, "%s", key);
	added->seen_tick = watch->tick;
	for (size_t i = watch->count++; i > low; i--)
		watch->series[i] = watch->series[i - 1];
	watch->series[low] = added;
	return added;
}

static void begin_decision(const struct watch *watch, const struct watched *watched, const char *text,
			   struct policy_decision *decision)
{
	char subject[sizeof watch->self + KEY_BYTES + 1];

	snprintf(subject, sizeof subject, "%s/%s", watch->self, watched->key);
	weft__policy_decide(decision, "warn", subject, "%s", text);
}

static void resolve(const struct watch *watch, struct watched *watched, const char *how)
{
	struct policy_decision decision;
	char text[sizeof decision.summary];

	if (!watched->is_reported)
		return;
	watched->is_reported = false;
	snprintf(text, sizeof text, "%.200s on %.64s %s", watched->key, watch->self, how);
	begin_decision(watch, watched, text, &decision);
	weft__policy_set_outcome(&decision, POLICY_RESOLVED, "");
	adaptive_emit(&decision, watch->host);
}

/* Ends a tick, and forgets the series that have been absent for so many. */
static void sweep(struct watch *watch, uint64_t absent_ticks)
{
	size_t kept = 0;

	for (size_t i = 0; i < watch->count; i++) {
		if (watch->tick - watch->series[i]->seen_tick < absent_ticks) {
			watch->series[kept++] = watch->series[i];
			continue;
		}
		resolve(watch, watch->series[i], "is no longer watched");
		free(watch->series[i]);
	}
	watch->count = kept;
	watch->tick++;
	watch->has_logged = watch->has_problem;
	watch->has_problem = false;
}

/* Without process ids, so that a series continues when its program restarts. NULL after an error. */
static struct weft_metrics *collect(struct watch *watch, const char *match)
{
	const struct weft_metrics_query query = {.size = sizeof query, .match = match, .without = "pid"};
	struct weft_metrics *metrics = NULL;

	if (weft_metrics_open(&metrics) < 0 || weft_metrics_collect(metrics, WEFT_METRICS_MEMBER, &query) < 0) {
		report_problem(watch, weft_last_error());
		weft_metrics_close(&metrics);
	}
	return metrics;
}

static int open_watch(struct adaptive_tick *tick, void **state)
{
	struct watch *watch = calloc(1, sizeof *watch);

	if (!watch)
		return weft_set_error(WEFT_ENOMEM, "no memory to watch metrics");
	snprintf(watch->self, sizeof watch->self, "%s", tick->self);
	watch->host = tick->host;
	*state = watch;
	return 0;
}

static void close_watch(void *state)
{
	sweep(state, 0);
	free(state);
}

/* A gauge's value, a counter's rate, or the mean of a histogram's new samples. NAN: none, as after a reset. */
static double next_value(struct watched *watched, const struct weft_series *series, double now_s)
{
	double growth = series->value - watched->total;
	double over = series->type == WEFT_METRIC_COUNTER ? now_s - watched->total_s
							  : (double)series->count - watched->count;
	bool is_known = watched->total_s > 0 && growth >= 0 && over > 0;

	if (series->type == WEFT_METRIC_GAUGE)
		return series->value;
	watched->total = series->value;
	watched->count = (double)series->count;
	watched->total_s = now_s;
	return is_known ? growth / over : NAN;
}

static const char *unit_of(const struct weft_series *series)
{
	if (series->type == WEFT_METRIC_COUNTER)
		return "per second";
	return strstr(series->name, "_seconds") ? "s" : strstr(series->name, "_bytes") ? "bytes" : "";
}

static void check_series(struct watch *watch, const struct weft_series *series, double now_s, double threshold)
{
	struct policy_decision decision;
	struct anomaly_result result;
	struct watched *watched;
	char text[KEY_BYTES];
	double value;

	format_key(series, text);
	watched = find(watch, text);
	if (!watched)
		return;
	if (watched->detector.forecast.horizon_s == 0)
		weft__anomaly_init(&watched->detector, HORIZON_S);
	value = next_value(watched, series, now_s);
	if (!weft__anomaly_add(&watched->detector, now_s, value, threshold, &result))
		return;
	if (result.change == ANOMALY_ENDED)
		resolve(watch, watched, "is no longer unusual");
	if (result.change != ANOMALY_BEGAN)
		return;
	snprintf(text, sizeof text, "%.200s on %.64s is unusually %s (%s)", watched->key, watch->self,
		 result.is_high ? "high" : "low", result.kind);
	begin_decision(watch, watched, text, &decision);
	weft__policy_add_evidence(&decision, series->name, unit_of(series), value, result.expected);
	weft__policy_add_evidence(&decision, "score", "", result.score, threshold);
	adaptive_emit(&decision, watch->host);
	watched->is_reported = true;
}

static void tick_anomaly(void *state, struct adaptive_tick *tick)
{
	double threshold = ANOMALY_THRESHOLD;
	const char *match = DEFAULT_METRICS;
	struct weft_config_entry entry;
	struct weft_metrics *metrics;
	char buffer[4096];
	int rc = adaptive_config_get(tick->host, POLICY_NAMESPACE, POLICY_PREFIX "anomaly_threshold", buffer,
				     sizeof buffer, &entry);

	if (rc == 0 && entry.value.type == WEFT_VALUE_FLOAT && entry.value.real > 0)
		threshold = entry.value.real;
	else if (rc == 0 && entry.value.type == WEFT_VALUE_INTEGER && entry.value.integer > 0)
		threshold = (double)entry.value.integer;
	else if (rc == 0 || rc == -WEFT_ETRUNCATED)
		report_problem(state, "adaptive/anomaly_threshold must be a number above 0");
	rc = adaptive_config_get(tick->host, POLICY_NAMESPACE, POLICY_PREFIX "anomaly_metrics", buffer, sizeof buffer,
				 &entry);
	if (rc == 0 && entry.value.type == WEFT_VALUE_STRING)
		match = entry.value.string;
	else if (rc == 0 || rc == -WEFT_ETRUNCATED)
		report_problem(state, "adaptive/anomaly_metrics must be a string of at most 4000 bytes");
	metrics = collect(state, match);
	for (size_t i = 0; metrics && i < weft_metrics_count(metrics); i++)
		check_series(state, weft_metrics_at(metrics, i), (double)tick->context.now_ns / 1e9, threshold);
	weft_metrics_close(&metrics);
	sweep(state, ABSENT_TICKS_MAX);
}

/* watched may be NULL. */
static void check_limit(struct watch *watch, struct watched *watched, const char *what, double now_s, double used,
			double limit)
{
	struct policy_decision decision;
	char text[KEY_BYTES], when[64] = "";
	double remaining_s;

	if (!watched || weft__limit_add(&watched->limit, now_s, used, limit) == ANOMALY_UNCHANGED)
		return;
	if (!watched->limit.is_warning) {
		resolve(watch, watched, "is no longer approaching its limit");
		return;
	}
	remaining_s = watched->limit.remaining_s;
	if (isfinite(remaining_s) && remaining_s > 0)
		snprintf(when, sizeof when, ", and at this rate will be full in %.0f %s",
			 ceil(remaining_s / (remaining_s < 7200 ? 60 : 3600)), remaining_s < 7200 ? "min" : "h");
	snprintf(text, sizeof text, "%s on %.64s is %.0f %% full%s", what, watch->self, 100 * used / limit, when);
	begin_decision(watch, watched, text, &decision);
	weft__policy_add_evidence(&decision, "used", "bytes", used, NAN);
	weft__policy_add_evidence(&decision, "limit", "bytes", limit, NAN);
	if (isfinite(remaining_s))
		weft__policy_add_evidence(&decision, "remaining", "s", remaining_s, NAN);
	adaptive_emit(&decision, watch->host);
	watched->is_reported = true;
}

/* The value of the series with this name and the labels of another; 0: there is none. */
static double value_with_labels(struct weft_metrics *metrics, const char *name, const struct weft_series *labelled)
{
	for (size_t i = 0; i < weft_metrics_count(metrics); i++) {
		const struct weft_series *series = weft_metrics_at(metrics, i);
		bool matches = strcmp(series->name, name) == 0;

		for (unsigned int l = 0; matches && l < labelled->label_count; l++)
			matches = strcmp(weft_series_label(series, labelled->labels[l].name),
					 labelled->labels[l].value) == 0;
		if (matches)
			return series->value;
	}
	return 0;
}

static void tick_limit(void *state, struct adaptive_tick *tick)
{
	struct weft_metrics *metrics = collect(state, "weft_store_*_bytes,weft_pool_*_bytes,weft_cache_*_bytes");
	const char *directory = tick->config->member->data_dir;
	double now_s = (double)tick->context.now_ns / 1e9;
	char key[KEY_BYTES], what[128];
	struct statvfs disk;

	for (size_t i = 0; metrics && i < weft_metrics_count(metrics); i++) {
		const struct weft_series *series = weft_metrics_at(metrics, i);
		const char *node = weft_series_label(series, "node");
		bool is_own = !*node || strcmp(node, tick->self) == 0;
		struct watched *watched;

		for (size_t l = 0; l < sizeof limits / sizeof *limits; l++) {
			if (strcmp(series->name, limits[l].used) != 0)
				continue;
			format_key(series, key);
			watched = find(state, key);
			if (watched)
				watched->limit.nearly_full = limits[l].nearly_full;
			snprintf(what, sizeof what, "%s%s%s", limits[l].what, is_own ? "" : " of node ",
				 is_own ? "" : node);
			check_limit(state, watched, what, now_s, series->value,
				    value_with_labels(metrics, limits[l].limit, series));
		}
	}
	weft_metrics_close(&metrics);
	if (directory && statvfs(directory, &disk) == 0) {
		double used = (double)(disk.f_blocks - disk.f_bfree) * (double)disk.f_frsize;

		check_limit(state, find(state, "disk"), "The data directory's disk", now_s, used,
			    used + (double)disk.f_bavail * (double)disk.f_frsize);
	}
	sweep(state, ABSENT_TICKS_MAX);
}

const struct adaptive_policy anomaly_policy = {.open = open_watch, .tick = tick_anomaly, .close = close_watch};
const struct adaptive_policy limit_policy = {.open = open_watch, .tick = tick_limit, .close = close_watch};
