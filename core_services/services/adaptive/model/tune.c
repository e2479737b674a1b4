/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>
#include <stddef.h>
#include <weft_internal/adaptive/tune.h>

#define GOLDEN 0.6180339887498949
#define NARROWINGS_MAX 100 /* enough for any range */

/* NULL: it has not been tried. Sets *value in either case. */
static const struct tune_trial *find_trial(const struct tune *tune, double point, double *value)
{
	*value = tune->is_integer ? fmin(fmax(round(point), tune->low), tune->high) : point;
	for (unsigned int i = 0; i < tune->trial_count; i++)
		if (fabs(tune->trials[i].value - *value) <= (tune->is_integer ? 0.5 : 1e-9 * (tune->high - tune->low)))
			return &tune->trials[i];
	return NULL;
}

bool weft__tune_next(const struct tune *tune, double *out)
{
	/* The margin gives the ends of an integer range the same chance as the rest. */
	double margin = tune->is_integer ? 0.5 : 0, low = tune->low - margin, high = tune->high + margin;

	for (int i = 0; i < NARROWINGS_MAX && tune->trial_count < tune->trials_max; i++) {
		double left = high - GOLDEN * (high - low), right = low + GOLDEN * (high - low);
		const struct tune_trial *a = find_trial(tune, left, out), *b = a ? find_trial(tune, right, out) : NULL;

		if (!b)
			return true;
		/* Both round to one integer, which says nothing of the slope: try its neighbours instead. */
		if (a == b)
			return !find_trial(tune, a->value - 1, out) || !find_trial(tune, a->value + 1, out);
		if (a->cost == b->cost ? tune->current < (low + high) / 2 : a->cost < b->cost)
			high = right;
		else
			low = left;
	}
	return false;
}

const struct tune_trial *weft__tune_best(const struct tune *tune)
{
	const struct tune_trial *best = NULL;

	for (const struct tune_trial *at = tune->trials; at < tune->trials + tune->trial_count; at++)
		if (at->is_better && (!best || at->cost < best->cost))
			best = at;
	return best;
}
