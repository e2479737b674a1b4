/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streaming forecasts of one series, in constant memory (docs/observe/anomalies.md).
 *
 * Several exponential smoothing models run side by side: without a season, with a trend (Holt 1957), and with an hourly,
 * daily or weekly season (Winters 1960). The forecast is their mean, weighted by each model's recent error at the horizon
 * (Bates and Granger 1969). Samples may come at any interval, with gaps. No allocation, no clock, no locks.
 */
#ifndef ADAPTIVE_FORECAST_H
#define ADAPTIVE_FORECAST_H

#include <stdbool.h>
#include <stdint.h>

#define FORECAST_SEASONS 5 /* the first is "none" */
#define FORECAST_LEVELS 4
#define FORECAST_MODELS (FORECAST_SEASONS * FORECAST_LEVELS + 1)
#define FORECAST_SLOTS (12 + 288 + 48 + 168)
#define FORECAST_PENDING 14
#define FORECAST_VALUE_MAX 1e100

struct forecast_season {
	int64_t slot; /* being filled, counted from time 0 */
	double sum, count;
	double level[FORECAST_LEVELS];     /* of the series less this season */
	double deviation[FORECAST_LEVELS]; /* mean absolute, from the level */
	bool has_level;
};

/* A forecast that waits to be compared with what happens. */
struct forecast_pending {
	double due_s, combined, model[FORECAST_MODELS];
};

/* About 8 KiB. May be copied. Callers may read the first six fields. */
struct forecast {
	double horizon_s;
	double time_s, value; /* the last sample */
	uint64_t samples;
	double error;    /* recent mean absolute error at the horizon; NAN until a forecast has come due */
	double expected; /* what was forecast for the last sample, one horizon earlier; NAN: nothing */
	double trend_level, trend_per_s;
	double model_error[FORECAST_MODELS], scored;
	struct forecast_season seasons[FORECAST_SEASONS];
	double profile[FORECAST_SLOTS];
	uint8_t visits[FORECAST_SLOTS];
	struct forecast_pending pending[FORECAST_PENDING];
	unsigned int first_pending, pending_count;
};

/* horizon_s > 0: how far ahead the caller will mostly ask. Models are weighted by their error at that distance. */
void weft__forecast_init(struct forecast *forecast, double horizon_s);
/* Times are seconds on any one clock. False, and ignored: not after the last sample, not finite, or absurdly large. */
bool weft__forecast_add(struct forecast *forecast, double time_s, double value);
/* The expected value ahead_s >= 0 after the last sample. NAN without samples. It may be negative. */
double weft__forecast_predict(const struct forecast *forecast, double ahead_s);

#endif
