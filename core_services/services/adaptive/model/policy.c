/* SPDX-License-Identifier: Apache-2.0 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <weft_internal/adaptive/policy.h>

const char *weft__policy_mode_name(enum policy_mode mode)
{
	static const char *const names[] = {"off", "advise", "act"};

	return names[mode];
}

bool weft__policy_mode_parse(const char *text, enum policy_mode *out)
{
	for (enum policy_mode mode = POLICY_OFF; text && mode <= POLICY_ACT; mode++) {
		if (strcmp(text, weft__policy_mode_name(mode)) == 0) {
			*out = mode;
			return true;
		}
	}
	return false;
}

const char *weft__policy_outcome_name(enum policy_outcome outcome)
{
	static const char *const names[] = {"advised", "withheld", "applied", "failed", "reverted", "resolved"};

	return names[outcome];
}

void weft__policy_decide(struct policy_decision *decision, const char *action, const char *subject, const char *format,
			 ...)
{
	va_list arguments;

	*decision = (struct policy_decision){.outcome = POLICY_ADVISED, .action = action};
	snprintf(decision->subject, sizeof decision->subject, "%s", subject);
	va_start(arguments, format);
	vsnprintf(decision->summary, sizeof decision->summary, format, arguments);
	va_end(arguments);
}

void weft__policy_add_evidence(struct policy_decision *decision, const char *metric, const char *unit, double value,
			       double baseline)
{
	struct policy_evidence *evidence = decision->evidence + decision->evidence_count;

	if (decision->evidence_count == POLICY_EVIDENCE_MAX)
		return;
	*evidence = (struct policy_evidence){.unit = unit, .value = value, .baseline = baseline};
	snprintf(evidence->metric, sizeof evidence->metric, "%s", metric);
	decision->evidence_count++;
}

void weft__policy_set_outcome(struct policy_decision *decision, enum policy_outcome outcome, const char *reason)
{
	decision->outcome = outcome;
	snprintf(decision->reason, sizeof decision->reason, "%s", reason);
}

bool weft__policy_admit(struct policy_guard *guard, const struct policy_context *context,
			struct policy_decision *decision)
{
	uint64_t full_ns = (guard->full_ns > context->now_ns ? guard->full_ns : context->now_ns) + guard->interval_ns;

	if (context->mode != POLICY_ACT) {
		weft__policy_set_outcome(decision, POLICY_ADVISED, "");
	} else if (!context->has_quorum) {
		weft__policy_set_outcome(decision, POLICY_WITHHELD, "the cluster has no quorum");
	} else if (full_ns - context->now_ns > guard->burst * guard->interval_ns) {
		weft__policy_set_outcome(decision, POLICY_WITHHELD, "the policy has reached its rate limit");
	} else {
		weft__policy_set_outcome(decision, POLICY_APPLIED, "");
		guard->full_ns = full_ns;
	}
	return decision->outcome == POLICY_APPLIED;
}
