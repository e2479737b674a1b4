/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader carries out the rollout that the store describes. Each step is a compare-and-swap of that state, so neither an abort
 * nor a new leader is overwritten; what follows from a state can be repeated.
 */
#include "access/access_keys.h"
#include "adaptive.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/service.h>
#include <weft_internal/adaptive/rollout.h>

#define RETRY_NS UINT64_C(500000000)

_Static_assert(ROLLOUT_NAME_MAX == WEFT_NAME_MAX, "a host is known by the name of its member");

struct rollout_driver {
	struct adaptive *host;
	uint64_t revision; /* of the state below; 0: none is loaded */
	bool is_valid;
	bool is_applied; /* the key and its watchers are up to date with that state */
	struct rollout rollout;
	struct rollout_stage stage;
	struct rollout_sample sample;
	struct policy_decision decision; /* only its evidence, of the last stage */
	struct weft_metrics *previous;
	uint64_t previous_ns, sample_due_ns;
	char key[1100], ns[1100];
	const char *path; /* in key */
	struct weft_config_entry from, to;
	char from_buffer[ROLLOUT_VALUE_MAX_BYTES], to_buffer[ROLLOUT_VALUE_MAX_BYTES], buffer[1 << 18];
	struct weft_config_op ops[3 + ROLLOUT_HOSTS_MAX];
	char host_paths[ROLLOUT_HOSTS_MAX][sizeof ROLLOUT_HOSTS + WEFT_NAME_MAX];
};

/* ---- metrics ---- */

/* A gauge's mean; a counter's rate, or a histogram's mean, since the previous reading. NAN if there is none. */
static double measure(struct rollout_driver *driver, const struct weft_series *now, double elapsed_s)
{
	const struct weft_series *before;

	if (now->type == WEFT_METRIC_GAUGE)
		return now->count ? now->value / (double)now->count : NAN;
	for (size_t i = 0; driver->previous && (before = weft_metrics_at(driver->previous, i)); i++) {
		if (strcmp(weft_series_label(before, "host"), weft_series_label(now, "host")) != 0 ||
		    strcmp(before->name, now->name) != 0)
			continue;
		if (now->value < before->value) /* a process has ended, and its counts with it */
			return NAN;
		if (now->type == WEFT_METRIC_COUNTER)
			return (now->value - before->value) / elapsed_s;
		return now->count > before->count ? (now->value - before->value) / (double)(now->count - before->count)
						  : NAN;
	}
	return NAN;
}

static void add_series(struct rollout_driver *driver, const struct weft_series *series, double elapsed_s)
{
	struct rollout_sample *sample = &driver->sample;
	const char *name = weft_series_label(series, "host");
	unsigned int at = weft__rollout_find_host(sample->hosts, sample->host_count, name);

	if (at == ROLLOUT_HOSTS_MAX || !*name || strlen(name) > WEFT_NAME_MAX)
		return;
	if (at == sample->host_count) {
		snprintf(sample->hosts[sample->host_count++].name, sizeof sample->hosts[at].name, "%s", name);
		for (unsigned int m = 0; m < ROLLOUT_METRICS_MAX; m++)
			sample->hosts[at].values[m] = NAN;
	}
	for (unsigned int m = 0; m < driver->rollout.metric_count; m++)
		if (strcmp(series->name, driver->rollout.metrics[m].name) == 0)
			sample->hosts[at].values[m] = measure(driver, series, elapsed_s);
}

/* A query that fails gives an empty sample, which counts against the change. */
static void take_sample(struct rollout_driver *driver, const struct adaptive_tick *tick)
{
	char match[ROLLOUT_METRICS_MAX * sizeof driver->rollout.metrics[0].name + 1], *end = match;
	struct weft_metrics *metrics = NULL;
	const struct weft_series *series;
	json_t *result = NULL, *answer;

	for (unsigned int m = 0; m < driver->rollout.metric_count; m++)
		end = stpcpy(stpcpy(end, m ? "," : ""), driver->rollout.metrics[m].name);
	driver->sample.leader = tick->self;
	driver->sample.host_count = 0;
	adaptive_query(driver->host, "metrics",
		       json_pack("{ss% ss}", "match", match, (size_t)(end - match), "by", "host"), &result);
	answer = json_object_get(result, "answer");
	if (json_is_string(answer) && weft_metrics_open(&metrics) == 0 &&
	    weft_metrics_decode(metrics, json_string_value(answer), json_string_length(answer)) < 0)
		weft_metrics_close(&metrics);
	json_decref(result);
	for (size_t i = 0; metrics && (series = weft_metrics_at(metrics, i)); i++)
		add_series(driver, series, (double)(tick->context.now_ns - driver->previous_ns) / 1e9);
	weft_metrics_close(&driver->previous);
	driver->previous = metrics;
	driver->previous_ns = tick->context.now_ns;
}

/* ---- the store ---- */

static int load_target(struct rollout_driver *driver)
{
	struct weft_config_entry key;
	int rc = adaptive_config_get(driver->host, POLICY_NAMESPACE, ROLLOUT_KEY, driver->buffer, sizeof driver->key,
				     &key);

	if (rc < 0)
		return rc;
	if (key.value.type != WEFT_VALUE_STRING || !strchr(key.value.string, '/'))
		return weft_set_error(WEFT_EINVAL, ROLLOUT_KEY " is not NAMESPACE/PATH");
	memcpy(driver->key, key.value.string, key.value.len_bytes + 1);
	driver->path = strchr(driver->key, '/') + 1;
	snprintf(driver->ns, sizeof driver->ns, "%.*s", (int)(driver->path - 1 - driver->key), driver->key);
	if (strcmp(driver->ns, WEFT_SERVICE_NAMESPACE) == 0)
		return weft_set_error(WEFT_EACCES, "a rollout cannot change services");
	if (strcmp(driver->ns, ACCESS_NAMESPACE) == 0 &&
	    strcmp(driver->path + strspn(driver->path, "/"), ACCESS_RULES_PATH) == 0)
		return weft_set_error(WEFT_EACCES, "a rollout cannot change the certificate rules");
	rc = adaptive_config_get(driver->host, POLICY_NAMESPACE, ROLLOUT_FROM, driver->from_buffer,
				 sizeof driver->from_buffer, &driver->from);
	return rc
		       ?: adaptive_config_get(driver->host, POLICY_NAMESPACE, ROLLOUT_TO, driver->to_buffer,
					      sizeof driver->to_buffer, &driver->to);
}

/* 0: a rollout is in progress. -WEFT_ENOENT: there is no state. */
static int load(struct rollout_driver *driver)
{
	struct weft_config_entry state;
	int rc = adaptive_config_get(driver->host, POLICY_NAMESPACE, ROLLOUT_STATE, driver->buffer,
				     sizeof driver->buffer, &state);

	if (rc < 0)
		return rc;
	if (state.revision != driver->revision) {
		driver->revision = state.revision;
		driver->is_applied = false;
		driver->sample_due_ns = 0;
		memset(&driver->stage, 0, sizeof driver->stage);
		rc = weft__rollout_decode(&state.value, &driver->rollout) ?: load_target(driver);
		driver->is_valid = rc == 0;
		if (rc < 0)
			weft_log(WEFT_LOG_WARN, "adaptive", "the rollout is ignored: %s", weft_last_error());
	}
	adaptive_report(driver->host, ROLLOUT_STATE, driver->is_valid ? "" : "its keys are invalid");
	return driver->is_valid && driver->rollout.phase < ROLLOUT_COMPLETED ? 0 : -WEFT_ECANCELED;
}

static int commit(const struct rollout_driver *driver, const char *ns, struct weft_config_compare compare,
		  const struct weft_config_op *ops, size_t count, unsigned int flags)
{
	struct weft_control *control = adaptive_control(driver->host);
	struct weft_config_txn txn = {ns, &compare, 1, ops, count, flags};

	return control ? weft_config_commit(control, &txn, adaptive_deadline(), NULL) : -WEFT_ECLOSED;
}

static struct weft_config_op set_op(const char *path, struct weft_value value)
{
	return (struct weft_config_op){.action = WEFT_CONFIG_SET, .path = path, .value = value};
}

/* In a tune, the value on trial, or else the best. */
static struct weft_value staged_value(const struct rollout_driver *driver)
{
	const struct tune *search = &driver->rollout.search;
	const struct tune_trial *best = weft__tune_best(search);
	double number;

	if (driver->rollout.phase != ROLLOUT_TUNING || !weft__tune_next(search, &number)) {
		if (!best)
			return driver->to.value;
		number = best->value;
	}
	return search->is_integer ? weft_value_integer((int64_t)number) : weft_value_float(number);
}

/* The summary holds no value, since more users may read events than the configuration. */
static void announce(const struct rollout_driver *driver)
{
	const struct rollout *rollout = &driver->rollout;
	struct policy_decision decision;
	const char *action = rollout->search.trials_max ? "tune" : "rollout", *key = driver->key;
	bool is_reverted = rollout->phase == ROLLOUT_REVERTED;

	if (is_reverted)
		weft__policy_decide(&decision, action, key, "The staged change of %.200s is undone on all hosts", key);
	else if (rollout->phase == ROLLOUT_COMPLETED)
		weft__policy_decide(&decision, action, key, "%.200s has its new value on all hosts", key);
	else
		weft__policy_decide(&decision, action, key, "%.200s has a %s value on %u of %u hosts", key,
				    rollout->phase == ROLLOUT_TUNING ? "trial" : "new", weft__rollout_canaries(rollout),
				    rollout->host_count);
	decision.evidence_count = driver->decision.evidence_count;
	memcpy(decision.evidence, driver->decision.evidence, sizeof decision.evidence);
	weft__policy_set_outcome(&decision, is_reverted ? POLICY_REVERTED : POLICY_APPLIED, rollout->reason);
	adaptive_emit(&decision, driver->host);
}

/* Stores the state and the canaries as one revision. Whatever comes of it, the next tick loads what the store has. */
static int save(struct rollout_driver *driver)
{
	struct weft_config_compare unchanged = {.path = ROLLOUT_STATE, .revision = driver->revision};
	struct weft_value *state;
	size_t count = 0;
	int rc = weft__rollout_encode(&driver->rollout, &state);

	driver->revision = 0;
	if (rc < 0)
		return rc;
	driver->ops[count++] = set_op(ROLLOUT_STATE, *state);
	driver->ops[count++] = set_op(ROLLOUT_TO, staged_value(driver));
	driver->ops[count++] = (struct weft_config_op){.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROLLOUT_HOSTS};
	for (unsigned int i = 0; i < weft__rollout_canaries(&driver->rollout); i++) {
		stpcpy(stpcpy(driver->host_paths[i], ROLLOUT_HOSTS), driver->rollout.hosts[i].name);
		driver->ops[count++] = set_op(driver->host_paths[i], weft_value_boolean(true));
	}
	rc = commit(driver, POLICY_NAMESPACE, unchanged, driver->ops, count, 0);
	weft_value_free(&state);
	return rc;
}

/* -WEFT_ECONFLICT: the key does not have that value, or has a lease, which setting it would remove. revision may be NULL. */
static int check_key(struct rollout_driver *driver, const struct weft_value *value, uint64_t *revision)
{
	struct weft_config_entry entry;
	int rc = adaptive_config_get(driver->host, driver->ns, driver->path, driver->buffer, sizeof driver->buffer,
				     &entry);

	if (rc == -WEFT_ECLOSED)
		return rc;
	if (rc < 0 || entry.lease || !weft_value_equal(&entry.value, value))
		return -WEFT_ECONFLICT;
	if (revision)
		*revision = entry.revision;
	return 0;
}

struct author_search {
	uint64_t revision;
	bool is_weftd;
};

static void note_author(const struct weft_member_change *change, void *user)
{
	struct author_search *search = user;

	if (change->revision == search->revision && change->program)
		search->is_weftd = strcmp(change->program, program_invocation_short_name) == 0;
}

static int find_author(struct weft_member *member, void *user)
{
	const struct author_search *search = user;

	weft_member_changes(member, search->revision - 1, note_author, user);
	return search->is_weftd ? 0 : -WEFT_ECONFLICT;
}

/*
 * -WEFT_ECONFLICT: the key has been written directly since the rollout was planned, with whatever value. The last write tells,
 * because a leader rewrites the key only by compare-and-swap after this check. The history may be compacted, so the verdict is
 * stored.
 */
static int check_unchanged(struct rollout_driver *driver, uint64_t *revision)
{
	const struct weft_config_compare same_state = {.path = ROLLOUT_STATE, .revision = driver->revision};
	struct weft_config_entry known;
	struct weft_config_op op;
	int rc = check_key(driver, &driver->from.value, revision);

	if (rc < 0 || *revision <= (uint64_t)driver->rollout.id)
		return rc;
	op = set_op(ROLLOUT_REWRITTEN, weft_value_integer((int64_t)*revision));
	rc = adaptive_config_get(driver->host, POLICY_NAMESPACE, op.path, driver->buffer, sizeof driver->buffer,
				 &known);
	if (rc == 0 && weft_value_equal(&known.value, &op.value))
		return 0;
	rc = adaptive_call_member(driver->host, find_author, &(struct author_search){.revision = *revision});
	if (rc == 0)
		(void)commit(driver, POLICY_NAMESPACE, same_state, &op, 1, 0); /* or at the next check */
	return rc;
}

/* Sets the key unless it was written directly. Setting it to its old value makes its watchers see what is staged now. */
static int set_key(struct rollout_driver *driver, struct weft_value value, unsigned int flags)
{
	struct weft_config_compare old = {.path = driver->path};
	struct weft_config_op op = set_op(driver->path, value);

	return check_unchanged(driver, &old.revision) ?: commit(driver, driver->ns, old, &op, 1, flags);
}

/* Takes the canaries' watchers back to the old value. They need this after a direct write of that value, too. */
static int restore_key(struct rollout_driver *driver)
{
	struct weft_config_compare old = {.path = driver->path};
	struct weft_config_op op = set_op(driver->path, driver->from.value);

	return check_key(driver, &op.value, &old.revision) ?: commit(driver, driver->ns, old, &op, 1, 0);
}

/* ---- the policy ---- */

static bool is_refusal(int rc)
{
	return rc == -WEFT_ECONFLICT || rc == -WEFT_EINVAL || rc == -WEFT_EPERM || rc == -WEFT_EACCES;
}

/* This and the next return whether the state has changed. */
static bool finish(struct rollout_driver *driver)
{
	struct rollout *rollout = &driver->rollout;
	bool is_promoting = rollout->phase == ROLLOUT_PROMOTING;
	int rc = 0;

	if (is_promoting && check_key(driver, &driver->to.value, NULL) < 0)
		rc = set_key(driver, driver->to.value, 0);
	else if (!is_promoting && rollout->host_count > 1)
		rc = restore_key(driver);
	if (rc < 0 && !is_refusal(rc))
		return false;
	if (rc < 0 && is_promoting)
		weft__rollout_revert(rollout, "the key cannot be set: %s", weft_error_text(rc));
	else
		rollout->phase = is_promoting ? ROLLOUT_COMPLETED : ROLLOUT_REVERTED;
	return true;
}

static bool advance(struct rollout_driver *driver, struct adaptive_tick *tick)
{
	struct rollout *rollout = &driver->rollout;
	bool is_sample_due = tick->context.now_ns >= driver->sample_due_ns;

	if (rollout->phase >= ROLLOUT_PROMOTING)
		return finish(driver);
	if (tick->context.mode == POLICY_OFF) {
		weft__rollout_revert(rollout, "the rollout policy is off");
		return true;
	}
	if (check_unchanged(driver, &(uint64_t){0}) == -WEFT_ECONFLICT) {
		weft__rollout_revert(rollout, "the key was changed directly");
		return true;
	}
	/* Samples may be hours apart, so it ticks in between to notice a direct write. */
	if (is_sample_due)
		driver->sample_due_ns = tick->context.now_ns + (uint64_t)rollout->hold_ms * 1000000 / ROLLOUT_SAMPLES;
	tick->next_ns = MIN(tick->next_ns, driver->sample_due_ns);
	if (!is_sample_due)
		return false;
	if (!driver->is_applied) {
		driver->is_applied = rollout->phase == ROLLOUT_BASELINE || set_key(driver, driver->from.value, 0) == 0;
		(void)check_unchanged(driver, &(uint64_t){0}); /* while the history surely has that write */
	}
	take_sample(driver, tick);
	if (!driver->is_applied) /* watchers still have the old value, so the sample says nothing of the new one */
		driver->sample.host_count = 0;
	driver->decision.evidence_count = 0;
	return weft__rollout_observe(rollout, &driver->stage, &driver->sample, &driver->decision);
}

/* The schema must allow a value before any host sees it. False: that is not known yet. */
static bool check_staged(struct rollout_driver *driver)
{
	int rc = weft__rollout_canaries(&driver->rollout) ? set_key(driver, staged_value(driver), WEFT_CONFIG_DRY_RUN)
							  : 0;

	if (is_refusal(rc))
		weft__rollout_revert(&driver->rollout, "the key cannot take the new value: %s", weft_error_text(rc));
	return rc == 0 || is_refusal(rc);
}

/*
 * Reverts a rollout whose state was deleted, since readers find a staged value by the other keys alone. The keys that name the
 * target go last, so that the next tick or leader can finish after an error.
 */
static void clean_up(struct rollout_driver *driver)
{
	const struct weft_config_compare absent = {.path = ROLLOUT_STATE, .revision = 0};
	const struct weft_config_op delete_hosts = {.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROLLOUT_HOSTS},
				    delete_all = {.action = WEFT_CONFIG_DELETE_PREFIX, .path = ROLLOUT_FOLDER};
	bool was_running = driver->is_valid && driver->rollout.phase < ROLLOUT_COMPLETED; /* so the target is loaded */
	int rc;

	if ((!was_running && load_target(driver) < 0) ||
	    commit(driver, POLICY_NAMESPACE, absent, &delete_hosts, 1, 0) < 0)
		return;
	rc = restore_key(driver);
	if (rc < 0 && !is_refusal(rc))
		return;
	driver->is_valid = false;
	(void)commit(driver, POLICY_NAMESPACE, absent, &delete_all, 1, 0);
	if (!was_running || rc == -WEFT_ECONFLICT) /* the key was promoted, or changed directly */
		return;
	weft__rollout_revert(&driver->rollout, ROLLOUT_STATE " was deleted");
	driver->rollout.phase = ROLLOUT_REVERTED;
	announce(driver);
}

static void tick_rollout(void *state, struct adaptive_tick *tick)
{
	struct rollout_driver *driver = state;
	enum rollout_phase phase;
	int rc = load(driver);

	if (rc < 0) {
		weft_metrics_close(&driver->previous);
		driver->decision.evidence_count = 0;
		if (rc == -WEFT_ENOENT && tick->context.has_quorum)
			clean_up(driver);
		return;
	}
	tick->next_ns = tick->context.now_ns + RETRY_NS;
	if (!tick->context.has_quorum || !advance(driver, tick))
		return;
	if (!check_staged(driver)) {
		driver->revision = 0;
		return;
	}
	phase = driver->rollout.phase;
	if (save(driver) == 0 && phase != ROLLOUT_PROMOTING && phase != ROLLOUT_REVERTING)
		announce(driver);
}

static int open_rollout(struct adaptive_tick *tick, void **state)
{
	struct rollout_driver *opened = calloc(1, sizeof *opened);

	if (!opened)
		return weft_set_error(WEFT_ENOMEM, "no memory for the state of a rollout");
	opened->host = tick->host;
	*state = opened;
	return 0;
}

static void close_rollout(void *state)
{
	weft_metrics_close(&((struct rollout_driver *)state)->previous);
	free(state);
}

const struct adaptive_policy rollout_policy = {
	.is_leader_only = true,
	.runs_when_off = true,
	.watched_path = ROLLOUT_STATE,
	.open = open_rollout,
	.tick = tick_rollout,
	.close = close_rollout,
};
