/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Rules that recommend weft's own settings from its metrics (docs/observe/rollouts.md). They only ever advise.
 */
#ifndef WEFT_ADAPTIVE_RECOMMEND_H
#define WEFT_ADAPTIVE_RECOMMEND_H

#include <weft_internal/adaptive/policy.h>

#define RECOMMEND_RULE_COUNT 4
#define RECOMMEND_INPUTS_MAX 6
#define RECOMMEND_FINDINGS_MAX 32
#define RECOMMEND_CONFIRM_ROUNDS 3
#define RECOMMEND_RESOLVE_ROUNDS 30

struct recommend_rule {
	const char *setting;
	const char *labels; /* that tell its subjects apart, with commas between them */
	/* A counter is given as its rate per second. The rule applies only while the first, a counter, rises. */
	const char *metrics[RECOMMEND_INPUTS_MAX];
	/* Whether the setting is a limit; then it adds the evidence. A missing input is NAN. */
	bool (*applies)(const double *inputs, struct policy_decision *decision);
	const char *advice;
	bool uses_totals; /* counters are given as they are, because one increase has a lasting effect */
};

extern const struct recommend_rule weft__recommend_rules[RECOMMEND_RULE_COUNT];

/* All zero at first. */
struct recommender {
	struct recommend_finding {
		unsigned int hits, quiet_rounds; /* hits is 0 in a free slot */
		struct policy_decision decision;
	} findings[RECOMMEND_FINDINGS_MAX];
};

/* At most once per round for a rule and subject. */
void weft__recommend_observe(struct recommender *recommender, const struct recommend_rule *rule, const char *subject,
			     const double *inputs, policy_decision_fn *emit, void *user);
void weft__recommend_end_round(struct recommender *recommender, policy_decision_fn *emit, void *user);

#endif
