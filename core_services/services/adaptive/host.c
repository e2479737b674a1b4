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
#define POLICY_COUNT (sizeof table / sizeof *table)

/* What the runner passes on. It has no padding, so that memcmp compares it. */
struct adaptive_inputs {
	uint64_t leader_term, has_quorum, has_unstored_rules, interval_ns, vouchers_hash;
	struct {
		uint64_t mode, watched_revision;
	} of[POLICY_COUNT];
};

struct adaptive_slot {
	bool is_open, is_off;
	void *state;
	uint64_t term, next_ns, interval_ns, watched_revision;
};

static struct {
	const struct service_config *config;
	pthread_t thread;

	/* The runner's. */
	struct weft_member *member;
	uint64_t revision, warned_revision;

	pthread_mutex_t lock; /* the runner writes the next three under it */
	struct adaptive_inputs inputs;
	bool has_news, is_stopping;
	pthread_cond_t wake;

	/* The thread's. */
	struct adaptive_slot slots[POLICY_COUNT];
	size_t running;
	struct weft_control *control; /* while it has entered the connection */
} host = {.lock = PTHREAD_MUTEX_INITIALIZER, .wake = PTHREAD_COND_INITIALIZER};

static uint64_t now_ns(void)
{
	return weft_clock_now(weft_clock_real());
}

/* ---- what policies call ---- */

uint64_t adaptive_deadline(void)
{
	return now_ns() + ADAPTIVE_TIMEOUT_NS;
}

void adaptive_report(const char *target, const char *failure)
{
	char subject[256], alias[ADAPTIVE_ALIAS_BYTES];

	if (access_limits_users(host.config->access)) {
		adaptive_alias(target, alias);
		target = alias;
		failure = *failure ? "weftd's log says why" : "";
	}
	snprintf(subject, sizeof subject, "%s for %.200s", table[host.running].name, target);
	if (*failure)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "policy", subject,
				   WEFT_PROBLEM_RECENT_NS + host.slots[host.running].interval_ns, "has failed: %s",
				   failure);
	else
		weft_problem_clear("policy", subject);
}

void adaptive_emit(const struct policy_decision *decision, void *user)
{
	const char *outcome = weft__policy_outcome_name(decision->outcome), *name = table[host.running].name;
	json_t *evidence = json_array();

	(void)user;
	for (const struct policy_evidence *at = decision->evidence; at < decision->evidence + decision->evidence_count;
	     at++)
		json_array_append_new(evidence,
				      json_pack("{so ss so* so*}", "metric", events_text(at->metric), "unit", at->unit,
						"value", json_real(at->value), "baseline", json_real(at->baseline)));
	events_record(table[host.running].event_type, decision->subject,
		      json_pack("{ss ss ss so so so* so}", "policy", name, "outcome", outcome, "action",
				decision->action, "subject", events_text(decision->subject), "summary",
				events_text(decision->summary), "reason",
				*decision->reason ? events_text(decision->reason) : NULL, "evidence", evidence));
	if (decision->outcome == POLICY_FAILED)
		adaptive_report(decision->subject, decision->reason);
	else if (decision->outcome == POLICY_APPLIED || decision->outcome == POLICY_RESOLVED)
		adaptive_report(decision->subject, "");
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

struct weft_control *adaptive_control(void)
{
	if (!host.control)
		host.control = own_connection_enter(host.config->connection);
	return host.control;
}

bool adaptive_release_control(void)
{
	bool had_it = host.control;

	if (had_it)
		own_connection_leave(host.config->connection);
	host.control = NULL;
	return had_it;
}

/* ---- the thread ---- */

static void close_policy(size_t index)
{
	host.running = index;
	if (host.slots[index].is_open && table[index].policy->close)
		table[index].policy->close(host.slots[index].state);
	host.slots[index] = (struct adaptive_slot){0};
}

/* Returns when it is due again. */
static uint64_t step_policy(size_t index, const struct adaptive_inputs *inputs)
{
	const struct adaptive_policy *policy = table[index].policy;
	struct adaptive_slot *slot = &host.slots[index];
	struct adaptive_tick tick = {.context = {now_ns(), (enum policy_mode)inputs->of[index].mode,
						 inputs->has_quorum},
				     .config = host.config,
				     .self = host.config->node->name,
				     .leader_term = inputs->leader_term,
				     .interval_ns = inputs->interval_ns,
				     .next_ns = now_ns() + inputs->interval_ns};
	uint64_t term = policy->is_leader_only ? inputs->leader_term : 1;
	bool is_wanted = term && (tick.context.mode != POLICY_OFF || policy->runs_when_off);

	if (!is_wanted || term != slot->term)
		close_policy(index);
	if (!is_wanted)
		return WEFT_NEVER;
	if (tick.context.mode == POLICY_OFF && !slot->is_off)
		slot->next_ns = 0; /* it undoes its actions now: its next tick may be hours away */
	slot->is_off = tick.context.mode == POLICY_OFF;
	if (tick.context.now_ns < slot->next_ns && slot->interval_ns == tick.interval_ns &&
	    (!slot->is_open || slot->watched_revision == inputs->of[index].watched_revision))
		return slot->next_ns;
	host.running = index;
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

static void sleep_until(uint64_t deadline_ns)
{
	uint64_t left_ns = MIN(deadline_ns - MIN(deadline_ns, now_ns()), INTERVAL_MAX_MS * MS_NS);
	struct timespec until;

	clock_gettime(CLOCK_MONOTONIC, &until);
	left_ns += (uint64_t)until.tv_nsec;
	until = (struct timespec){until.tv_sec + (time_t)(left_ns / SECOND_NS), (long)(left_ns % SECOND_NS)};
	pthread_mutex_lock(&host.lock);
	if (!host.has_news)
		pthread_cond_clockwait(&host.wake, &host.lock, CLOCK_MONOTONIC, &until);
	pthread_mutex_unlock(&host.lock);
}

/* False: it is time to stop. */
static bool take_inputs(struct adaptive_inputs *out, bool is_new_round)
{
	bool is_stopping;

	pthread_mutex_lock(&host.lock);
	*out = host.inputs;
	host.has_news &= !is_new_round;
	is_stopping = host.is_stopping;
	pthread_mutex_unlock(&host.lock);
	return !is_stopping;
}

static void *run(void *argument)
{
	struct adaptive_inputs inputs;
	uint64_t check_ns = 0, term = 0, elected_ns = 0;

	pthread_setname_np(pthread_self(), "weft-adaptive");
	while (take_inputs(&inputs, true)) {
		uint64_t next_ns = vouchers_update(inputs.vouchers_hash, now_ns());

		/* A policy may block, so the next one gets fresh inputs. */
		for (size_t i = 0; i < POLICY_COUNT && take_inputs(&inputs, false); i++) {
			uint64_t due_ns = step_policy(i, &inputs);

			next_ns = MIN(next_ns, due_ns);
			adaptive_release_control();
		}
		elected_ns = term && inputs.leader_term == term ? elected_ns : now_ns();
		term = inputs.leader_term;
		if ((inputs.leader_term || inputs.has_unstored_rules) && now_ns() >= check_ns) {
			adaptive_publish_access(host.config, now_ns() - elected_ns);
			check_ns = inputs.leader_term ? workloads_check(host.config) : now_ns() + SECOND_NS;
		}
		if (inputs.leader_term || inputs.has_unstored_rules)
			next_ns = MIN(next_ns, check_ns);
		adaptive_release_control();
		sleep_until(next_ns);
	}
	for (size_t i = 0; i < POLICY_COUNT; i++)
		close_policy(i);
	adaptive_release_control();
	return argument;
}

/* ---- on the runner ---- */

/* The value is WEFT_VALUE_NONE if there is none, and the revision 0. It is borrowed until the next call. */
static struct weft_config_entry read_key(const char *path)
{
	static char buffer[1 << 16];
	struct weft_config_entry entry = {0};

	/* The revision of a larger value is unknown, so any change may be one of it. */
	if (weft_member_config_get(host.member, POLICY_NAMESPACE, path, buffer, sizeof buffer, &entry) ==
	    -WEFT_ETRUNCATED)
		entry.revision = host.revision;
	return entry;
}

/* A key that does not exist has revision 0. */
static void report_key(const char *path, uint64_t revision, bool is_valid, const char *expected)
{
	if (is_valid || !revision) {
		weft_problem_clear("key", path);
		return;
	}
	weft_problem_raise(WEFT_PROBLEM_WARNING, "key", path, WEFT_NEVER, "is ignored: set it to %s", expected);
	if (revision > host.warned_revision)
		weft_log(WEFT_LOG_WARN, "adaptive", "the key %s is ignored: set it to %s", path, expected);
}

static void read_config(struct adaptive_inputs *inputs)
{
	struct weft_config_entry entry = read_key(INTERVAL_PATH);
	bool is_valid = entry.value.type == WEFT_VALUE_INTEGER && entry.value.integer >= INTERVAL_MIN_MS &&
			entry.value.integer <= INTERVAL_MAX_MS;

	inputs->interval_ns = (is_valid ? (uint64_t)entry.value.integer : INTERVAL_DEFAULT_MS) * MS_NS;
	report_key(INTERVAL_PATH, entry.revision, is_valid, "an integer from 50 to 3600000");
	for (size_t i = 0; i < POLICY_COUNT; i++) {
		enum policy_mode mode = POLICY_ADVISE;

		entry = read_key(table[i].mode_path);
		is_valid = weft__policy_mode_parse(entry.value.type == WEFT_VALUE_STRING ? entry.value.string : NULL,
						   &mode);
		report_key(table[i].mode_path, entry.revision, is_valid, "off, advise or act");
		inputs->of[i].mode = mode;
		if (table[i].policy->watched_path)
			inputs->of[i].watched_revision = read_key(table[i].policy->watched_path).revision;
	}
	host.warned_revision = host.revision;
}

static void publish(const struct adaptive_inputs *inputs, bool is_stopping)
{
	pthread_mutex_lock(&host.lock);
	host.inputs = *inputs;
	host.is_stopping = is_stopping;
	host.has_news = true;
	pthread_cond_signal(&host.wake);
	pthread_mutex_unlock(&host.lock);
}

/* Passes on changes of modes, leadership and quorum. */
static void adaptive_update(struct weftd_service *service)
{
	uint64_t revision = weft_member_changes(service->context->member, 0, NULL, NULL);
	struct adaptive_inputs inputs = host.inputs;

	inputs.leader_term = weft_member_leader_term(host.member);
	inputs.has_quorum = weft_member_phase(host.member) == WEFT_MEMBER_SERVING;
	inputs.has_unstored_rules = inputs.has_quorum && adaptive_has_unstored_rules(host.member, host.config);
	inputs.vouchers_hash = vouchers_hash(host.member);
	if (revision != host.revision || !inputs.interval_ns) {
		host.revision = revision;
		read_config(&inputs);
	}
	if (memcmp(&inputs, &host.inputs, sizeof inputs) != 0)
		publish(&inputs, host.is_stopping);
}

static int adaptive_init(struct weftd_service *service)
{
	const struct service_context *context = service->context;

	host.config = context->config;
	host.member = context->member;
	for (size_t i = 0; i < POLICY_COUNT; i++) {
		struct query_kind kind;

		if (!table[i].policy->query)
			continue;
		kind = *table[i].policy->query;
		kind.user = kind.user ?: (void *)host.config->node->name;
		queries_add_kind(context->queries, &kind);
	}
	adaptive_attach_member(host.member);
	adaptive_update(service);
	return weft_thread_start(run, NULL, 0, &host.thread);
}

/* No tick starts after it. */
static void adaptive_stop(struct weftd_service *service)
{
	(void)service;
	publish(&host.inputs, true);
	adaptive_attach_member(NULL);
}

static void adaptive_fini(struct weftd_service *service)
{
	adaptive_stop(service);
	pthread_join(host.thread, NULL);
}

/* ---- on the overlay's thread ---- */

static int adaptive_attach(struct weftd_service *service)
{
	adaptive_attach_mesh(service->context->worker, service->context->mesh, service->context->queries);
	return 0;
}

static void adaptive_detach(struct weftd_service *service)
{
	(void)service;
	adaptive_attach_mesh(NULL, NULL, NULL);
}

const struct service_ops adaptive_service = {
	.init = adaptive_init,
	.attach = adaptive_attach,
	.update = adaptive_update,
	.stop = adaptive_stop,
	.detach = adaptive_detach,
	.fini = adaptive_fini,
};
