/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chooses the number of instances of one supervised process from its present and forecast load (docs/observe/adaptive.md). Pure.
 */
#ifndef WEFT_ADAPTIVE_SCALE_H
#define WEFT_ADAPTIVE_SCALE_H

#include <weft_internal/adaptive/forecast.h>
#include <weft_internal/adaptive/policy.h>

struct scale_rule {
	const char *name, *metric;
	double target;         /* the load per instance; above 0 */
	unsigned int min, max; /* 1 <= min <= max */
	uint64_t lead_ns, stabilization_ns;
};

struct scale_sample {
	double load;        /* of all instances; NAN: unknown */
	bool is_complete;   /* false: load is only a lower bound */
	unsigned int count; /* as configured now; 0: it must not be changed now */
	uint64_t interval_ns;
};

/* Starts zeroed. */
struct scaler {
	struct forecast forecast;
	struct policy_guard guard;
	unsigned int count;   /* in the last sample */
	unsigned int desired; /* rises at once, and falls after the stabilization window */
	unsigned int window_peak;
	uint64_t window_start_ns;
	unsigned int reported; /* the count in the last decision, unless that was applied or resolved */
	enum policy_outcome reported_outcome;
};

/* Takes one round's sample. True: *out is a new decision. If it is POLICY_APPLIED, the caller sets the count to scaler->desired. */
bool weft__scale_step(struct scaler *scaler, const struct scale_rule *rule, const struct policy_context *context,
		      const struct scale_sample *sample, struct policy_decision *out);

#endif
