/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>
#include <string.h>
#include <weft_internal/adaptive/recommend.h>

#define DEFAULT_WINDOW_MESSAGES 1024
#define PATH_IN_FLIGHT_BYTES (2 << 20) /* docs/internals/path.md; no window lifts this limit */

/* By Little's law, a sender that its window limits has about one window in flight per round trip. */
static bool window_limits_link(const double *inputs, struct policy_decision *decision)
{
	double rtt_s = inputs[1], messages = inputs[2] * rtt_s, bytes = inputs[3] * rtt_s, loss = inputs[4] / inputs[5];

	weft__policy_add_evidence(decision, "round-trip time", "s", rtt_s, NAN);
	weft__policy_add_evidence(decision, "messages per round trip", "", messages, DEFAULT_WINDOW_MESSAGES);
	weft__policy_add_evidence(decision, "packet loss", "ratio", loss, NAN);
	return rtt_s >= 0.001 && loss < 0.01 && bytes < 0.75 * PATH_IN_FLIGHT_BYTES &&
	       messages > 0.6 * DEFAULT_WINDOW_MESSAGES && messages < 1.1 * DEFAULT_WINDOW_MESSAGES;
}

static bool budget_limits_cache(const double *inputs, struct policy_decision *decision)
{
	double miss_ratio = inputs[1] / (inputs[1] + inputs[2]);

	weft__policy_add_evidence(decision, "evictions per second", "", inputs[0], NAN);
	weft__policy_add_evidence(decision, "cache misses", "ratio", miss_ratio, NAN);
	weft__policy_add_evidence(decision, "weft_cache_budget_bytes", "bytes", inputs[3], NAN);
	return miss_ratio > 0.2;
}

/* A pool also misses while it grows, and one that is exhausted may still have unused fragments. */
static bool memory_limits_pool(const double *inputs, struct policy_decision *decision)
{
	weft__policy_add_evidence(decision, "pool misses per second", "", inputs[0], NAN);
	weft__policy_add_evidence(decision, "weft_pool_size_bytes", "bytes", inputs[1], inputs[2]);
	return inputs[0] >= 10 && inputs[1] >= 0.75 * inputs[2];
}

static bool metrics_overflow(const double *inputs, struct policy_decision *decision)
{
	weft__policy_add_evidence(decision, "weft_metrics_overflows_total", "", inputs[0], NAN);
	return true;
}

const struct recommend_rule weft__recommend_rules[] = {
	{"window_messages",
	 "node,worker,peer",
	 {"weft_link_backpressure_total", "weft_path_min_rtt_seconds", "weft_link_sent_messages_total",
	  "weft_link_sent_bytes_total", "weft_path_lost_packets_total", "weft_path_sent_packets_total"},
	 window_limits_link,
	 "senders wait for credit on a long link that loses little; raise the channel's window_messages to 4096",
	 false},
	{"cache_budget",
	 "node",
	 {"weft_cache_evictions_total", "weft_cache_misses_total", "weft_cache_hits_total", "weft_cache_budget_bytes"},
	 budget_limits_cache,
	 "the cache evicts blobs and misses often; raise weftd's cache_budget",
	 false},
	{"memory_max_bytes",
	 "node,worker",
	 {"weft_pool_misses_total", "weft_pool_size_bytes", "weft_pool_limit_bytes"},
	 memory_limits_pool,
	 "the buffer pool stays full; raise the node's memory_max_bytes, or release messages sooner",
	 false},
	{"WEFT_METRICS_MAX",
	 "",
	 {"weft_metrics_overflows_total"},
	 metrics_overflow,
	 "a program has links, channels or topics without metrics; raise its WEFT_METRICS_MAX",
	 true},
};

/* NULL if it is new and there is no room. */
static struct recommend_finding *find(struct recommender *recommender, const struct policy_decision *decision)
{
	struct recommend_finding *unused = NULL;

	for (unsigned int i = 0; i < RECOMMEND_FINDINGS_MAX; i++) {
		struct recommend_finding *at = &recommender->findings[i];

		if (!at->hits)
			unused = at;
		else if (at->decision.action == decision->action &&
			 strcmp(at->decision.subject, decision->subject) == 0)
			return at;
	}
	return unused;
}

void weft__recommend_observe(struct recommender *recommender, const struct recommend_rule *rule, const char *subject,
			     const double *inputs, policy_decision_fn *emit, void *user)
{
	struct recommend_finding *finding;
	struct policy_decision decision;

	weft__policy_decide(&decision, rule->setting, subject, "%s: %s", subject, rule->advice);
	if (!(inputs[0] > 0) || !rule->applies(inputs, &decision))
		return;
	finding = find(recommender, &decision);
	if (!finding)
		return;
	finding->decision = decision;
	finding->quiet_rounds = 0;
	if (finding->hits < RECOMMEND_CONFIRM_ROUNDS && ++finding->hits == RECOMMEND_CONFIRM_ROUNDS)
		emit(&decision, user);
}

void weft__recommend_end_round(struct recommender *recommender, policy_decision_fn *emit, void *user)
{
	for (unsigned int i = 0; i < RECOMMEND_FINDINGS_MAX; i++) {
		struct recommend_finding *at = &recommender->findings[i];
		bool is_advised = at->hits == RECOMMEND_CONFIRM_ROUNDS;
		struct policy_decision decision;

		if (!at->hits || at->quiet_rounds++ < (is_advised ? RECOMMEND_RESOLVE_ROUNDS : 1))
			continue;
		at->hits = 0;
		if (!is_advised)
			continue;
		weft__policy_decide(&decision, at->decision.action, at->decision.subject, "%s: %s is no longer a limit",
				    at->decision.subject, at->decision.action);
		weft__policy_set_outcome(&decision, POLICY_RESOLVED, "");
		emit(&decision, user);
	}
}
