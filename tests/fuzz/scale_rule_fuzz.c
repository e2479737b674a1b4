/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any YAML as the scaling rules. A rule that is accepted keeps the count within its limits, whatever the load.
 */
#include "fuzz.h"
#include "scale_rule.h"

#include <string.h>
#include <weft/assert.h>

#define ROUND_NS UINT64_C(100000000000)

static void run(const struct scale_config *config)
{
	static const double loads[] = {0, 1e100, 1, 1e-300, 5000, 0};
	static struct scaler scaler;
	struct policy_context context = {.mode = POLICY_ACT, .has_quorum = true};
	struct scale_sample sample = {.is_complete = true, .count = config->rule.min, .interval_ns = ROUND_NS};
	struct policy_decision decision;

	memset(&scaler, 0, sizeof scaler);
	for (size_t i = 0; i < sizeof loads / sizeof *loads; i++) {
		context.now_ns += ROUND_NS;
		sample.load = loads[i];
		if (weft__scale_step(&scaler, &config->rule, &context, &sample, &decision) &&
		    decision.outcome == POLICY_APPLIED)
			sample.count = scaler.desired;
		WEFT_ASSERT(sample.count >= config->rule.min && sample.count <= config->rule.max);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct scale_config config;
	struct weft_value *rules;

	if (weft_value_from_yaml((const char *)data, len_bytes, NULL, NULL, &rules) < 0)
		return 0;
	for (size_t i = 0; rules->type == WEFT_VALUE_MAP && i < weft_value_count(rules); i++) {
		struct weft_value rule = weft_value_at(rules, i);

		if (scale_config_parse(weft_value_key(rules, i), &rule, &config) == 0)
			run(&config);
	}
	weft_value_free(&rules);
	return 0;
}
