/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What `weft analyze` finds in a series, and its plots.
 */
#ifndef ANALYZE_ANALYSIS_H
#define ANALYZE_ANALYSIS_H

#include "common/output.h"
#include "csv.h"

#include <stdio.h>
#include <weft_internal/adaptive/limit.h>

#define FORECAST_POINTS_MAX 48

struct sample_result {
	struct anomaly_result anomaly;
	double forecast; /* made at this sample, for one horizon later */
};

struct series_analysis {
	struct csv_series series;
	struct sample_result *results; /* one for each sample */
	double interval_s, horizon_s, threshold;
	double error; /* of the forecast; NAN: not known */
	struct csv_sample forecast[FORECAST_POINTS_MAX];
	size_t forecast_count;
	double limit; /* 0: none */
	struct limit_watch limit_watch;
};

/* ISO 8601 in UTC. Gives text. */
const char *time_to_text(double time_s, char text[TIME_TEXT_BYTES]);
void plot_text(const struct series_analysis *analysis, FILE *to);
void plot_svg(const struct series_analysis *analysis, FILE *to);

#endif
