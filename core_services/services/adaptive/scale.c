/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The policy "scale": the leader reads the rules, measures each one's load, and sets its count (docs/observe/adaptive.md).
 */
#include "adaptive.h"
#include "scale_rule.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/service.h>
#include <weft_internal/adaptive/scale.h>

/* Beside the services, so that only those who may change a service can have it scaled. */
#define RULES_PATH "autoscale"
#define RULES_MAX 64

struct scaled_process {
	struct adaptive *host;
	struct weft_value *definition; /* NULL: the slot is free */
	char name[sizeof((struct policy_decision *)0)->subject];
	struct scaler scaler;
	json_t *totals; /* of the last round, by "HOST/PID" */
	uint64_t totals_ns;
	unsigned int hosts; /* as last announced */
	enum policy_mode hosts_mode;
	char problem[WEFT_ERROR_BYTES]; /* as last reported */
};

struct autoscaler {
	struct scaled_process processes[RULES_MAX], key; /* key: for problems of the whole key */
	size_t next;                                     /* whose turn it is */
	char buffer[1 << 16];
};

struct instance_tally {
	const char *process;
	const json_t *totals;
	unsigned int count, running, reporting;
	bool is_found, is_per_host, is_frozen, has_lost;
};

/* Reports a problem once, and its end, for which it is "". */
static void report_problem(struct scaled_process *process, const char *problem)
{
	struct policy_decision decision;

	if (*problem)
		adaptive_report(process->host, process->name, problem);
	if (strncmp(process->problem, problem, sizeof process->problem - 1) == 0)
		return;
	snprintf(process->problem, sizeof process->problem, "%s", problem);
	weft__policy_decide(&decision, "check", process->name, "Scaling of %s %s", process->name,
			    *problem ? "is impaired" : "is no longer impaired");
	weft__policy_set_outcome(&decision, *problem ? POLICY_FAILED : POLICY_RESOLVED, process->problem);
	adaptive_emit(&decision, process->host);
}

static bool has_labels(const struct weft_series *series, const struct weft_value *labels)
{
	for (size_t i = 0; i < weft_value_count(labels); i++)
		if (strcmp(weft_series_label(series, weft_value_key(labels, i)), weft_value_at(labels, i).string) != 0)
			return false;
	return true;
}

/* Gives the metric's sum for each process that has it. */
static json_t *read_totals(struct adaptive *host, const struct scale_config *config, bool *is_gauge, bool *is_complete)
{
	json_t *result = NULL, *totals = json_object();
	struct weft_metrics *metrics = NULL;
	int rc = adaptive_query(host, "metrics", json_pack("{ss}", "match", config->rule.metric), &result);
	const json_t *answer = json_object_get(result, "answer");

	rc = rc ?: weft_metrics_open(&metrics);
	if (rc == 0 && json_is_string(answer))
		rc = weft_metrics_decode(metrics, json_string_value(answer), json_string_length(answer));
	*is_complete = rc == 0 && json_array_size(json_object_get(result, "missing")) == 0;
	for (size_t i = 0; rc == 0 && i < weft_metrics_count(metrics); i++) {
		const struct weft_series *series = weft_metrics_at(metrics, i);
		double value = series->type == WEFT_METRIC_HISTOGRAM ? (double)series->count : series->value;
		char key[256];

		if (!has_labels(series, &config->labels))
			continue;
		snprintf(key, sizeof key, "%s/%s", weft_series_label(series, "host"), weft_series_label(series, "pid"));
		value += json_real_value(json_object_get(totals, key));
		*is_complete &= json_object_set_new(totals, key, json_real(value)) == 0;
		*is_gauge = series->type == WEFT_METRIC_GAUGE;
	}
	weft_metrics_close(&metrics);
	json_decref(result);
	return totals;
}

/* Rates are taken for each process, so that one that starts or ends does not look like a change of load. */
static struct scale_sample measure(struct scaled_process *process, const struct scale_config *config)
{
	struct scale_sample sample = {.load = NAN};
	bool is_gauge = false;
	json_t *totals = read_totals(process->host, config, &is_gauge, &sample.is_complete), *total;
	uint64_t now_ns = weft_clock_now(weft_clock_real());
	const char *key;

	sample.is_complete &= json_object_size(totals) > 0 &&
			      json_object_size(totals) >= json_object_size(process->totals);
	json_object_foreach(totals, key, total) {
		const json_t *last = json_object_get(process->totals, key);
		double load = json_real_value(total);

		if (!is_gauge)
			load = last ? (load - json_real_value(last)) * 1e9 / (double)(now_ns - process->totals_ns)
				    : NAN;
		if (load >= 0)
			sample.load = fmax(sample.load, 0) + load;
		else
			sample.is_complete = false;
	}
	json_decref(process->totals);
	process->totals = totals;
	process->totals_ns = now_ns;
	return sample;
}

static void tally_instance(const struct weft_service_instance *instance, void *user)
{
	struct instance_tally *tally = user;
	char key[256];

	if (strcmp(instance->process, tally->process) != 0)
		return;
	snprintf(key, sizeof key, "%s/%u", instance->host, instance->pid);
	tally->is_found = true;
	tally->is_per_host |= *instance->instance == '@';
	tally->count += *instance->instance != '\0';
	tally->running += strcmp(instance->state, "running") == 0;
	tally->reporting += json_object_get(tally->totals, key) != NULL;
	tally->has_lost |= strcmp(instance->state, "lost") == 0;
	/* An instance that is stopping may or may not be part of the count. */
	tally->is_frozen |= strcmp(instance->state, "stopping") == 0 || strcmp(instance->state, "failed") == 0;
}

static void announce_hosts(struct scaled_process *process, const struct scale_config *config, unsigned int count,
			   const struct policy_context *context)
{
	unsigned int hosts = config->per_host ? (count + config->per_host - 1) / config->per_host : 0;
	struct policy_decision decision;

	if (!hosts || !context->has_quorum || (hosts == process->hosts && context->mode == process->hosts_mode))
		return;
	process->hosts = hosts;
	process->hosts_mode = context->mode;
	weft__policy_decide(&decision, "hosts", process->name, "The number of hosts that %s needs is %u", process->name,
			    hosts);
	weft__policy_add_evidence(&decision, "hosts", "", hosts, NAN);
	weft__policy_add_evidence(&decision, "instances", "", count, NAN);
	weft__policy_set_outcome(&decision, context->mode == POLICY_ACT ? POLICY_APPLIED : POLICY_ADVISED, "");
	adaptive_emit(&decision, process->host);
}

static int step(struct scaled_process *process, const struct scale_config *config, const struct adaptive_tick *tick)
{
	struct scale_sample sample = measure(process, config);
	struct instance_tally tally = {.process = config->process, .totals = process->totals};
	struct weft_control *control = adaptive_control(process->host);
	struct policy_decision decision;

	if (!control || weft_service_list(control, config->service, adaptive_deadline(), tally_instance, &tally) < 0)
		return -1;
	if (!tally.is_found || tally.is_per_host)
		return weft_set_error(WEFT_ENOENT, "the service has no process of that name with a numeric count");
	/* If the instances report the load themselves, all of them must. */
	sample.is_complete &= !tally.has_lost && (!tally.reporting || tally.reporting >= tally.running);
	sample.count = tally.is_frozen ? 0 : tally.count;
	sample.interval_ns = tick->interval_ns;
	if (weft__scale_step(&process->scaler, &config->rule, &tick->context, &sample, &decision)) {
		if (decision.outcome == POLICY_APPLIED) {
			if (weft_service_scale(control, config->service, config->process, process->scaler.desired,
					       adaptive_deadline()) < 0)
				weft__policy_set_outcome(&decision, POLICY_FAILED, weft_last_error());
			else
				sample.count = process->scaler.desired;
		}
		adaptive_emit(&decision, process->host);
	}
	announce_hosts(process, config, tick->context.mode == POLICY_ACT ? sample.count : process->scaler.desired,
		       &tick->context);
	if (json_object_size(process->totals) == 0)
		return weft_set_error(WEFT_ENOENT, "no process reports %s, so it is not scaled down",
				      config->rule.metric);
	return 0;
}

static void drop(struct scaled_process *process)
{
	weft_value_free(&process->definition);
	json_decref(process->totals);
	memset(process, 0, sizeof *process);
}

/* Ends what was reported under a rule that is gone. */
static void retire(struct scaled_process *process)
{
	struct policy_decision decision;

	report_problem(process, "");
	if (process->scaler.reported) {
		weft__policy_decide(&decision, "scale", process->name, "The rule for %s has changed", process->name);
		weft__policy_set_outcome(&decision, POLICY_RESOLVED, "");
		adaptive_emit(&decision, process->host);
	}
	drop(process);
}

/* The state of a rule, which starts afresh if what it measures has changed. NULL: no memory. */
static struct scaled_process *state_of(struct autoscaler *autoscaler, const char *name, const struct weft_value *rule)
{
	static const char *const measured[] = {"metric", "labels"};
	struct scaled_process *process = NULL;

	for (struct scaled_process *at = autoscaler->processes; at < autoscaler->processes + RULES_MAX; at++)
		if (at->definition ? strncmp(at->name, name, sizeof at->name - 1) == 0 : !process)
			process = at;
	for (size_t i = 0; process && process->definition && i < 2; i++) {
		struct weft_value old = weft_value_find(process->definition, measured[i]);
		struct weft_value new = weft_value_find(rule, measured[i]);

		if ((old.type || new.type) && !weft_value_equal(&old, &new))
			retire(process);
	}
	if (!process || (!process->definition && weft_value_copy(rule, &process->definition) < 0))
		return NULL;
	process->host = autoscaler->key.host;
	snprintf(process->name, sizeof process->name, "%s", name);
	return process;
}

static void tick_scale(void *state, struct adaptive_tick *tick)
{
	struct autoscaler *autoscaler = state;
	struct weft_config_entry entry = {0};
	int rc = adaptive_config_get(tick->host, WEFT_SERVICE_NAMESPACE, RULES_PATH, autoscaler->buffer,
				     sizeof autoscaler->buffer, &entry);
	size_t count = rc == 0 ? weft_value_count(&entry.value) : 0;
	uint64_t deadline_ns = adaptive_deadline();

	if (rc == -WEFT_ETRUNCATED || (rc == 0 && (entry.value.type != WEFT_VALUE_MAP || count > RULES_MAX))) {
		report_problem(&autoscaler->key, "the key must be a map of at most 64 rules and 64 KiB");
		return;
	}
	if (rc < 0 && rc != -WEFT_ENOENT)
		return; /* weftd is leaving its cluster */
	report_problem(&autoscaler->key, "");
	for (struct scaled_process *at = autoscaler->processes; at < autoscaler->processes + RULES_MAX; at++) {
		if (at->definition && (!count || !weft_value_find(&entry.value, at->name).type))
			retire(at);
	}
	/* Other policies share the thread, so while hosts are slow to answer, the rules take turns. */
	for (size_t i = 0; i < count && weft_clock_now(weft_clock_real()) < deadline_ns; i++) {
		size_t index = autoscaler->next++ % count;
		const char *name = weft_value_key(&entry.value, index);
		struct weft_value rule = weft_value_at(&entry.value, index);
		struct scaled_process *process = state_of(autoscaler, name, &rule);
		struct scale_config config;

		if (!process)
			continue;
		rc = scale_config_parse(name, &rule, &config) ?: step(process, &config, tick);
		report_problem(process, rc < 0 ? weft_last_error() : "");
	}
}

static int open_scale(struct adaptive_tick *tick, void **state)
{
	struct autoscaler *autoscaler = calloc(1, sizeof *autoscaler);

	if (!autoscaler)
		return weft_set_error(WEFT_ENOMEM, "no memory for forecasts of load");
	snprintf(autoscaler->key.name, sizeof autoscaler->key.name, WEFT_SERVICE_NAMESPACE "/" RULES_PATH);
	autoscaler->key.host = tick->host;
	*state = autoscaler;
	return 0;
}

static void close_scale(void *state)
{
	struct autoscaler *autoscaler = state;

	for (size_t i = 0; i < RULES_MAX; i++)
		if (autoscaler->processes[i].definition)
			drop(&autoscaler->processes[i]);
	free(autoscaler);
}

const struct adaptive_policy scale_policy = {.is_leader_only = true,
					     .open = open_scale,
					     .tick = tick_scale,
					     .close = close_scale};
