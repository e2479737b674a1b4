/* SPDX-License-Identifier: Apache-2.0 */
#include "status/maintenance.h"

#include "common/hosts.h"
#include "enrollment/records.h"
#include "status/slow_traffic.h"

#include <string.h>
#include <weft_internal/boot_id.h>

#define TIMEOUT_NS UINT64_C(1000000000)
#define ROLLBACK_VERSION "0.2.0"
#define REASON_BYTES 160

static void add_obstacles(json_t *obstacles, const char *host, const json_t *answer)
{
	json_t *reason;
	size_t i;

	json_array_foreach(json_object_get(answer, "rollback_obstacles"), i, reason)
		json_array_append_new(obstacles, json_sprintf("%s: %s", host, json_string_value(reason) ?: "?"));
}

/* A member that has stopped, or runs no overlay, is not asked, but its files count too. */
static void check_other_hosts(const struct cluster *cluster, const struct weft_raft_status *status,
			      struct maintenance *out)
{
	const struct weft_raft_mirrors *mirrors = weft_raft_status_mirrors(status);
	json_t *expected = json_object(), *answers = NULL, *host;
	const char *name;

	for (unsigned int i = 0; i < status->member_count; i++)
		json_object_set_new(expected, status->members[i].name, json_true());
	for (unsigned int i = 0; i < mirrors->count; i++)
		json_object_set_new(expected, mirrors->members[i].name, json_true());
	json_object_foreach(out->hosts, name, host)
		if (strcmp(text_field(host, "state"), "left") != 0)
			json_object_set_new(expected, name, json_true());
	if (status->leader[0])
		answers = hosts_ask(cluster, json_pack("{sb}", "rollback", true), expected, TIMEOUT_NS);
	json_object_foreach(answers, name, host)
		add_obstacles(out->obstacles, name, host);
	json_object_foreach(expected, name, host)
		if (!json_object_get(answers, name) && strcmp(name, status->name) != 0 &&
		    strcmp(maintenance_version(out, name) ?: "", WEFT__VERSION_OLD) != 0 &&
		    !hosts_is_removed(cluster, name))
			json_array_append_new(out->unchecked, json_string(name));
	json_decref(answers);
	json_decref(expected);
}

static bool are_all_well(const struct weft_raft_status *status)
{
	for (unsigned int i = 0; i < status->member_count; i++)
		if (status->members[i].health != WEFT_RAFT_WELL)
			return false;
	return status->phase == WEFT_MEMBER_SERVING && status->leader[0];
}

static int add_version(const struct weft_config_entry *entry, void *versions)
{
	if (entry->value.type == WEFT_VALUE_STRING)
		json_object_set_new(versions, entry->path + strlen(RECORDS_VERSIONS), json_string(entry->value.string));
	return 0;
}

void maintenance_collect(const struct cluster *cluster, const struct weft_raft_status *status,
			 const struct health *health, struct maintenance *out)
{
	const struct weft_config_range versions = {RECORDS_NAMESPACE, RECORDS_VERSIONS, 0, WEFT_CONFIG_STALE};
	struct cluster hurried = *cluster;
	struct weft_config_entry entry;
	json_t *answers;

	hurried.timeout_ns = TIMEOUT_NS;
	*out = (struct maintenance){.hosts = status->phase == WEFT_MEMBER_JOINING ? NULL : hosts_list(&hurried)};
	out->health = health;
	out->upgrade = upgrade_describe(cluster, status, health);
	out->is_enrolled = weft_config_get(cluster->control, RECORDS_NAMESPACE, RECORDS_CHANGED, WEFT_CONFIG_STALE,
					   (char[512]){0}, 512, &entry) == 0;
	out->versions = json_object();
	if (out->is_enrolled)
		(void)weft_config_list(cluster->control, &versions, cluster_deadline(&hurried), add_version,
				       out->versions, NULL);
	/* A host that is down would delay the answer. */
	out->slow_traffic = out->hosts && are_all_well(status) ? slow_traffic_collect(cluster) : json_array();
	answers = out->hosts ? hosts_ask(cluster, json_pack("{sb}", "rollback", true), NULL, TIMEOUT_NS) : NULL;
	out->own = json_incref(json_object_get(answers, status->name));
	json_decref(answers);
	if (!out->own)
		return;
	out->obstacles = json_array();
	out->unchecked = json_array();
	add_obstacles(out->obstacles, status->name, out->own);
	if (integer_field(out->own, "rules_hash"))
		json_array_append_new(out->obstacles, json_string("the cluster has applied access rules"));
	if (health->has_recordings)
		json_array_append_new(out->obstacles, json_string("the cluster has named recordings"));
	if (!json_array_size(out->obstacles))
		check_other_hosts(&hurried, status, out);
}

void maintenance_fini(struct maintenance *maintenance)
{
	json_decref(maintenance->hosts);
	json_decref(maintenance->versions);
	json_decref(maintenance->slow_traffic);
	json_decref(maintenance->own);
	json_decref(maintenance->upgrade);
	json_decref(maintenance->obstacles);
	json_decref(maintenance->unchecked);
}

const char *maintenance_version(const struct maintenance *maintenance, const char *member)
{
	json_t *version = json_object_get(json_object_get(maintenance->hosts, member), "version");
	char name[RECORDS_PATH_BYTES];

	return json_string_value(version ?: json_object_get(maintenance->versions, records_path("", member, name)));
}

/* Why a restart of that member, or with NULL of any one, would interrupt the cluster or risk data. NULL: it would not. */
static const char *restart_risk(const struct maintenance *maintenance, const struct weft_raft_status *status,
				bool is_available, const char *name, char text[REASON_BYTES])
{
	const struct weft_raft_member *at;
	unsigned int voters = 0, ready = 0;
	bool is_counted = !name;
	const json_t *need;
	size_t i;

	if (!is_available)
		return "the cluster is unavailable";
	if (!weft_raft_status_is_ready(status) && (!name || strcmp(name, status->name) != 0))
		return "this host is not ready";
	if (json_array_size(maintenance->health->without_key) && maintenance->health->key_holders == 1 &&
	    (!name || strcmp(name, maintenance->health->key_holder) == 0)) {
		snprintf(text, REASON_BYTES, "only %s has the CA's key", maintenance->health->key_holder);
		return text;
	}
	/* A weftd that stops hands its blobs over, but not its host's recorders. */
	json_array_foreach(maintenance->health->needs, i, need)
		if (strcmp(text_field(need, "service"), "cache") != 0 &&
		    (!name || strcmp(name, text_field(need, "host")) == 0)) {
			snprintf(text, REASON_BYTES, "%s %s", text_field(need, "host"), text_field(need, "text"));
			return text;
		}
	for (unsigned int index = 0; (at = health_member_at(status, index)); index++) {
		bool is_named = name && strcmp(at->name, name) == 0;
		bool is_ready_voter = at->role == WEFT_MEMBER_VOTER &&
				      (at->health == WEFT_RAFT_WELL || at->health == WEFT_RAFT_DISK_SLOW);

		/* It may still need replicated data or blobs that only the other host has. */
		if (!is_named && (at->health == WEFT_RAFT_STARTING || at->health == WEFT_RAFT_RESTORING ||
				  at->health == WEFT_RAFT_DRAINING)) {
			snprintf(text, REASON_BYTES, "%s is %s", at->name, weft_raft_health_name(at->health));
			return text;
		}
		voters += at->role == WEFT_MEMBER_VOTER;
		ready += is_ready_voter;
		is_counted |= is_named && is_ready_voter;
	}
	if (ready >= voters / 2 + 1 + is_counted)
		return NULL;
	snprintf(text, REASON_BYTES, "it could leave %u of %u voters up to date, which is no majority",
		 ready - (is_counted && ready), voters);
	return text;
}

static json_t *hosts_without_rules(const struct maintenance *maintenance)
{
	return hosts_older(integer_field(maintenance->own, "rules_hash") ? maintenance->hosts : NULL);
}

void maintenance_add_json(const struct maintenance *maintenance, const struct weft_raft_status *status,
			  bool is_available, json_t *json)
{
	static const char *const lists[] = {"members", "mirrors"};
	json_t *obstacles = maintenance->obstacles, *member;
	bool is_known = json_array_size(obstacles) || (obstacles && !json_array_size(maintenance->unchecked));
	char text[REASON_BYTES];
	const char *risk;
	size_t i;

	for (size_t list = 0; list < sizeof lists / sizeof *lists; list++) {
		json_array_foreach(json_object_get(json, lists[list]), i, member) {
			const char *name = text_field(member, "name");

			json_object_update_new(member,
					       json_pack("{ss? sb}", "version", maintenance_version(maintenance, name),
							 "can_restart",
							 !restart_risk(maintenance, status, is_available, name, text)));
		}
	}
	risk = restart_risk(maintenance, status, is_available, NULL, text);
	json_object_update_new(json,
			       json_pack("{ss? sb ss? so? sO? sO? so}", "version",
					 maintenance_version(maintenance, status->name), "can_restart", !risk,
					 "restart_risk", risk, "can_roll_back",
					 is_known ? json_boolean(!json_array_size(obstacles)) : NULL,
					 "rollback_obstacles", obstacles, "rollback_unchecked", maintenance->unchecked,
					 "rules_not_enforced_by", hosts_without_rules(maintenance)));
	json_object_set(json, "voters_without_ca_key", maintenance->health->without_key);
}

static void print_rollback(const struct maintenance *maintenance)
{
	printf("rollback  to " ROLLBACK_VERSION " ");
	if (json_array_size(maintenance->obstacles) && maintenance->is_enrolled)
		puts("does not apply: a cluster from `weft init` needs a newer version");
	else if (json_array_size(maintenance->obstacles))
		printf("is not safe: %s\n", hosts_join(maintenance->obstacles, "; ", (char[1024]){0}, 1024));
	else if (json_array_size(maintenance->unchecked))
		printf("may not be safe: no answer from %s\n", HOSTS_TEXT(maintenance->unchecked));
	else
		puts("is still safe on every host (not checked: recorders that ran without weftd)");
}

void maintenance_print(const struct maintenance *maintenance, const struct weft_raft_status *status, bool is_available)
{
	json_t *older = hosts_without_rules(maintenance);
	char text[REASON_BYTES];
	const char *risk = restart_risk(maintenance, status, is_available, NULL, text);

	if (json_array_size(maintenance->health->without_key))
		printf("CA key    is missing on %s%s\n", HOSTS_TEXT(maintenance->health->without_key),
		       maintenance->health->key_holders
			       ? ""
			       : ", so no host can join or leave until one that has it returns");
	printf("restart   %s%s\n", risk ? "not safe: " : "any one host can be restarted now", risk ?: "");
	if (maintenance->own && !flag_field(maintenance->upgrade, "finished"))
		print_rollback(maintenance);
	if (json_array_size(older))
		printf("access    the cluster's rules are not enforced by %s: upgrade weftd there\n",
		       HOSTS_TEXT(older));
	json_decref(older);
}
