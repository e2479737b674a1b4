/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Predicts when a resource will be used up (docs/observe/anomalies.md). Straight lines are fitted to its use over the last minutes, hours
 * and days by discounted least squares (Brown 1963). Only a line that fits well is extended, and only by a few times its length.
 */
#ifndef ADAPTIVE_LIMIT_H
#define ADAPTIVE_LIMIT_H

#include <weft_internal/adaptive/anomaly.h>

#define LIMIT_LINES 4

/* Weighted means, and sums of squares about them. */
struct limit_line {
	double weight, time_s, used, time_time, time_used, used_used;
};

/* Starts zeroed. Callers may read the first two fields, and set the third. */
struct limit_watch {
	bool is_warning;
	double remaining_s; /* until the limit is reached; INFINITY: no line reaches it */
	double nearly_full; /* the share of the limit that causes a warning without a trend; 0: 0.95 */
	double first_s, time_s;
	unsigned int safe_samples;
	struct limit_line lines[LIMIT_LINES];
};

/* Says whether a warning begins or ends. Ignores a sample that is not after the last, not finite, or without a positive limit. */
enum anomaly_change weft__limit_add(struct limit_watch *watch, double time_s, double used, double limit);

#endif
