/* SPDX-License-Identifier: Apache-2.0 */
#include <assert.h>
#include <math.h>
#include <sys/param.h>
#include <weft_internal/adaptive/scale.h>

#define BURST 5
#define ROUNDS_PER_ACTION 3
/* A load within this share above the target adds no instance, so that noise does not. */
#define TOLERANCE 0.1

/* The highest load expected until an instance that starts now is ready. NAN: there is no history yet. */
static double forecast_peak(struct forecast *forecast, const struct scale_rule *rule, uint64_t now_ns,
			    const struct scale_sample *sample)
{
	double horizon_s = (double)(rule->lead_ns + sample->interval_ns) / 1e9, peak = 0;

	if (!sample->is_complete)
		return NAN;
	if (forecast->horizon_s != horizon_s)
		weft__forecast_init(forecast, horizon_s);
	if (!weft__forecast_add(forecast, (double)now_ns / 1e9, sample->load) || isnan(forecast->error))
		return NAN;
	for (int quarter = 1; quarter <= 4; quarter++)
		peak = fmax(peak, weft__forecast_predict(forecast, horizon_s * quarter / 4));
	return peak;
}

static unsigned int instances_for(const struct scale_rule *rule, double load)
{
	return (unsigned int)fmin(fmax(ceil(load / rule->target), rule->min), rule->max); /* fmax ignores NAN */
}

static void update_desired(struct scaler *scaler, const struct scale_rule *rule, uint64_t now_ns,
			   const struct scale_sample *sample, double peak)
{
	bool is_tolerated = sample->load <= scaler->desired * rule->target * (1 + TOLERANCE);
	unsigned int needed = instances_for(rule, fmax(peak, sample->load));

	if (needed > scaler->desired && is_tolerated)
		needed = MAX(scaler->desired, instances_for(rule, peak));
	if (!sample->is_complete || isnan(sample->load))
		needed = MAX(needed, MAX(scaler->desired, sample->count));
	if (needed < scaler->desired) {
		scaler->window_peak = MAX(scaler->window_peak, needed);
		if (now_ns - scaler->window_start_ns < rule->stabilization_ns)
			return;
		needed = scaler->window_peak;
	}
	scaler->desired = needed;
	scaler->window_peak = 0;
	scaler->window_start_ns = now_ns;
}

bool weft__scale_step(struct scaler *scaler, const struct scale_rule *rule, const struct policy_context *context,
		      const struct scale_sample *sample, struct policy_decision *out)
{
	double peak = forecast_peak(&scaler->forecast, rule, context->now_ns, sample);
	unsigned int reported = scaler->reported;

	assert(rule->target > 0 && rule->min >= 1 && rule->min <= rule->max);
	/* The count is new or was set by hand, or an increase that is still pending is beyond a new limit. */
	if ((sample->count != scaler->count && sample->count != scaler->desired) ||
	    scaler->desired > MAX(rule->max, sample->count)) {
		scaler->desired = sample->count;
		scaler->window_peak = 0;
		scaler->window_start_ns = context->now_ns;
	}
	scaler->count = sample->count;
	if (sample->count == 0)
		return false;
	update_desired(scaler, rule, context->now_ns, sample, peak);
	scaler->reported = 0;
	if (scaler->desired == sample->count) {
		weft__policy_decide(out, "scale", rule->name, "No change is advised for %s", rule->name);
		weft__policy_set_outcome(out, POLICY_RESOLVED, "");
		return reported != 0;
	}
	weft__policy_decide(out, "scale", rule->name, "The load calls for scaling %s from %u to %u instances",
			    rule->name, sample->count, scaler->desired);
	weft__policy_add_evidence(out, "instances", "", scaler->desired, sample->count);
	if (!isnan(sample->load))
		weft__policy_add_evidence(out, rule->metric, "", sample->load, sample->count * rule->target);
	if (!isnan(peak))
		weft__policy_add_evidence(out, "forecast", "", peak, NAN);
	scaler->guard.interval_ns = ROUNDS_PER_ACTION * sample->interval_ns;
	scaler->guard.burst = BURST;
	if (weft__policy_admit(&scaler->guard, context, out))
		return true;
	scaler->reported = scaler->desired;
	if (reported == scaler->desired && scaler->reported_outcome == out->outcome)
		return false;
	scaler->reported_outcome = out->outcome;
	return true;
}
