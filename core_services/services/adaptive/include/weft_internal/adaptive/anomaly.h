/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Streaming anomaly detection for one series, in constant memory (docs/observe/anomalies.md).
 *
 * Four control charts run side by side: the value (Shewhart 1931), two moving averages of it (EWMA, Roberts 1959), and a moving
 * average of the forecast's error (Alwan and Roberts 1988). Metrics are far from Gaussian, so a chart's limits are distribution-free:
 * the least and the greatest of its history (Wilks 1941).
 */
#ifndef ADAPTIVE_ANOMALY_H
#define ADAPTIVE_ANOMALY_H

#include <weft_internal/adaptive/forecast.h>

#define ANOMALY_THRESHOLD 0.2 /* the default */
#define ANOMALY_WARM_UP 100   /* samples before a chart gives scores */
#define ANOMALY_CHARTS 4
#define ANOMALY_BLOCKS 15 /* of history, each at least a day */

struct anomaly_range {
	double low, high;
};

struct anomaly_chart {
	double average, delayed_s;
	uint64_t samples;
	struct anomaly_range limits;          /* of all blocks */
	struct anomaly_range newest, delayed; /* not yet history, so that a gradual change cannot move its own limit */
	struct anomaly_range blocks[ANOMALY_BLOCKS];
};

/* About 9 KiB. May be copied. Callers may read forecast and is_active. */
struct anomaly_detector {
	struct forecast forecast;
	bool is_active; /* an anomaly has begun and not ended */
	unsigned int normal_samples, block;
	double first_s, block_start_s;
	uint64_t block_start_sample;
	struct anomaly_chart charts[ANOMALY_CHARTS];
};

enum anomaly_change { ANOMALY_UNCHANGED, ANOMALY_BEGAN, ANOMALY_ENDED };

struct anomaly_result {
	enum anomaly_change change;
	/* How far the worst chart is outside its limits, as a share of the distance between them; 0: inside. No probability. */
	double score;
	double expected;  /* the forecast for this sample, or else the recent average */
	const char *kind; /* static: "outlier", "shift", "drift" or "contextual", by the chart */
	bool is_high;
};

/* horizon_s is that of the forecast: an hour, or the interval of the samples if that is longer. */
void weft__anomaly_init(struct anomaly_detector *detector, double horizon_s);
/* A score above threshold begins an anomaly. False, and ignored: as for weft__forecast_add. */
bool weft__anomaly_add(struct anomaly_detector *detector, double time_s, double value, double threshold,
		       struct anomaly_result *out);

#endif
