/* SPDX-License-Identifier: Apache-2.0 */
#include <assert.h>
#include <math.h>
#include <weft_internal/adaptive/forecast.h>

#define TIME_MAX_S 1e15
#define TREND_MODEL (FORECAST_MODELS - 1)
/* Forecasts scored per horizon, and how many of them the errors average over. */
#define SCORES_PER_HORIZON 12
#define SCORES_KEPT 200
/* A model with 10 % more error than the best gets about a fifth of its weight. */
#define WEIGHT_POWER 16

/* A season's profile holds the smoothed mean of each slot. The day comes twice: fine for scheduled jobs, coarse for noise. */
static const struct {
	double slot_s;
	unsigned int slots, offset, visits_kept;
} layouts[FORECAST_SEASONS] = {
	{0, 0, 0, 0}, {300, 12, 0, 8}, {300, 288, 12, 4}, {1800, 48, 300, 6}, {3600, 168, 348, 3},
};
/* The time constants of the levels, in horizons. The first makes the last value one of the models. */
static const double level_horizons[FORECAST_LEVELS] = {1e-9, 0.5, 3, 24};

void weft__forecast_init(struct forecast *forecast, double horizon_s)
{
	assert(horizon_s > 0);
	*forecast = (struct forecast){.horizon_s = horizon_s, .error = NAN, .expected = NAN};
}

static unsigned int slot_index(unsigned int season, int64_t slot)
{
	int64_t slots = layouts[season].slots;

	return layouts[season].offset + (unsigned int)((slot % slots + slots) % slots);
}

static int64_t slot_at(unsigned int season, double time_s)
{
	return (int64_t)floor(time_s / layouts[season].slot_s);
}

/* NAN: that time of the season has not been seen. */
static double seasonal(const struct forecast *forecast, unsigned int season, double time_s)
{
	unsigned int at;

	if (season == 0)
		return 0;
	at = slot_index(season, slot_at(season, time_s));
	return forecast->visits[at] ? forecast->profile[at] : NAN;
}

static void update_profile(struct forecast *forecast, unsigned int index, double time_s, double value)
{
	struct forecast_season *season = &forecast->seasons[index];
	int64_t slot = slot_at(index, time_s);

	if (slot != season->slot && season->count > 0) {
		unsigned int at = slot_index(index, season->slot);

		if (forecast->visits[at] < layouts[index].visits_kept)
			forecast->visits[at]++;
		forecast->profile[at] += (season->sum / season->count - forecast->profile[at]) / forecast->visits[at];
		season->sum = season->count = 0;
	}
	season->slot = slot;
	season->sum += value;
	season->count++;
}

static void predict_models(const struct forecast *forecast, double ahead_s, double *model)
{
	for (unsigned int s = 0; s < FORECAST_SEASONS; s++) {
		const struct forecast_season *season = &forecast->seasons[s];
		double base = season->has_level ? seasonal(forecast, s, forecast->time_s + ahead_s) : NAN;

		for (unsigned int l = 0; l < FORECAST_LEVELS; l++)
			model[s * FORECAST_LEVELS + l] = isnan(base) ? forecast->seasons[0].level[l]
								     : base + season->level[l];
	}
	model[TREND_MODEL] = forecast->trend_level + forecast->trend_per_s * ahead_s;
}

static double combine(const struct forecast *forecast, const double *model)
{
	double best = INFINITY, sum = 0, total = 0;

	if (forecast->scored == 0)
		return forecast->value;
	for (unsigned int m = 0; m < FORECAST_MODELS; m++)
		best = fmin(best, forecast->model_error[m]);
	for (unsigned int m = 0; m < FORECAST_MODELS; m++) {
		double error = forecast->model_error[m], weight = error > best ? pow(best / error, WEIGHT_POWER) : 1;

		sum += weight * (model[m] - forecast->value);
		total += weight;
	}
	return forecast->value + sum / total;
}

double weft__forecast_predict(const struct forecast *forecast, double ahead_s)
{
	double model[FORECAST_MODELS];

	assert(ahead_s >= 0 && ahead_s <= TIME_MAX_S);
	if (forecast->samples == 0)
		return NAN;
	predict_models(forecast, ahead_s, model);
	return combine(forecast, model);
}

/* Compares the forecasts that are due with the new sample, unless it comes after a gap. */
static void score_pending(struct forecast *forecast, double time_s, double value)
{
	if (time_s - forecast->time_s > forecast->horizon_s / 2)
		forecast->expected = NAN;
	while (forecast->pending_count > 0 && forecast->pending[forecast->first_pending].due_s <= time_s) {
		const struct forecast_pending *due = &forecast->pending[forecast->first_pending];

		forecast->first_pending = (forecast->first_pending + 1) % FORECAST_PENDING;
		forecast->pending_count--;
		if (time_s - due->due_s > forecast->horizon_s / 2)
			continue;
		forecast->expected = due->combined;
		if (forecast->scored == 0)
			forecast->error = 0;
		forecast->scored = fmin(forecast->scored + 1, SCORES_KEPT);
		forecast->error += (fabs(value - due->combined) - forecast->error) / forecast->scored;
		for (unsigned int m = 0; m < FORECAST_MODELS; m++)
			forecast->model_error[m] += (fabs(value - due->model[m]) - forecast->model_error[m]) /
						    forecast->scored;
	}
}

static void add_pending(struct forecast *forecast)
{
	unsigned int end = forecast->first_pending + forecast->pending_count;
	double due_s = forecast->time_s + forecast->horizon_s;
	struct forecast_pending *next = &forecast->pending[end % FORECAST_PENDING];

	if (forecast->pending_count == FORECAST_PENDING ||
	    (forecast->pending_count > 0 &&
	     due_s - forecast->pending[(end - 1) % FORECAST_PENDING].due_s < forecast->horizon_s / SCORES_PER_HORIZON))
		return;
	next->due_s = due_s;
	predict_models(forecast, forecast->horizon_s, next->model);
	next->combined = combine(forecast, next->model);
	forecast->pending_count++;
}

/* Holt's method for irregular intervals (Wright 1986). */
static void update_trend(struct forecast *forecast, double step_s, double value)
{
	double expected = forecast->trend_level + forecast->trend_per_s * step_s;
	double correction = -expm1(-2 * step_s / forecast->horizon_s) * (value - expected);

	forecast->trend_level = expected + correction;
	forecast->trend_per_s += -expm1(-step_s / forecast->horizon_s) * correction / step_s;
}

/* The slow levels clip each change, so that outliers hardly move them (Gelper, Fried and Croux 2010). */
static void update_levels(struct forecast_season *season, const double *gain, double value)
{
	if (isnan(value))
		return;
	for (unsigned int l = 0; l < FORECAST_LEVELS; l++) {
		double change = value - season->level[l], most;

		if (!season->has_level) {
			season->level[l] = value;
			continue;
		}
		season->deviation[l] += gain[l] * (fabs(change) - season->deviation[l]);
		most = level_horizons[l] > 1 ? season->deviation[l] / 2 : INFINITY;
		season->level[l] += gain[l] * fmax(-most, fmin(most, change));
	}
	season->has_level = true;
}

bool weft__forecast_add(struct forecast *forecast, double time_s, double value)
{
	double step_s = time_s - forecast->time_s, gain[FORECAST_LEVELS];

	if (!(fabs(time_s) <= TIME_MAX_S && fabs(value) <= FORECAST_VALUE_MAX) ||
	    (forecast->samples > 0 && step_s <= 0))
		return false;
	if (forecast->samples++ == 0)
		forecast->trend_level = value;
	else
		update_trend(forecast, step_s, value);
	score_pending(forecast, time_s, value);
	for (unsigned int l = 0; l < FORECAST_LEVELS; l++)
		gain[l] = fmax(-expm1(-fabs(step_s) / (level_horizons[l] * forecast->horizon_s)),
			       1 / (double)forecast->samples);
	for (unsigned int s = 0; s < FORECAST_SEASONS; s++) {
		if (s > 0)
			update_profile(forecast, s, time_s, value);
		update_levels(&forecast->seasons[s], gain, value - seasonal(forecast, s, time_s));
	}
	forecast->time_s = time_s;
	forecast->value = value;
	add_pending(forecast);
	return true;
}
