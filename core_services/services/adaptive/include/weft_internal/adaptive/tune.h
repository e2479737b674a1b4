/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Golden-section search (Kiefer, 1953) for the minimum of a cost over a range. The trials so far are its whole state.
 */
#ifndef WEFT_ADAPTIVE_TUNE_H
#define WEFT_ADAPTIVE_TUNE_H

#include <stdbool.h>

#define TUNE_TRIALS_MAX 32
#define TUNE_BOUND_MAX 1e15 /* integers up to here are exact as doubles */

struct tune_trial {
	double value;
	double cost;    /* relative to the current value's; INFINITY if it harmed another metric */
	bool is_better; /* than the current value, beyond the noise */
};

struct tune {
	double low, high, current;
	bool is_integer;
	unsigned int trials_max, trial_count;
	struct tune_trial trials[TUNE_TRIALS_MAX];
};

/* The value to try next. False: the search is over. */
bool weft__tune_next(const struct tune *tune, double *out);
/* The cheapest trial that beat the current value, or NULL. */
const struct tune_trial *weft__tune_best(const struct tune *tune);

#endif
