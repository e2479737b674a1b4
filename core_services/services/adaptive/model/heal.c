/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <weft_internal/adaptive/heal.h>

#define ACTION_BURST 3
#define ACTION_ROUNDS 30
#define HARM_ROUNDS 3
#define HARM_FACTOR 2.0
#define ABSENT_ROUNDS 60
#define MEMORY_ROUNDS 360 /* for which a relapse counts, and a reverted action is not repeated */
#define RELAPSES_MAX 5

struct heal_round {
	struct heal *heal;
	const struct policy_context *context;
	const struct health_report *report;
	size_t member_count;
};

void weft__heal_init(struct heal *heal, uint64_t round_ns, policy_decision_fn *on_decision, void *user)
{
	*heal = (struct heal){.guard = {.interval_ns = ACTION_ROUNDS * round_ns, .burst = ACTION_BURST},
			      .on_decision = on_decision,
			      .user = user};
}

struct heal_case *weft__heal_find(struct heal *heal, const char *host, const char *peer)
{
	for (struct heal_case *one = heal->cases; one < heal->cases + heal->case_count; one++)
		if (strcmp(one->host, host) == 0 && strcmp(one->peer, peer) == 0)
			return one;
	return NULL;
}

/* NULL: there is no room. */
static struct heal_case *open_case(struct heal *heal, const char *host, const char *peer)
{
	struct heal_case *one = weft__heal_find(heal, host, peer);

	if (one || heal->case_count == HEAL_CASES_MAX || strlen(host) >= HEALTH_NAME_BYTES ||
	    strlen(peer) >= HEALTH_NAME_BYTES)
		return one;
	one = &heal->cases[heal->case_count++];
	*one = (struct heal_case){.medians_before = {NAN, NAN, NAN, NAN}};
	memcpy(one->host, host, strlen(host));
	memcpy(one->peer, peer, strlen(peer));
	return one;
}

void weft__heal_adopt(struct heal *heal, const char *host, const char *peer)
{
	struct heal_case *one = open_case(heal, host, peer);

	if (!one)
		return;
	one->is_confirmed = one->is_applied = one->is_reported = true;
	one->reported = POLICY_APPLIED;
}

/* ---- decisions ---- */

static void describe(const struct heal_case *one, const char *state, const char *consequence,
		     struct policy_decision *decision)
{
	char subject[2 * HEALTH_NAME_BYTES + 8];

	snprintf(subject, sizeof subject, "%s%s%s", one->host, *one->peer ? " to " : "", one->peer);
	weft__policy_decide(decision, *one->peer ? "reroute" : "drain", subject, "%s %s %s%s",
			    *one->peer ? "The link from" : "Host", subject, state, consequence);
}

static void add_evidence(struct policy_decision *decision, enum health_signal signal, double value, double baseline)
{
	weft__policy_add_evidence(decision, weft__health_signals[signal].name, weft__health_signals[signal].unit, value,
				  baseline);
}

static void emit(const struct heal *heal, struct heal_case *one, const struct policy_decision *decision)
{
	if (!one->is_reported || one->reported != decision->outcome)
		heal->on_decision(decision, heal->user);
	one->is_reported = true;
	one->reported = decision->outcome;
}

/* Ends the action, if there is one, and starts the decision that says so. */
static void restore(struct heal_case *one, enum policy_outcome outcome, const char *state,
		    struct policy_decision *decision)
{
	describe(one, state,
		 !one->is_applied ? ""
		 : *one->peer     ? ", and is used again"
				  : ", and is no longer drained",
		 decision);
	decision->outcome = outcome;
	one->is_applied = false;
	one->harm_rounds = 0;
}

/* Why the action must wait, or NULL. */
static const char *find_obstacle(const struct heal_round *round, const struct heal_case *one)
{
	const struct heal *heal = round->heal;
	size_t alike = 0, limit = round->member_count < 8 ? 1 : round->member_count / 4;

	for (const struct heal_case *other = heal->cases; other < heal->cases + heal->case_count; other++)
		alike += other->is_applied && !*other->peer == !*one->peer;
	if (2 * round->report->host_count <= round->member_count)
		return "most members do not answer";
	if (alike >= limit || (*one->peer && alike >= HEAL_LINKS_MAX))
		return *one->peer ? "too many links are avoided already" : "too many hosts are drained already";
	return NULL;
}

static void propose(const struct heal_round *round, struct heal_case *one, const struct health_finding *finding)
{
	const char *obstacle = find_obstacle(round, one);
	struct policy_decision decision = {0};
	struct policy_decision verdict = {0};

	if (obstacle && round->context->mode == POLICY_ACT)
		weft__policy_set_outcome(&verdict, POLICY_WITHHELD, obstacle);
	else
		one->is_applied = weft__policy_admit(&round->heal->guard, round->context, &verdict);
	if (*one->peer)
		describe(one, "is degrading",
			 one->is_applied ? ", so the overlay routes around it" : " and should be avoided", &decision);
	else
		describe(one, "is degrading", one->is_applied ? ", so it is drained" : " and should be drained",
			 &decision);
	weft__policy_set_outcome(&decision, verdict.outcome, verdict.reason);
	add_evidence(&decision, finding->signal, finding->value, finding->baseline);
	memcpy(one->medians_before, round->report->medians, sizeof one->medians_before);
	emit(round->heal, one, &decision);
}

/* If the typical host has got much worse since the action, the others cannot take the load. */
static void revert_if_harmful(const struct heal_round *round, struct heal_case *one)
{
	const double *medians = round->report->medians;
	enum health_signal worse = HEALTH_SIGNALS;
	struct policy_decision decision;

	for (enum health_signal signal = 0; signal < HEALTH_SIGNALS; signal++) {
		if (isnan(one->medians_before[signal]))
			one->medians_before[signal] = medians[signal];
		if (medians[signal] > weft__health_signals[signal].threshold &&
		    medians[signal] > HARM_FACTOR * one->medians_before[signal])
			worse = signal;
	}
	one->harm_rounds = worse < HEALTH_SIGNALS ? one->harm_rounds + 1 : 0;
	if (worse == HEALTH_SIGNALS || one->harm_rounds < HARM_ROUNDS)
		return;
	restore(one, POLICY_REVERTED, "was taken out of service without benefit", &decision);
	weft__policy_set_outcome(&decision, POLICY_REVERTED, "the other hosts have got worse");
	add_evidence(&decision, worse, medians[worse], one->medians_before[worse]);
	one->cooldown_rounds = MEMORY_ROUNDS;
	emit(round->heal, one, &decision);
}

static void resolve(const struct heal_round *round, struct heal_case *one, const char *state)
{
	struct policy_decision decision;

	one->relapses += one->is_applied && one->relapses < RELAPSES_MAX;
	restore(one, POLICY_RESOLVED, state, &decision);
	weft__policy_add_evidence(&decision, one->absent_rounds ? "time without an answer" : "time without a finding",
				  "rounds", one->absent_rounds ?: one->good_rounds, NAN);
	one->is_confirmed = false;
	one->bad_rounds = 0;
	if (one->is_reported)
		emit(round->heal, one, &decision);
}

/* ---- a round ---- */

static bool has_answered(const struct health_report *report, const char *name)
{
	for (size_t i = 0; i < report->host_count; i++)
		if (strcmp(report->hosts[i].name, name) == 0)
			return true;
	return !*name;
}

static const struct health_finding *finding_of(const struct health_report *report, const struct heal_case *one)
{
	for (const struct health_finding *at = report->findings; at < report->findings + report->finding_count; at++)
		if (strcmp(at->host, one->host) == 0 && strcmp(at->peer, one->peer) == 0)
			return at;
	return NULL;
}

/* False: the case is closed. */
static bool step_case(const struct heal_round *round, struct heal_case *one)
{
	const struct health_finding *finding = finding_of(round->report, one);
	bool is_degraded = finding && finding->is_degraded;
	struct policy_decision decision;

	if (one->is_applied && round->context->mode != POLICY_ACT) {
		restore(one, POLICY_REVERTED, "is left to the operator", &decision);
		weft__policy_set_outcome(&decision, POLICY_REVERTED, "the mode is no longer act");
		emit(round->heal, one, &decision);
	}
	if (round->context->mode == POLICY_OFF)
		return false;
	one->cooldown_rounds -= one->cooldown_rounds > 0;
	/* Silence is no recovery. */
	if (!has_answered(round->report, one->host) || !has_answered(round->report, one->peer)) {
		if (++one->absent_rounds == ABSENT_ROUNDS)
			resolve(round, one, "is down");
		return one->absent_rounds < ABSENT_ROUNDS;
	}
	one->absent_rounds = 0;
	one->good_rounds = finding ? 0 : one->good_rounds + 1;
	one->bad_rounds = is_degraded ? one->bad_rounds + 1 : 0;
	one->is_confirmed |= one->bad_rounds >= HEAL_CONFIRM_ROUNDS;
	if (one->is_applied)
		revert_if_harmful(round, one);
	if (one->is_confirmed && one->good_rounds >= (unsigned int)HEAL_RECOVER_ROUNDS << one->relapses)
		resolve(round, one, "has recovered");
	else if (one->is_confirmed && is_degraded && !one->is_applied && !one->cooldown_rounds)
		propose(round, one, finding);
	return one->is_confirmed || one->bad_rounds || one->cooldown_rounds ||
	       (one->relapses && one->good_rounds < MEMORY_ROUNDS);
}

void weft__heal_step(struct heal *heal, const struct policy_context *context, const struct health_report *report,
		     size_t member_count)
{
	const struct heal_round round = {heal, context, report, member_count};

	if (!context->has_quorum)
		return;
	for (const struct health_finding *at = report->findings; at < report->findings + report->finding_count; at++)
		if (at->is_degraded)
			open_case(heal, at->host, at->peer);
	for (size_t i = 0; i < heal->case_count;) {
		if (step_case(&round, &heal->cases[i]))
			i++;
		else
			memmove(&heal->cases[i], &heal->cases[i + 1], (--heal->case_count - i) * sizeof *heal->cases);
	}
}
