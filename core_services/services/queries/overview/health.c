/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/records.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>
#include <weft/members.h>
#include <weft_internal/health.h>
#include <weft_internal/overview.h>

#define QUERY_NS UINT64_C(1000000000)

static uint64_t after(uint64_t duration_ns)
{
	return weft_clock_now(weft_clock_real()) + duration_ns;
}

/* Takes text. */
static void add_need(json_t *needs, const char *host, const char *service, json_t *text)
{
	json_array_append_new(needs, json_pack("{ss ss so}", "host", host, "service", service, "text", text));
}

static bool has_record(struct weft_control *control, const char *folder, const char *host)
{
	char path[RECORDS_PATH_BYTES], buffer[4096];

	return weft_config_get(control, RECORDS_NAMESPACE, records_path(folder, host, path), WEFT_CONFIG_STALE, buffer,
			       sizeof buffer, &(struct weft_config_entry){0}) == 0;
}

/* ---- Raft and the CA ---- */

const struct weft_raft_member *health_member_at(const struct weft_raft_status *status, unsigned int index)
{
	const struct weft_raft_mirrors *mirrors = weft_raft_status_mirrors(status);

	if (index < status->member_count)
		return &status->members[index];
	return index - status->member_count < mirrors->count ? &mirrors->members[index - status->member_count] : NULL;
}

bool health_is_working_voter(const struct weft_raft_member *member)
{
	return member->role == WEFT_MEMBER_VOTER &&
	       (member->health <= WEFT_RAFT_DISK_SLOW || member->health == WEFT_RAFT_LAGGING ||
		member->health == WEFT_RAFT_STARTING);
}

/* A voter lists itself as a server once it has the key. */
static void find_key_holders(struct weft_control *control, const struct weft_raft_status *status, struct health *out)
{
	bool has_any = false;

	out->without_key = json_array();
	for (const struct weft_raft_member *at = status->members; at < status->members + status->member_count; at++) {
		bool has_key = has_record(control, RECORDS_SERVERS, at->name);

		has_any |= has_key;
		if (at->role == WEFT_MEMBER_VOTER && !has_key) {
			json_array_append_new(out->without_key, json_string(at->name));
		} else if (at->role == WEFT_MEMBER_VOTER && at->health != WEFT_RAFT_SILENT) {
			out->key_holders++;
			out->key_holder = at->name;
		}
	}
	if (!has_any)
		json_array_clear(out->without_key);
}

static void check_raft(const struct weft_raft_status *status, struct health *health)
{
	bool is_degraded = weft_raft_status_storage(status)->quota_full || weft_raft_status_mirrors(status)->unwell ||
			   json_array_size(health->without_key) || !weft_raft_status_is_ready(status);
	unsigned int ready = 0;

	for (const struct weft_raft_member *at = status->members; at < status->members + status->member_count; at++) {
		health->voters += at->role == WEFT_MEMBER_VOTER;
		health->working += health_is_working_voter(at);
		ready += health_is_working_voter(at) && at->health != WEFT_RAFT_STARTING;
		is_degraded |= at->health != WEFT_RAFT_WELL;
	}
	if (status->phase != WEFT_MEMBER_SERVING || !status->leader[0] || 2 * health->working <= health->voters)
		return;
	health->state = is_degraded || health->voters % 2 == 0 ? HEALTH_DEGRADED : HEALTH_HEALTHY;
	health->tolerance = ready - MIN(ready, health->voters / 2 + 1);
	if (json_array_size(health->without_key))
		health->tolerance = MIN(health->tolerance, MAX(health->key_holders, 1) - 1);
}

/* ---- recordings ---- */

/* Those that run, can write, and have all messages, on other hosts than `except`. */
static unsigned int count_recorders(const struct weft_recording_info *info, const char *except)
{
	unsigned int count = 0;

	for (unsigned int i = 0; i < info->recorder_count; i++)
		count += !info->is_down[i] && !info->is_disk_failing[i] && !info->is_behind[i] &&
			 (!except || strcmp(info->hosts[i], except) != 0);
	return count;
}

/* Whether all copies of a message may lie on fewer hosts than there are copies. */
static bool copies_share_host(const struct weft_recording_info *info)
{
	for (unsigned int i = 0; info->copies > 1 && i < info->recorder_count; i++)
		for (unsigned int j = 0; j < i; j++)
			if (*info->hosts[i] && strcmp(info->hosts[i], info->hosts[j]) == 0)
				return true;
	return false;
}

const char *health_recording_fault(const struct weft_recording_info *info, bool *is_critical)
{
	unsigned int working = count_recorders(info, NULL);

	*is_critical = working < info->copies;
	if (*is_critical)
		return "has fewer working recorders than copies, so publishers fail: see `weft topics recordings ls`";
	if (working == info->recorder_count && copies_share_host(info))
		return "has copies that share a host: move a recorder, see `weft topics recordings ls`";
	return working < info->recorder_count
		       ? "has a recorder that is down, behind or cannot write: see `weft topics recordings ls`"
		       : NULL;
}

static void check_recording(const struct weft_recording_info *info, struct health *health)
{
	bool is_critical;
	const char *fault = health_recording_fault(info, &is_critical);

	health->has_recordings = true;
	if (fault)
		json_array_append_new(health->faults, json_pack("{ss ss ss sb}", "kind", "recording", "subject",
								info->name, "text", fault, "critical", is_critical));
	for (unsigned int i = 0; i < info->recorder_count; i++) {
		unsigned int others = count_recorders(info, info->hosts[i]);

		if (info->is_disk_failing[i])
			json_array_append_new(health->failing_recorders,
					      json_pack("{so ss ss}", "id",
							json_sprintf("%016" PRIx64, info->recorders[i]), "recording",
							info->name, "host", info->hosts[i]));
		if (!others && !info->is_behind[i])
			add_need(health->needs, info->hosts[i], "recording",
				 json_sprintf("has the last copy of the recording %s", info->name));
		else if (others < info->copies && !is_critical)
			add_need(health->needs, info->hosts[i], "recording",
				 json_sprintf("has one of the %u recorders that the recording %s needs", info->copies,
					      info->name));
	}
}

struct recording_check {
	struct weft_control *control;
	struct health *health;
};

/* The recorders of a host that has left stay registered until their leases end. */
static int on_recording(const struct weft_recording_info *listed, void *user)
{
	const struct recording_check *check = user;
	struct weft_recording_info info = *listed;

	for (unsigned int i = 0; i < info.recorder_count; i++)
		info.is_down[i] |= has_record(check->control, RECORDS_LEFT, info.hosts[i]) &&
				   !has_record(check->control, RECORDS_HOSTS, info.hosts[i]);
	check_recording(&info, check->health);
	return 0;
}

/* ---- the services of each host ---- */

/* Warnings of these kinds mean that data has fewer copies than promised, or that certificates will run out. */
static bool is_fault_kind(const char *kind)
{
	return strcmp(kind, "cache pin") == 0 || strcmp(kind, "cache directory") == 0 ||
	       strcmp(kind, "recording") == 0 || strcmp(kind, "enrollment") == 0;
}

json_t *health_own_faults(const char *host)
{
	const struct weft_metrics_query query = {.size = sizeof query, .match = "weft_problem"};
	struct weft_metrics *metrics = NULL;
	json_t *faults = json_array();
	int rc = weft_metrics_open(&metrics) ?: weft_metrics_collect(metrics, WEFT_METRICS_PROCESS, &query);

	for (size_t i = 0; rc == 0 && i < weft_metrics_count(metrics); i++) {
		const struct weft_series *series = weft_metrics_at(metrics, i);
		const char *kind = weft_series_label(series, "kind");
		bool is_critical = strcmp(weft_series_label(series, "level"), "critical") == 0;

		/* Raft's status has these two kinds without a delay. */
		if ((is_critical || is_fault_kind(kind)) && strcmp(kind, "member") != 0 && strcmp(kind, "cluster") != 0)
			json_array_append_new(faults, json_pack("{ss ss ss sb ss}", "kind", kind, "subject",
								weft_series_label(series, "subject"), "text",
								weft_series_label(series, "text"), "critical",
								is_critical, "host", host));
	}
	weft_metrics_close(&metrics);
	return faults;
}

/* Gives the merged answer, or NULL. */
static json_t *ask_hosts(struct weft_control *control, const char *kind, const char *flag)
{
	char request[160], *text = NULL;
	json_t *reply = NULL, *answer;

	snprintf(request, sizeof request,
		 "{\"op\":\"query\",\"kind\":\"%s\",\"request\":{\"%s\":true},\"timeout_ns\":%" PRIu64 "}", kind, flag,
		 QUERY_NS);
	if (weft_members_query(control, request, after(2 * QUERY_NS), &text) == 0)
		reply = json_loads(text, 0, NULL);
	answer = json_incref(json_object_get(reply, "answer"));
	json_decref(reply);
	free(text);
	return answer;
}

static void count_last_copies(struct health *health)
{
	json_t *counts = json_object(), *blobs = json_object_get(health->copies, "blobs"), *value;
	const char *key;

	json_object_foreach(json_object_get(health->copies, "wanted"), key, value)
		if (!json_object_get(blobs, key))
			json_object_set(blobs, key, json_object_get(json_object_get(health->copies, "cached"), key));
	json_object_foreach(blobs, key, value)
		if (json_is_string(value))
			row_add(counts, json_string_value(value), 1);
	json_object_foreach(counts, key, value)
		add_need(health->needs, key, "cache",
			 json_sprintf("has the last copy of %.0f pinned or named blob%s", json_number_value(value),
				      json_number_value(value) > 1 ? "s" : ""));
	json_decref(counts);
}

static void check_services(struct weft_control *control, enum health_detail detail, struct health *health)
{
	/* If the access rules deny the list, the leader's problems stand in for it. */
	bool has_listed = weft_recording_list(control, after(QUERY_NS), on_recording,
					      &(struct recording_check){control, health}) == 0;
	json_t *host, *fault;
	const char *name;
	size_t i;

	health->hosts = ask_hosts(control, "host", "health");
	json_object_foreach(health->hosts, name, host) {
		json_array_foreach(json_object_get(host, "faults"), i, fault)
			if (!has_listed || strcmp(row_text(fault, "kind"), "recording") != 0)
				json_array_append(health->faults, fault);
		if (!json_object_get(host, "format") && detail == HEALTH_PINNED_COPIES)
			detail = HEALTH_NO_COPIES; /* an older host lets that query time out */
	}
	if (health->hosts && detail != HEALTH_NO_COPIES)
		health->copies = ask_hosts(control, "copies", detail == HEALTH_ALL_COPIES ? "all" : "pinned");
	count_last_copies(health);
}

/* Only for a cluster from `weft init`. In any other, a host may run without the overlay, and so never answers. */
static void check_answers(const struct weft_raft_status *status, struct health *health)
{
	const struct weft_raft_member *member;

	for (unsigned int i = 0; health->key_holders && (member = health_member_at(status, i)); i++)
		if (member->health == WEFT_RAFT_WELL && !json_object_get(health->hosts, member->name))
			json_array_append_new(health->faults,
					      json_pack("{ss ss ss sb}", "kind", "member", "subject", member->name,
							"text", "has not said in time whether its services work",
							"critical", false));
}

/* ---- the verdict ---- */

void health_collect(struct weft_control *control, const struct weft_raft_status *status, enum health_detail detail,
		    struct health *out)
{
	*out = (struct health){.state = HEALTH_UNAVAILABLE,
			       .faults = json_array(),
			       .needs = json_array(),
			       .failing_recorders = json_array()};
	find_key_holders(control, status, out);
	check_raft(status, out);
	if (out->state == HEALTH_UNAVAILABLE)
		return;
	check_services(control, detail, out);
	check_answers(status, out);
	if (json_array_size(out->faults))
		out->state = HEALTH_DEGRADED;
}

void health_fini(struct health *health)
{
	json_decref(health->faults);
	json_decref(health->needs);
	json_decref(health->hosts);
	json_decref(health->copies);
	json_decref(health->failing_recorders);
	json_decref(health->without_key);
}

const char *health_state_name(enum health_state state)
{
	return (const char *const[]){"healthy", "degraded", "unavailable"}[state];
}

bool health_has_copies_of(const struct health *health, const char *host)
{
	return json_object_get(json_object_get(health->copies, "hosts"), host);
}

json_t *health_needs(const struct health *health, const char *host)
{
	json_t *needs = json_array(), *value;
	size_t i, lost = 0;
	const char *key;

	json_array_foreach(health->needs, i, value)
		if (strcasecmp(row_text(value, "host"), host) == 0)
			json_array_append(needs, value);
	json_object_foreach(json_object_get(health->copies, "wanted"), key, value)
		lost += !json_object_get(json_object_get(health->copies, "blobs"), key);
	if (lost && !health_has_copies_of(health, host))
		add_need(needs, host, "cache",
			 json_sprintf("does not answer, and may have the last copy of %zu pinned or named blob%s", lost,
				      lost > 1 ? "s" : ""));
	return needs;
}
