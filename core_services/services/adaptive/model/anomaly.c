/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>
#include <weft_internal/adaptive/anomaly.h>

#define DAY_S 86400
#define DELAY_SAMPLES 12
/* On the first day any part of a daily cycle is new, so the limits follow sooner and only sudden changes count. */
#define FIRST_DAY_DELAY_S 600
#define END_SAMPLES 24 /* normal ones in a row that end an anomaly */
#define SLOWEST_CHART 2
#define ERROR_CHART (ANOMALY_CHARTS - 1)
/* Until the daily season has been learned, the forecast's errors are large and would widen that chart's limits. */
#define ERROR_CHART_AFTER_S (2 * DAY_S)
/* The least distance between limits, as a share of the value: a constant series has none of its own. */
#define RANGE_MIN 1e-3
#define EMPTY ((struct anomaly_range){INFINITY, -INFINITY})

static const struct {
	const char *kind;
	double samples_averaged;
} charts[ANOMALY_CHARTS] = {{"outlier", 1}, {"shift", 4}, {"drift", 16}, {"contextual", 4}};

void weft__anomaly_init(struct anomaly_detector *detector, double horizon_s)
{
	*detector = (struct anomaly_detector){0};
	weft__forecast_init(&detector->forecast, horizon_s);
	for (struct anomaly_chart *chart = detector->charts; chart < detector->charts + ANOMALY_CHARTS; chart++) {
		chart->limits = chart->newest = chart->delayed = EMPTY;
		for (unsigned int i = 0; i < ANOMALY_BLOCKS; i++)
			chart->blocks[i] = EMPTY;
	}
}

static void widen(struct anomaly_range *range, struct anomaly_range by)
{
	range->low = fmin(range->low, by.low);
	range->high = fmax(range->high, by.high);
}

/* Forgets the oldest block. */
static void start_block(struct anomaly_detector *detector)
{
	detector->block = (detector->block + 1) % ANOMALY_BLOCKS;
	detector->block_start_s = detector->forecast.time_s;
	detector->block_start_sample = detector->forecast.samples;
	for (struct anomaly_chart *chart = detector->charts; chart < detector->charts + ANOMALY_CHARTS; chart++) {
		chart->limits = chart->blocks[detector->block] = EMPTY;
		for (unsigned int i = 0; i < ANOMALY_BLOCKS; i++)
			widen(&chart->limits, chart->blocks[i]);
	}
}

/* magnitude is the size of the series' values. */
static double score_of(const struct anomaly_chart *chart, double statistic, double magnitude)
{
	double excess = fmax(statistic - chart->limits.high, chart->limits.low - statistic);

	if (chart->samples < ANOMALY_WARM_UP || chart->limits.low > chart->limits.high || !(excess > 0))
		return 0;
	return excess / fmax(chart->limits.high - chart->limits.low, RANGE_MIN * fmax(fabs(magnitude), excess));
}

static void update_chart(struct anomaly_detector *detector, unsigned int index, double input, double threshold,
			 struct anomaly_result *result)
{
	struct anomaly_chart *chart = &detector->charts[index];
	double time_s = detector->forecast.time_s, score;

	chart->average += (input - chart->average) / fmin((double)chart->samples + 1, charts[index].samples_averaged);
	score = score_of(chart, chart->average, detector->forecast.value);
	if (score > result->score && result->score <= threshold) { /* the first chart to exceed it names the kind */
		result->kind = charts[index].kind;
		result->is_high = chart->average > chart->limits.high;
	}
	result->score = fmax(result->score, score);
	chart->samples++;
	if ((double)chart->samples >= charts[index].samples_averaged)
		widen(&chart->newest, (struct anomaly_range){chart->average, chart->average});
	if (chart->samples % DELAY_SAMPLES == 0 ||
	    (time_s - detector->first_s < DAY_S && time_s - chart->delayed_s >= FIRST_DAY_DELAY_S)) {
		chart->delayed_s = time_s;
		widen(&chart->blocks[detector->block], chart->delayed);
		widen(&chart->limits, chart->delayed);
		chart->delayed = chart->newest;
		chart->newest = EMPTY;
	}
}

bool weft__anomaly_add(struct anomaly_detector *detector, double time_s, double value, double threshold,
		       struct anomaly_result *out)
{
	struct forecast *forecast = &detector->forecast;
	struct anomaly_result result = {.expected = forecast->samples ? detector->charts[SLOWEST_CHART].average : value,
					.kind = charts[0].kind};
	/* An outlier is kept from the forecast, which would otherwise expect it again and report its absence. */
	bool is_outlier = score_of(&detector->charts[0], value, forecast->value) > threshold;

	if (!(fabs(value) <= FORECAST_VALUE_MAX) ||
	    !weft__forecast_add(forecast, time_s, is_outlier ? forecast->value : value))
		return false;
	if (forecast->samples == 1)
		detector->first_s = detector->block_start_s = time_s;
	if (time_s - detector->block_start_s >= DAY_S &&
	    forecast->samples - detector->block_start_sample >= ANOMALY_WARM_UP)
		start_block(detector);
	for (unsigned int i = 0; i < ERROR_CHART; i++)
		update_chart(detector, i, value, threshold, &result);
	if (!isnan(forecast->expected)) {
		result.expected = forecast->expected;
		if (time_s - detector->first_s >= ERROR_CHART_AFTER_S)
			update_chart(detector, ERROR_CHART, value - forecast->expected, threshold, &result);
	}
	if (result.score > threshold) {
		result.change = detector->is_active ? ANOMALY_UNCHANGED : ANOMALY_BEGAN;
		detector->is_active = true;
		detector->normal_samples = 0;
	} else if (detector->is_active && ++detector->normal_samples == END_SAMPLES) {
		result.change = ANOMALY_ENDED;
		detector->is_active = false;
	}
	*out = result;
	return true;
}
