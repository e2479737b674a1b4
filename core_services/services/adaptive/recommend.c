/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Each member runs the rules for weft's own settings on the metrics of its host.
 */
#include "adaptive.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft_internal/adaptive/recommend.h>

#define MATCH "weft_link_*,weft_path_*,weft_cache_*,weft_pool_*,weft_metrics_overflows_total"

struct settings_watch {
	struct recommender recommender;
	struct weft_metrics *previous[RECOMMEND_RULE_COUNT]; /* grouped by the rule's labels */
	uint64_t previous_ns;
};

/* The series with that name and the labels of `like`, or NULL. */
static const struct weft_series *find_series(struct weft_metrics *metrics, const char *name,
					     const struct weft_series *like)
{
	const struct weft_series *series;

	for (size_t i = 0; (series = weft_metrics_at(metrics, i)); i++) {
		bool is_same = strcmp(series->name, name) == 0;

		for (unsigned int l = 0; is_same && l < like->label_count; l++)
			is_same = strcmp(weft_series_label(series, like->labels[l].name), like->labels[l].value) == 0;
		if (is_same)
			return series;
	}
	return NULL;
}

/* A gauge's highest value, or a counter's rate; without previous, its total. */
static double read_input(struct weft_metrics *now, struct weft_metrics *previous, const char *name,
			 const struct weft_series *like, double elapsed_s)
{
	const struct weft_series *series = find_series(now, name, like), *before;

	if (series && series->type == WEFT_METRIC_GAUGE)
		return series->max;
	if (series && !previous)
		return series->value;
	before = series ? find_series(previous, name, like) : NULL;
	return before && series->value >= before->value ? (series->value - before->value) / elapsed_s : NAN;
}

static void run_rule(struct settings_watch *watch, size_t index, struct weft_metrics *now,
		     const struct adaptive_tick *tick)
{
	const struct recommend_rule *rule = &weft__recommend_rules[index];
	double elapsed_s = (double)(tick->context.now_ns - watch->previous_ns) / 1e9;
	const struct weft_series *series;

	for (size_t i = 0; (series = weft_metrics_at(now, i)); i++) {
		double inputs[RECOMMEND_INPUTS_MAX] = {0};
		char subject[200];

		if (series->value == 0 || strcmp(series->name, rule->metrics[0]) != 0)
			continue;
		for (size_t m = 0; m < RECOMMEND_INPUTS_MAX && rule->metrics[m] && (!m || inputs[0] > 0); m++)
			inputs[m] = read_input(now, rule->uses_totals ? NULL : watch->previous[index], rule->metrics[m],
					       series, elapsed_s);
		snprintf(subject, sizeof subject, "%s", tick->self);
		for (unsigned int l = 0; l < series->label_count; l++)
			snprintf(subject + strlen(subject), sizeof subject - strlen(subject), " %s=%s",
				 series->labels[l].name, series->labels[l].value);
		weft__recommend_observe(&watch->recommender, rule, subject, inputs, adaptive_emit, tick->host);
	}
}

static void tick_settings(void *state, struct adaptive_tick *tick)
{
	struct settings_watch *watch = state;
	struct weft_metrics *all;

	if (adaptive_local_metrics(MATCH, &all) < 0)
		return;
	for (size_t i = 0; i < RECOMMEND_RULE_COUNT; i++) {
		const struct recommend_rule *rule = &weft__recommend_rules[i];
		char match[RECOMMEND_INPUTS_MAX * (WEFT_METRIC_NAME_MAX + 1) + 1], *end = match;
		const struct weft_metrics_query query = {.size = sizeof query, .match = match, .by = rule->labels};
		struct weft_metrics *now = NULL;

		for (size_t m = 0; m < RECOMMEND_INPUTS_MAX && rule->metrics[m]; m++)
			end = stpcpy(stpcpy(end, m ? "," : ""), rule->metrics[m]);
		if (weft_metrics_open(&now) < 0 || weft_metrics_merge(now, all, &query) < 0)
			weft_metrics_close(&now);
		if (now && watch->previous[i])
			run_rule(watch, i, now, tick);
		weft_metrics_close(&watch->previous[i]);
		watch->previous[i] = now;
	}
	watch->previous_ns = tick->context.now_ns;
	weft__recommend_end_round(&watch->recommender, adaptive_emit, tick->host);
	weft_metrics_close(&all);
}

static int open_settings(struct adaptive_tick *tick, void **state)
{
	(void)tick;
	*state = calloc(1, sizeof(struct settings_watch));
	return *state ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for recommendations");
}

static void close_settings(void *state)
{
	struct settings_watch *watch = state;

	for (size_t i = 0; i < RECOMMEND_RULE_COUNT; i++)
		weft_metrics_close(&watch->previous[i]);
	free(watch);
}

const struct adaptive_policy settings_policy = {.open = open_settings, .tick = tick_settings, .close = close_settings};
