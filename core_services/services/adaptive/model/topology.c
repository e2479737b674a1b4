/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft_internal/adaptive/topology.h>

/* Each limit for staying in a topology is looser than the one for entering it. */
#define MESH_ENTER_MEMBERS 32
#define MESH_STAY_MEMBERS 48
#define SERVERS_ENTER_MEMBERS 192
#define SERVERS_ENTER_SHARE 0.9
#define SERVERS_STAY_SHARE 0.7
#define BUSY_PER_S 100
#define STAY_PER_S 2
#define SLOW_S 0.01
#define WORSE_FACTOR 1.1
#define WORSE_MARGIN_S 0.0002
#define SWITCH_ROUNDS 60 /* the rate limit */
#define SERVERS_PREFIX "client-server:"
#define DECIDE(decision, ...) weft__policy_decide(decision, "switch", "overlay", __VA_ARGS__)

void weft__topology_chooser_init(struct topology_chooser *chooser, uint64_t round_ns)
{
	*chooser = (struct topology_chooser){.guard = {.interval_ns = SWITCH_ROUNDS * round_ns, .burst = 1}};
}

static int compare_doubles(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static double median(const double *window)
{
	double sorted[TOPOLOGY_WINDOW];

	memcpy(sorted, window, sizeof sorted);
	qsort(sorted, TOPOLOGY_WINDOW, sizeof *sorted, compare_doubles);
	return (sorted[(TOPOLOGY_WINDOW - 1) / 2] + sorted[TOPOLOGY_WINDOW / 2]) / 2;
}

/* A member receives all broadcasts but its own, so the highest rate is about the cluster's, and the shortfall a member's own. */
static double broadcast_rate(const struct topology_sample *sample)
{
	double rate = 0;

	for (unsigned int i = 0; i < sample->reply_count; i++)
		rate = fmax(rate, sample->replies[i].received_per_s);
	return rate;
}

static bool lists(const char *topology, const char *name)
{
	size_t len = strlen(name);

	for (const char *at = strchr(topology, ':'); at; at = strchr(at + 1, ','))
		if (strncmp(at + 1, name, len) == 0 && (at[len + 1] == ',' || !at[len + 1]))
			return true;
	return false;
}

/* The share of broadcasts that the servers send. Negative if one of them has not replied. */
static double server_share(const struct topology_sample *sample, const char *topology)
{
	double rate = broadcast_rate(sample), sent = 0;
	unsigned int found = 0;

	for (unsigned int i = 0; i < sample->reply_count; i++) {
		if (lists(topology, sample->replies[i].name)) {
			sent += rate - sample->replies[i].received_per_s;
			found++;
		}
	}
	if (found < TOPOLOGY_SERVERS)
		return -1;
	return rate > 0 ? fmin(sent / rate, 1) : 0;
}

static void choose_servers(const struct topology_sample *sample, char *topology)
{
	size_t len = (size_t)snprintf(topology, TOPOLOGY_TEXT_BYTES, SERVERS_PREFIX);

	for (unsigned int count = 0; count < TOPOLOGY_SERVERS; count++) {
		const struct topology_reply *best = NULL;

		for (const struct topology_reply *at = sample->replies; at < sample->replies + sample->reply_count;
		     at++)
			if (!strpbrk(at->name, ",+ ") && !lists(topology, at->name) &&
			    (!best || at->received_per_s < best->received_per_s))
				best = at;
		if (best)
			len += (size_t)snprintf(topology + len, TOPOLOGY_TEXT_BYTES - len, "%s%s", count ? "," : "",
						best->name);
	}
}

/* Sets the target. False: HyParView suits this sample. */
static bool find_target(struct topology_chooser *chooser, const struct topology_sample *sample)
{
	double rate = broadcast_rate(sample);

	if (sample->member_count < TOPOLOGY_MEMBERS_MIN || sample->member_count > SERVERS_ENTER_MEMBERS ||
	    rate < (sample->latency_s >= SLOW_S ? TOPOLOGY_BROADCASTS_MIN : BUSY_PER_S))
		return false;
	if (sample->member_count <= MESH_ENTER_MEMBERS) {
		snprintf(chooser->target, sizeof chooser->target, "mesh");
		return true;
	}
	choose_servers(sample, chooser->target);
	return server_share(sample, chooser->target) >= SERVERS_ENTER_SHARE;
}

static bool step_default(struct topology_chooser *chooser, const struct policy_context *context, bool is_pinned,
			 const struct topology_sample *sample, struct policy_decision *decision, const char **switch_to)
{
	bool wants_mesh = sample->member_count <= MESH_ENTER_MEMBERS, was_open = chooser->is_advice_open;
	bool is_wanted = context->mode != POLICY_OFF && !chooser->backoff_rounds && find_target(chooser, sample);

	/* Open advice is withdrawn as reluctantly as it was given. */
	if (was_open ? is_wanted : !is_wanted || wants_mesh != chooser->wants_mesh)
		chooser->streak = 0;
	chooser->wants_mesh = wants_mesh;
	chooser->streak += was_open != is_wanted;
	if (chooser->streak >= TOPOLOGY_WINDOW) {
		chooser->streak = 0;
		chooser->is_advice_open = is_wanted;
	}
	if (was_open && !chooser->is_advice_open) {
		DECIDE(decision, "The topology %s suits the cluster again", TOPOLOGY_DEFAULT);
		decision->outcome = POLICY_RESOLVED;
		return true;
	}
	if (!chooser->is_advice_open || !is_wanted)
		return false;
	DECIDE(decision, "The topology %s should deliver broadcasts in fewer hops", chooser->target);
	if (is_pinned && context->mode == POLICY_ACT) {
		weft__policy_set_outcome(decision, POLICY_WITHHELD, "the operator has set the topology");
	} else if (weft__policy_admit(&chooser->guard, context, decision)) {
		*switch_to = chooser->target;
		chooser->before = chooser->recent;
		chooser->trial_rounds = 2 * TOPOLOGY_WINDOW;
		chooser->is_advice_open = false;
	} else if (was_open && decision->outcome == chooser->advice_outcome) {
		return false;
	}
	if (was_open && decision->outcome == POLICY_WITHHELD && chooser->advice_outcome == POLICY_WITHHELD)
		return false;
	chooser->advice_outcome = decision->outcome;
	weft__policy_add_evidence(decision, "broadcast latency", "s", median(chooser->recent.latency_s), NAN);
	return true;
}

/* True if the new topology is worse. */
static bool judge(struct topology_chooser *chooser, struct policy_decision *decision)
{
	double before_s = median(chooser->before.latency_s), after_s = median(chooser->recent.latency_s);
	double before_share = median(chooser->before.reply_share), after_share = median(chooser->recent.reply_share);
	bool is_worse = after_s > WORSE_FACTOR * before_s + WORSE_MARGIN_S || after_share < before_share / WORSE_FACTOR;

	if (is_worse)
		DECIDE(decision, "The topology %s is worse, so the overlay returns to %s", chooser->current,
		       TOPOLOGY_DEFAULT);
	else
		DECIDE(decision, "The topology %s is no worse than %s, and stays", chooser->current, TOPOLOGY_DEFAULT);
	decision->outcome = is_worse ? POLICY_REVERTED : POLICY_APPLIED;
	weft__policy_add_evidence(decision, "broadcast latency", "s", after_s, before_s);
	weft__policy_add_evidence(decision, "members that reply", "ratio", after_share, before_share);
	return is_worse;
}

static bool step_switched(struct topology_chooser *chooser, const struct policy_context *context,
			  const struct topology_sample *sample, struct policy_decision *decision,
			  const char **switch_to)
{
	bool is_mesh = strcmp(chooser->current, "mesh") == 0;
	double share = is_mesh ? 1 : server_share(sample, chooser->current);
	bool is_suited = sample->member_count <= (is_mesh ? MESH_STAY_MEMBERS : TOPOLOGY_MEMBERS_MAX) &&
			 broadcast_rate(sample) >= STAY_PER_S && share >= SERVERS_STAY_SHARE;

	chooser->streak = is_suited ? 0 : chooser->streak + 1;
	if (context->mode != POLICY_ACT) {
		DECIDE(decision, "The mode is no longer act, so the overlay returns to %s", TOPOLOGY_DEFAULT);
		decision->outcome = POLICY_REVERTED;
	} else if (share < 0 && chooser->streak >= 2) {
		DECIDE(decision, "A server does not reply, so the overlay returns to %s", TOPOLOGY_DEFAULT);
		decision->outcome = POLICY_REVERTED;
	} else if (chooser->streak >= TOPOLOGY_WINDOW) {
		DECIDE(decision, "The topology %s no longer suits the cluster, so the overlay returns to %s",
		       chooser->current, TOPOLOGY_DEFAULT);
		decision->outcome = POLICY_RESOLVED;
	} else if (!chooser->trial_rounds || --chooser->trial_rounds) {
		return false;
	} else if (!judge(chooser, decision)) {
		return true;
	} else {
		chooser->backoff_rounds = TOPOLOGY_BACKOFF_ROUNDS;
	}
	*switch_to = TOPOLOGY_DEFAULT;
	return true;
}

bool weft__topology_chooser_step(struct topology_chooser *chooser, const struct policy_context *context,
				 const char *current, bool is_pinned, const struct topology_sample *sample,
				 struct policy_decision *decision, const char **switch_to)
{
	unsigned int slot = chooser->recent.count % TOPOLOGY_WINDOW;
	bool is_default = strcmp(current, TOPOLOGY_DEFAULT) == 0, has_decided = false;

	*switch_to = NULL;
	if (!context->has_quorum)
		return false;
	if (strncmp(current, chooser->current, sizeof chooser->current - 1) != 0)
		chooser->streak = 0;
	snprintf(chooser->current, sizeof chooser->current, "%s", current);
	chooser->recent.count++;
	chooser->recent.latency_s[slot] = sample->latency_s;
	chooser->recent.reply_share[slot] = sample->reply_count / fmax(sample->member_count, 1);
	if (is_default) {
		chooser->backoff_rounds -= chooser->backoff_rounds > 0;
		has_decided = step_default(chooser, context, is_pinned, sample, decision, switch_to);
	} else if (is_pinned && chooser->is_advice_open) {
		DECIDE(decision, "The operator has changed the topology");
		decision->outcome = POLICY_RESOLVED;
		chooser->is_advice_open = false;
		has_decided = true;
	} else if (!is_pinned && chooser->backoff_rounds) {
		/* An earlier attempt to revert has failed. */
		has_decided = judge(chooser, decision);
		*switch_to = has_decided ? TOPOLOGY_DEFAULT : NULL;
		chooser->backoff_rounds *= has_decided;
	} else if (!is_pinned) {
		has_decided = step_switched(chooser, context, sample, decision, switch_to);
	}
	if (has_decided)
		weft__policy_add_evidence(decision, "cluster size", "members", sample->member_count, NAN);
	if (has_decided && sample->reply_count)
		weft__policy_add_evidence(decision, "broadcast rate", "per second", broadcast_rate(sample), NAN);
	return has_decided;
}
