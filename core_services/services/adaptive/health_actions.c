/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Drains and restores instances, and moves leadership. An action is recorded before it is taken, and forgotten after it is undone.
 */
#include "health.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft/raft.h>
#include <weft/registry.h>

#define RECORD_VERSION 1
#define RECORD_MAX_BYTES (512u << 10)
#define DRAINED_MAX 500
#define INSTANCE_KEY_BYTES 400
#define ABSENT_MAX_S 86400
#define CLOCK_STEP_MIN_S 3600

int health_record_load(struct health_record *record)
{
	struct weft_config_entry entry = {0};
	int rc = adaptive_config_get(record->host, POLICY_NAMESPACE, HEALTH_RECORD_PATH, adaptive_scratch(record->host),
				     RECORD_MAX_BYTES, &entry);
	json_t *json = NULL;

	if (rc == -WEFT_ENOENT)
		json = json_pack("{si s[] s[] s{}}", "version", RECORD_VERSION, "hosts", "links", "instances");
	else if (rc < 0)
		return rc;
	else if (entry.value.type == WEFT_VALUE_STRING)
		json = json_loads(entry.value.string, 0, NULL);
	if (json_integer_value(json_object_get(json, "version")) != RECORD_VERSION) {
		json_decref(json);
		return weft_set_error(WEFT_EVERSION,
				      "the key %s is damaged, or of a later version: upgrade, or delete it",
				      HEALTH_RECORD_PATH);
	}
	json_decref(record->json);
	*record = (struct health_record){record->host, json, entry.revision};
	return 0;
}

/* Takes changes, which replace fields. The comparison of revisions stops a deposed leader. */
static int update_record(struct health_record *record, json_t *changes)
{
	json_t *json = json_copy(record->json);
	struct weft_config_result result;
	struct weft_control *control;
	char *text = NULL;
	int rc = 0;

	if (json_object_update_new(json, changes) < 0 || !(text = json_dumps(json, JSON_COMPACT))) {
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the record of actions");
	} else if (!json_equal(json, record->json)) {
		control = adaptive_control(record->host);
		rc = control ? weft_config_cas(control, POLICY_NAMESPACE, HEALTH_RECORD_PATH, record->revision,
					       weft_value_string(text), adaptive_deadline(), &result)
			     : -WEFT_EUNREACHABLE;
		if (rc == 0) {
			json_decref(record->json);
			*record = (struct health_record){record->host, json_incref(json), result.revision};
		}
	}
	free(text);
	json_decref(json);
	return rc;
}

/* ---- instances ---- */

struct drain_plan {
	struct heal *heal;
	const json_t *recorded;
	json_t *candidates; /* by key: name, token, whether it is draining, whether its host is drained */
	json_t *covered;    /* the names that have an available instance on another host */
};

static int survey_instance(const struct weft_instance *instance, void *user)
{
	const struct drain_plan *plan = user;
	const struct heal_case *host = weft__heal_find(plan->heal, instance->member, "");
	bool is_draining = instance->conditions & WEFT_DRAINING, is_on_drained = host && host->is_applied;
	char key[INSTANCE_KEY_BYTES];

	/* Locks, groups and the like are instances too. */
	if (instance->unique || strncmp(instance->capabilities, "weft.", 5) == 0)
		return 0;
	if (!is_on_drained && !instance->conditions)
		json_object_set(plan->covered, instance->name, json_true());
	/* Not the token: an instance that regains its session gets a new one, and goes on draining. */
	snprintf(key, sizeof key, "%s %s %u %s", instance->name, instance->member, instance->pid, instance->peer);
	if (json_object_get(plan->recorded, key) || (is_on_drained && !is_draining))
		json_object_set_new(plan->candidates, key,
				    json_pack("[sIbb]", instance->name, (json_int_t)instance->token, is_draining,
					      is_on_drained));
	return 0;
}

static json_t *choose_instances(const struct drain_plan *plan)
{
	json_t *wanted = json_object(), *candidate;
	const char *key;

	json_object_foreach(plan->candidates, key, candidate)
		if (json_is_true(json_array_get(candidate, 3)) && json_object_size(wanted) < DRAINED_MAX &&
		    json_object_get(plan->covered, json_string_value(json_array_get(candidate, 0))))
			json_object_set(wanted, key, json_true());
	return wanted;
}

/* An instance that loses its session leaves the registry, and later registers again as draining: it must still be restored. */
static void keep_absent(const struct drain_plan *plan, json_t *wanted)
{
	json_int_t now_s = time(NULL);
	const char *key;
	json_t *value;

	json_object_foreach((json_t *)plan->recorded, key, value) {
		json_int_t since_s = json_is_integer(value) ? json_integer_value(value) : now_s;

		/* Each round checks this, so a time far outside the period comes from a wrong clock. */
		if (since_s > now_s + CLOCK_STEP_MIN_S || since_s < now_s - ABSENT_MAX_S - CLOCK_STEP_MIN_S)
			since_s = now_s;
		if (!json_object_get(plan->candidates, key) && since_s > now_s - ABSENT_MAX_S &&
		    json_object_size(wanted) < DRAINED_MAX)
			json_object_set_new(wanted, key, json_integer(since_s));
	}
}

static int drain_instances(struct weft_control *control, const struct drain_plan *plan, const json_t *wanted)
{
	json_t *candidate;
	const char *key;

	json_object_foreach(plan->candidates, key, candidate) {
		bool is_wanted = json_object_get(wanted, key) != NULL;
		int rc;

		if (is_wanted == json_is_true(json_array_get(candidate, 2)))
			continue;
		rc = weft_registry_drain(control, json_string_value(json_array_get(candidate, 0)),
					 (uint64_t)json_integer_value(json_array_get(candidate, 1)), is_wanted,
					 adaptive_deadline());
		if (rc < 0 && rc != -WEFT_ENOENT)
			return rc;
	}
	return 0;
}

static int apply_to_instances(struct health_record *record, struct heal *heal)
{
	const struct weft_filter all = {.tolerated = WEFT_ANY_CONDITION};
	struct weft_control *control = adaptive_control(record->host);
	struct drain_plan plan = {heal, json_object_get(record->json, "instances"), json_object(), json_object()};
	int rc = control ? weft_registry_list(control, NULL, &all, adaptive_deadline(), survey_instance, &plan, NULL)
			 : -WEFT_EUNREACHABLE;
	json_t *wanted = choose_instances(&plan), *both = json_copy(wanted);

	keep_absent(&plan, wanted);
	json_object_update(both, json_object_get(record->json, "instances"));
	if (rc == 0)
		rc = update_record(record, json_pack("{sO}", "instances", both));
	if (rc == 0)
		rc = drain_instances(control, &plan, wanted);
	if (rc == 0)
		rc = update_record(record, json_pack("{sO}", "instances", wanted));
	json_decref(both);
	json_decref(wanted);
	json_decref(plan.candidates);
	json_decref(plan.covered);
	return rc;
}

int health_apply(struct health_record *record, struct heal *heal)
{
	json_t *hosts = json_array(), *links = json_array();
	size_t host_count;
	int rc;

	for (const struct heal_case *one = heal->cases; one < heal->cases + heal->case_count; one++) {
		if (one->is_applied && *one->peer)
			json_array_append_new(links, json_pack("[ss]", one->host, one->peer));
		else if (one->is_applied)
			json_array_append_new(hosts, json_string(one->host));
	}
	host_count = json_array_size(hosts);
	rc = update_record(record, json_pack("{so so}", "hosts", hosts, "links", links));
	if (rc == 0 && (host_count || json_object_size(json_object_get(record->json, "instances"))))
		rc = apply_to_instances(record, heal);
	return rc;
}

/* ---- leadership ---- */

/* NULL: none is fit, or the voters that are well are no majority. One of a lower priority would give leadership straight back. */
static const char *choose_successor(const struct weft_raft_status *status, struct heal *heal, const char *wanted)
{
	const struct weft_raft_member *best = NULL, *end = status->members + status->member_count;
	unsigned int voters = 0, well = 0, own_priority = 0;

	for (const struct weft_raft_member *one = status->members; one < end; one++) {
		const struct heal_case *found = weft__heal_find(heal, one->name, "");

		if (one->role != WEFT_MEMBER_VOTER)
			continue;
		voters++;
		well += one->health == WEFT_RAFT_WELL;
		if (strcmp(one->name, status->name) == 0)
			own_priority = one->priority;
		else if (one->health == WEFT_RAFT_WELL && !(found && found->is_confirmed) &&
			 (!wanted || strcmp(one->name, wanted) == 0) && (!best || one->priority > best->priority))
			best = one;
	}
	return best && best->priority >= own_priority && 2 * well > voters ? best->name : NULL;
}

void health_move_leadership(struct health_record *record, struct heal *heal, const char *self, bool is_return,
			    struct policy_decision *decision)
{
	const char *subject = is_return ? json_string_value(json_object_get(record->json, "former_leader")) : self;
	struct weft_control *control = adaptive_control(record->host);
	struct weft_raft_status *status = NULL;
	int rc = control ? weft_raft_status(control, adaptive_deadline(), &status) : -WEFT_EUNREACHABLE;
	const char *successor = rc == 0 ? choose_successor(status, heal, is_return ? subject : NULL) : NULL;

	if (successor)
		weft__policy_decide(decision, "move leadership", subject,
				    "Leadership moves from %s to %s, because %s %s", self, successor, subject,
				    is_return ? "has recovered" : "is degrading");
	else
		weft__policy_decide(decision, "move leadership", subject, "Leadership stays with %s", self);
	if (rc == 0 && (successor || is_return))
		rc = update_record(record, json_pack("{ss}", "former_leader", is_return ? "" : self));
	if (rc == 0 && successor)
		rc = weft_raft_transfer(control, successor, adaptive_deadline());
	if (rc < 0)
		weft__policy_set_outcome(decision, POLICY_FAILED, weft_last_error());
	else if (is_return)
		decision->outcome = POLICY_RESOLVED;
	else if (successor)
		decision->outcome = POLICY_APPLIED;
	else
		weft__policy_set_outcome(decision, POLICY_WITHHELD,
					 "too few voters are healthy, or the others have a lower priority");
	weft_raft_status_free(&status);
}
