/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>
#include <weft_internal/adaptive/limit.h>

#define SAMPLES_MIN 8
#define FIT_MIN 0.85    /* R squared; a single step reaches 0.75 at most */
#define EXTENSION_MAX 6 /* times the span of a line */
#define NEARLY_FULL 0.95
#define END_SAMPLES 24

static const double spans_s[LIMIT_LINES] = {300, 3600, 12 * 3600, 10 * 86400};

static void update_line(struct limit_line *line, double discount, double time_s, double used)
{
	double later_s = time_s - line->time_s, more = used - line->used;

	line->weight = discount * line->weight + 1;
	line->time_s += later_s / line->weight;
	line->used += more / line->weight;
	line->time_time = discount * line->time_time + later_s * (time_s - line->time_s);
	line->time_used = discount * line->time_used + later_s * (used - line->used);
	line->used_used = discount * line->used_used + more * (used - line->used);
}

static double time_to_use(const struct limit_line *line, double unused, double span_s)
{
	double remaining_s;

	if (line->weight < SAMPLES_MIN || line->time_used <= 0 ||
	    line->time_used * line->time_used < FIT_MIN * line->time_time * line->used_used)
		return INFINITY;
	remaining_s = unused * line->time_time / line->time_used;
	return remaining_s <= EXTENSION_MAX * span_s ? remaining_s : INFINITY;
}

enum anomaly_change weft__limit_add(struct limit_watch *watch, double time_s, double used, double limit)
{
	bool was_warning = watch->is_warning;

	if (!isfinite(time_s + used + limit) || limit <= 0 || (watch->lines[0].weight > 0 && time_s <= watch->time_s))
		return ANOMALY_UNCHANGED;
	if (watch->lines[0].weight == 0)
		watch->first_s = watch->time_s = time_s;
	watch->remaining_s = used >= limit ? 0 : INFINITY;
	for (unsigned int i = 0; i < LIMIT_LINES; i++) {
		update_line(&watch->lines[i], exp((watch->time_s - time_s) / spans_s[i]), time_s, used);
		watch->remaining_s = fmin(watch->remaining_s, time_to_use(&watch->lines[i], fmax(limit - used, 0),
									  fmin(spans_s[i], time_s - watch->first_s)));
	}
	watch->time_s = time_s;
	if (isfinite(watch->remaining_s) ||
	    used >= (watch->nearly_full > 0 ? watch->nearly_full : NEARLY_FULL) * limit) {
		watch->is_warning = true;
		watch->safe_samples = 0;
	} else if (was_warning && ++watch->safe_samples == END_SAMPLES) {
		watch->is_warning = false;
	}
	if (watch->is_warning == was_warning)
		return ANOMALY_UNCHANGED;
	return was_warning ? ANOMALY_ENDED : ANOMALY_BEGAN;
}
