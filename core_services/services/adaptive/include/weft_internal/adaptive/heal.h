/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides, round by round, which hosts are drained and which links avoided. The caller makes the cluster match.
 */
#ifndef WEFT_ADAPTIVE_HEAL_H
#define WEFT_ADAPTIVE_HEAL_H

#include <weft_internal/adaptive/health.h>
#include <weft_internal/adaptive/policy.h>

#define HEAL_CASES_MAX 64
#define HEAL_LINKS_MAX 8 /* avoided at once */
#define HEAL_CONFIRM_ROUNDS 4
#define HEAL_RECOVER_ROUNDS 12 /* doubled by each relapse */

/* A host or link under observation. */
struct heal_case {
	char host[HEALTH_NAME_BYTES], peer[HEALTH_NAME_BYTES]; /* as in a finding */
	bool is_confirmed;
	bool is_applied; /* it is drained or avoided */
	bool is_reported;
	enum policy_outcome reported;
	unsigned int bad_rounds, good_rounds, absent_rounds, harm_rounds, cooldown_rounds, relapses;
	double medians_before[HEALTH_SIGNALS]; /* the action; NAN: not known yet */
};

struct heal {
	struct policy_guard guard;
	policy_decision_fn *on_decision;
	void *user;
	size_t case_count;
	struct heal_case cases[HEAL_CASES_MAX];
};

void weft__heal_init(struct heal *heal, uint64_t round_ns, policy_decision_fn *on_decision, void *user);
/* Takes over an action of an earlier leader. */
void weft__heal_adopt(struct heal *heal, const char *host, const char *peer);
/* One round. member_count includes the hosts that have not answered. */
void weft__heal_step(struct heal *heal, const struct policy_context *context, const struct health_report *report,
		     size_t member_count);
/* The case of a host, for peer "", or of a link; NULL if there is none. */
struct heal_case *weft__heal_find(struct heal *heal, const char *host, const char *peer);

#endif
