/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What all policies share: modes, decisions with their evidence, and the guard that every action passes (docs/observe/adaptive.md).
 */
#ifndef WEFT_ADAPTIVE_POLICY_H
#define WEFT_ADAPTIVE_POLICY_H

#include <stdbool.h>
#include <stdint.h>

/* The mode of a policy is the configuration key POLICY_PREFIX NAME, and its decisions are events of type POLICY_EVENT NAME. */
#define POLICY_NAMESPACE "weft"
#define POLICY_PREFIX "adaptive/"
#define POLICY_EVENT "weft.adaptive."
#define POLICY_EVIDENCE_MAX 6

/* X(name, purpose) */
#define POLICIES(X)                                               \
	X(anomaly, "reports metrics that behave unusually")       \
	X(limit, "warns before a limit is reached")               \
	X(health, "moves work away from degrading hosts")         \
	X(cascade, "warns services of failures that spread")      \
	X(topology, "chooses the overlay's topology")             \
	X(scale, "sizes supervised groups for the forecast load") \
	X(settings, "recommends values for weft's own settings")  \
	X(rollout, "carries out staged configuration changes")

enum policy_mode { POLICY_OFF, POLICY_ADVISE, POLICY_ACT };

/* What a policy knows of its situation at one step. */
struct policy_context {
	uint64_t now_ns; /* monotonic */
	enum policy_mode mode;
	bool has_quorum; /* false in a minority partition, and during an election */
};

enum policy_outcome {
	POLICY_ADVISED,  /* a finding or recommendation; nothing was changed */
	POLICY_WITHHELD, /* the mode is act, but `reason` forbids it */
	POLICY_APPLIED,
	POLICY_FAILED,   /* it was tried; see `reason` */
	POLICY_REVERTED, /* undone, because it did not help */
	POLICY_RESOLVED, /* the cause is gone, and what was done about it is undone */
};

struct policy_evidence {
	char metric[128];
	const char *unit; /* static: "s", "bytes", "ratio" (shown as a percentage), "" or any other word */
	double value;
	double baseline; /* what was expected, or what peers have; NAN: none */
};

/* The latest decision with the same policy, subject and action replaces earlier ones in `weft advise`. */
struct policy_decision {
	enum policy_outcome outcome;
	const char *action; /* static, such as "drain"; "warn" if there is nothing to do */
	char subject[200];  /* a host, link, service, series or key */
	char summary[400];  /* one plain sentence, without a full stop */
	char reason[200];   /* why it was withheld or failed, or "" */
	unsigned int evidence_count;
	struct policy_evidence evidence[POLICY_EVIDENCE_MAX];
};

/* Borrows decision. */
typedef void policy_decision_fn(const struct policy_decision *decision, void *user);

/* A token bucket: `burst` actions at once, then one per interval. Set the first two fields, and zero the rest. */
struct policy_guard {
	uint64_t interval_ns;
	unsigned int burst;
	uint64_t full_ns; /* when all tokens are back */
};

const char *weft__policy_mode_name(enum policy_mode mode);
/* False: text, which may be NULL, is not a mode. */
bool weft__policy_mode_parse(const char *text, enum policy_mode *out);
const char *weft__policy_outcome_name(enum policy_outcome outcome);

/* Starts a decision as POLICY_ADVISED, without evidence. Text that is too long is cut. */
void weft__policy_decide(struct policy_decision *decision, const char *action, const char *subject, const char *format,
			 ...) __attribute__((format(printf, 4, 5)));
/* Evidence beyond POLICY_EVIDENCE_MAX is left out. */
void weft__policy_add_evidence(struct policy_decision *decision, const char *metric, const char *unit, double value,
			       double baseline);
void weft__policy_set_outcome(struct policy_decision *decision, enum policy_outcome outcome, const char *reason);
/*
 * Whether the action may be carried out now: the mode is act, there is a quorum, and the rate limit allows it. Sets the outcome to
 * POLICY_APPLIED, POLICY_ADVISED or POLICY_WITHHELD. Undoing an action needs only a quorum, and does not pass the guard.
 */
bool weft__policy_admit(struct policy_guard *guard, const struct policy_context *context,
			struct policy_decision *decision);

#endif
