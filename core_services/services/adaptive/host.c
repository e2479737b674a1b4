/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens, ticks and closes the policies, by the modes in the cluster's configuration.
 */
#include "host.h"
#include "access/access.h"

#include "events/daemon/events.h"
#include "runtime/connection.h"
#include "runtime/service.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/os.h>
#include <weft/problem.h>

#define MS_NS UINT64_C(1000000)
#define SECOND_NS (1000 * MS_NS)
#define INTERVAL_PATH POLICY_PREFIX "interval_ms"
#define INTERVAL_DEFAULT_MS 10000
#define INTERVAL_MIN_MS 50
#define INTERVAL_MAX_MS 3600000

#define ROW(name, purpose) {#name, POLICY_PREFIX #name, POLICY_EVENT #name, &name##_policy},
static const struct {
	const char *name, *mode_path, *event_type;
	const struct adaptive_policy *policy;
} table[] = {POLICIES(ROW)};

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* ---- what policies call ---- */

uint64_t adaptive_deadline(void)
{
	return now_ns() + ADAPTIVE_TIMEOUT_NS;
}

void *adaptive_scratch(struct adaptive *host)
{
	return host->scratch;
}

void adaptive_report(struct adaptive *host, const char *target, const char *failure)
{
	char subject[256], alias[ADAPTIVE_ALIAS_BYTES];

	if (access_limits_users(host->config->access)) {
		adaptive_alias(host, target, alias);
		target = alias;
		failure = *failure ? "weftd's log says why" : "";
	}
	snprintf(subject, sizeof subject, "%s for %.200s", table[host->running].name, target);
	if (*failure)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "policy", subject,
				   WEFT_PROBLEM_RECENT_NS + host->slots[host->running].interval_ns, "has failed: %s",
				   failure);
	else
		weft_problem_clear("policy", subject);
}

void adaptive_emit(const struct policy_decision *decision, void *user)
{
	struct adaptive *host = user;
	const char *outcome = weft__policy_outcome_name(decision->outcome), *name = table[host->running].name;
	json_t *evidence = json_array();

	for (const struct policy_evidence *at = decision->evidence; at < decision->evidence + decision->evidence_count;
	     at++)
		json_array_append_new(evidence,
				      json_pack("{so ss so* so*}", "metric", events_text(at->metric), "unit", at->unit,
						"value", json_real(at->value), "baseline", json_real(at->baseline)));
	events_record(host->config->events, table[host->running].event_type, decision->subject,
		      json_pack("{ss ss ss so so so* so}", "policy", name, "outcome", outcome, "action",
				decision->action, "subject", events_text(decision->subject), "summary",
				events_text(decision->summary), "reason",
				*decision->reason ? events_text(decision->reason) : NULL, "evidence", evidence));
	if (decision->outcome == POLICY_FAILED)
		adaptive_report(host, decision->subject, decision->reason);
	else if (decision->outcome == POLICY_APPLIED || decision->outcome == POLICY_RESOLVED)
		adaptive_report(host, decision->subject, "");
	weft_log(WEFT_LOG_INFO, "adaptive", "%s %s: %s%s%s", name, outcome, decision->summary,
		 *decision->reason ? ": " : "", decision->reason);
}

int adaptive_local_metrics(const char *match, struct weft_metrics **out)
{
	const struct weft_metrics_query query = {.size = sizeof query, .match = match};
	struct weft_metrics *metrics = NULL;
	int rc = weft_metrics_open(&metrics) ?: weft_metrics_collect(metrics, WEFT_METRICS_MEMBER, &query);

	if (rc < 0)
		weft_metrics_close(&metrics);
	else
		*out = metrics;
	return rc;
}

struct weft_control *adaptive_control(struct adaptive *host)
{
	if (!host->control)
		host->control = own_connection_enter(host->config->connection);
	return host->control;
}

bool adaptive_release_control(struct adaptive *host)
{
	bool had_it = host->control;

	if (had_it)
		own_connection_leave(host->config->connection);
	host->control = NULL;
	return had_it;
}

/* ---- the thread ---- */

static void close_policy(struct adaptive *host, size_t index)
{
	host->running = index;
	if (host->slots[index].is_open && table[index].policy->close)
		table[index].policy->close(host->slots[index].state);
	host->slots[index] = (struct adaptive_slot){0};
}

/* Returns when it is due again. */
static uint64_t step_policy(struct adaptive *host, size_t index, const struct adaptive_inputs *inputs)
{
	const struct adaptive_policy *policy = table[index].policy;
	struct adaptive_slot *slot = &host->slots[index];
	struct adaptive_tick tick = {.host = host,
				     .lasting = host->lasting[index],
				     .context = {now_ns(), (enum policy_mode)inputs->of[index].mode,
						 inputs->has_quorum},
				     .config = host->config,
				     .self = host->config->node->name,
				     .leader_term = inputs->leader_term,
				     .interval_ns = inputs->interval_ns,
				     .next_ns = now_ns() + inputs->interval_ns};
	uint64_t term = policy->is_leader_only ? inputs->leader_term : 1;
	bool is_wanted = term && (tick.context.mode != POLICY_OFF || policy->runs_when_off);

	if (!is_wanted || term != slot->term)
		close_policy(host, index);
	if (!is_wanted)
		return WEFT_NEVER;
	if (tick.context.mode == POLICY_OFF && !slot->is_off)
		slot->next_ns = 0; /* it undoes its actions now: its next tick may be hours away */
	slot->is_off = tick.context.mode == POLICY_OFF;
	if (tick.context.now_ns < slot->next_ns && slot->interval_ns == tick.interval_ns &&
	    (!slot->is_open || slot->watched_revision == inputs->of[index].watched_revision))
		return slot->next_ns;
	host->running = index;
	if (slot->is_open) {
		slot->watched_revision = inputs->of[index].watched_revision;
		policy->tick(slot->state, &tick);
	} else if (policy->open && policy->open(&tick, &slot->state) < 0) {
		weft_log(WEFT_LOG_WARN, "adaptive", "policy %s cannot start: %s", table[index].name, weft_last_error());
		weft_problem_raise(WEFT_PROBLEM_WARNING, "policy", table[index].name, 2 * tick.interval_ns,
				   "cannot start: %s", weft_last_error());
	} else {
		slot->is_open = true;
		if (inputs->of[index].watched_revision)
			tick.next_ns = 0;
	}
	slot->term = term;
	slot->interval_ns = tick.interval_ns;
	slot->next_ns = tick.next_ns;
	return slot->next_ns;
}

static void sleep_until(struct adaptive *host, uint64_t deadline_ns)
{
	uint64_t start_ns = now_ns();
	uint64_t left_ns = MIN(deadline_ns - MIN(deadline_ns, start_ns), INTERVAL_MAX_MS * MS_NS);
	struct timespec until;

	clock_gettime(CLOCK_MONOTONIC, &until);
	left_ns += (uint64_t)until.tv_nsec;
	until = (struct timespec){until.tv_sec + (time_t)(left_ns / SECOND_NS), (long)(left_ns % SECOND_NS)};
	pthread_mutex_lock(&host->lock);
	if (!host->has_news)
		pthread_cond_clockwait(&host->wake, &host->lock, CLOCK_MONOTONIC, &until);
	pthread_mutex_unlock(&host->lock);
}

/* False: it is time to stop. */
static bool take_inputs(struct adaptive *host, struct adaptive_inputs *out, bool is_new_round)
{
	bool is_stopping;

	pthread_mutex_lock(&host->lock);
	*out = host->inputs;
	host->has_news &= !is_new_round;
	is_stopping = host->is_stopping;
	pthread_mutex_unlock(&host->lock);
	return !is_stopping;
}

static void *run(void *argument)
{
	struct adaptive *host = argument;
	struct adaptive_inputs inputs;
	uint64_t check_ns = 0;

	pthread_setname_np(pthread_self(), "weft-adaptive");
	while (take_inputs(host, &inputs, true)) {
		uint64_t next_ns = vouchers_update(host, inputs.vouchers_hash, now_ns());

		/* A policy may block, so the next one gets fresh inputs. */
		for (size_t i = 0; i < POLICY_COUNT && take_inputs(host, &inputs, false); i++) {
			uint64_t due_ns = step_policy(host, i, &inputs);

			next_ns = MIN(next_ns, due_ns);
			adaptive_release_control(host);
		}
		if ((inputs.leader_term || inputs.has_unstored_rules) && now_ns() >= check_ns) {
			adaptive_publish_access(host);
			check_ns = inputs.leader_term ? workloads_check(host) : now_ns() + SECOND_NS;
		}
		if (!inputs.leader_term && host->workloads.degraded)
			weft_metric_close(&host->workloads.degraded);
		if (inputs.leader_term || inputs.has_unstored_rules)
			next_ns = MIN(next_ns, check_ns);
		adaptive_release_control(host);
		sleep_until(host, next_ns);
	}
	for (size_t i = 0; i < POLICY_COUNT; i++)
		close_policy(host, i);
	adaptive_release_control(host);
	return NULL;
}

/* ---- on the runner ---- */

/* The value is WEFT_VALUE_NONE if there is none, and the revision 0. It is borrowed until the next call. */
static struct weft_config_entry read_key(struct adaptive *host, const char *path)
{
	struct weft_config_entry entry = {0};

	/* The revision of a larger value is unknown, so any change may be one of it. */
	if (weft_member_config_get(host->context->member, POLICY_NAMESPACE, path, host->key_buffer,
				   sizeof host->key_buffer, &entry) == -WEFT_ETRUNCATED)
		entry.revision = atomic_load_explicit(&host->revision, memory_order_relaxed);
	return entry;
}

/* A key that does not exist has revision 0. */
static void report_key(struct adaptive *host, const char *path, uint64_t revision, bool is_valid, const char *expected)
{
	if (is_valid || !revision) {
		weft_problem_clear("key", path);
		return;
	}
	weft_problem_raise(WEFT_PROBLEM_WARNING, "key", path, WEFT_NEVER, "is ignored: set it to %s", expected);
	if (revision > host->warned_revision)
		weft_log(WEFT_LOG_WARN, "adaptive", "the key %s is ignored: set it to %s", path, expected);
}

static void read_config(struct adaptive *host, struct adaptive_inputs *inputs)
{
	struct weft_config_entry entry = read_key(host, INTERVAL_PATH);
	bool is_valid = entry.value.type == WEFT_VALUE_INTEGER && entry.value.integer >= INTERVAL_MIN_MS &&
			entry.value.integer <= INTERVAL_MAX_MS;

	inputs->interval_ns = (is_valid ? (uint64_t)entry.value.integer : INTERVAL_DEFAULT_MS) * MS_NS;
	report_key(host, INTERVAL_PATH, entry.revision, is_valid, "an integer from 50 to 3600000");
	for (size_t i = 0; i < POLICY_COUNT; i++) {
		enum policy_mode mode = POLICY_ADVISE;

		entry = read_key(host, table[i].mode_path);
		is_valid = weft__policy_mode_parse(entry.value.type == WEFT_VALUE_STRING ? entry.value.string : NULL,
						   &mode);
		report_key(host, table[i].mode_path, entry.revision, is_valid, "off, advise or act");
		inputs->of[i].mode = mode;
		if (table[i].policy->watched_path)
			inputs->of[i].watched_revision = read_key(host, table[i].policy->watched_path).revision;
	}
	host->warned_revision = atomic_load_explicit(&host->revision, memory_order_relaxed);
}

static void publish(struct adaptive *host, const struct adaptive_inputs *inputs, bool is_stopping)
{
	pthread_mutex_lock(&host->lock);
	host->inputs = *inputs;
	host->is_stopping = is_stopping;
	host->has_news = true;
	pthread_cond_signal(&host->wake);
	pthread_mutex_unlock(&host->lock);
}

/* Passes on changes of modes, leadership and quorum. */
static void adaptive_update(struct weftd_service *service)
{
	struct adaptive *host = service->state;
	uint64_t revision = weft_member_changes(service->context->member, 0, NULL, NULL);
	struct adaptive_inputs inputs = host->inputs;

	inputs.leader_term = weft_member_leader_term(host->context->member);
	inputs.has_quorum = weft_member_phase(host->context->member) == WEFT_MEMBER_SERVING;
	inputs.has_unstored_rules = inputs.has_quorum &&
				    adaptive_has_unstored_rules(host->context->member, host->config);
	inputs.vouchers_hash = vouchers_hash(host->context->member);
	if (revision != atomic_load_explicit(&host->revision, memory_order_relaxed) || !inputs.interval_ns) {
		atomic_store_explicit(&host->revision, revision, memory_order_relaxed);
		read_config(host, &inputs);
	}
	if (memcmp(&inputs, &host->inputs, sizeof inputs) != 0)
		publish(host, &inputs, host->is_stopping);
}

static void free_lasting(struct adaptive *host)
{
	for (size_t i = 0; i < POLICY_COUNT; i++) {
		if (host->lasting[i] && table[i].policy->fini)
			table[i].policy->fini(host->lasting[i]);
		free(host->lasting[i]);
	}
}

static int init_policy(struct adaptive *host, size_t index)
{
	const struct adaptive_policy *policy = table[index].policy;
	struct query_kind kind;

	if (policy->lasting_bytes && !(host->lasting[index] = calloc(1, policy->lasting_bytes)))
		return weft_set_error(WEFT_ENOMEM, "no memory for the policies");
	if (policy->init)
		policy->init(host->lasting[index], host->config->node->name);
	if (!policy->query)
		return 0;
	kind = *policy->query;
	kind.user = host->lasting[index];
	queries_add_kind(host->context->queries, &kind);
	return 0;
}

static int adaptive_init(struct weftd_service *service)
{
	struct adaptive *host = service->state;
	int rc = 0;

	host->context = service->context;
	host->config = service->context->config;
	host->vouchers.due_ns = WEFT_NEVER;
	pthread_mutex_init(&host->lock, NULL);
	pthread_cond_init(&host->wake, NULL);
	adaptive_init_calls(host);
	adaptive_set_target(host, &host->runner, weft_member_worker(host->context->member));
	adaptive_update(service);
	for (size_t i = 0; rc == 0 && i < POLICY_COUNT; i++)
		rc = init_policy(host, i);
	rc = rc ?: weft_thread_start(run, host, 0, &host->thread);
	if (rc < 0)
		free_lasting(host);
	return rc;
}

/* No tick starts after it. */
static void adaptive_stop(struct weftd_service *service)
{
	struct adaptive *host = service->state;

	publish(host, &host->inputs, true);
	adaptive_set_target(host, &host->runner, NULL);
}

static void adaptive_fini(struct weftd_service *service)
{
	struct adaptive *host = service->state;

	adaptive_stop(service);
	pthread_join(host->thread, NULL);
	free_lasting(host);
	json_decref(host->vouchers.stored);
	json_decref(host->workloads.waiting);
	json_decref(host->workloads.waited);
}

/* ---- on the overlay's thread ---- */

static int adaptive_attach(struct weftd_service *service)
{
	struct adaptive *host = service->state;

	adaptive_set_target(host, &host->overlay, service->context->worker);
	return 0;
}

static void adaptive_detach(struct weftd_service *service)
{
	struct adaptive *host = service->state;

	adaptive_set_target(host, &host->overlay, NULL);
}

const struct service_ops adaptive_service = {
	.state_bytes = sizeof(struct adaptive),
	.init = adaptive_init,
	.attach = adaptive_attach,
	.update = adaptive_update,
	.stop = adaptive_stop,
	.detach = adaptive_detach,
	.fini = adaptive_fini,
};
