/* SPDX-License-Identifier: Apache-2.0 */
#include "status/maintenance.h"

#include "common/hosts.h"

#include <string.h>

#define TIMEOUT_NS UINT64_C(1000000000)
#define ROLLBACK_VERSION "0.2.0"
#define REASON_BYTES 160

void maintenance_collect(const struct cluster *cluster, const struct weft_raft_status *status, struct maintenance *out)
{
	struct cluster hurried = *cluster;
	json_t *answers;

	hurried.timeout_ns = TIMEOUT_NS;
	*out = (struct maintenance){.hosts = status->phase == WEFT_MEMBER_JOINING ? NULL : hosts_list(&hurried)};
	answers = out->hosts ? hosts_ask(cluster, json_pack("{sb}", "rollback", true), true, TIMEOUT_NS) : NULL;
	out->own = json_incref(json_object_get(answers, status->name));
	json_decref(answers);
}

void maintenance_fini(struct maintenance *maintenance)
{
	json_decref(maintenance->hosts);
	json_decref(maintenance->own);
}

const char *maintenance_version(const struct maintenance *maintenance, const char *member)
{
	return json_string_value(json_object_get(json_object_get(maintenance->hosts, member), "version"));
}

/* Why a restart of that member, or with NULL of any one, would interrupt the cluster or risk data. NULL: it would not. */
static const char *restart_risk(const struct weft_raft_status *status, bool is_available, const char *name,
				char text[REASON_BYTES])
{
	unsigned int voters = 0, ready = 0;
	bool is_counted = !name;

	if (!is_available)
		return "the cluster is unavailable";
	if (!weft_raft_status_is_ready(status) && (!name || strcmp(name, status->name) != 0))
		return "this host is not ready";
	for (const struct weft_raft_member *at = status->members; at < status->members + status->member_count; at++) {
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
	json_t *obstacles = json_object_get(maintenance->own, "rollback_obstacles"), *member;
	char text[REASON_BYTES];
	const char *risk;
	size_t i;

	for (size_t list = 0; list < sizeof lists / sizeof *lists; list++) {
		json_array_foreach(json_object_get(json, lists[list]), i, member) {
			const char *name = text_field(member, "name");

			json_object_update_new(member, json_pack("{ss? sb}", "version",
								 maintenance_version(maintenance, name), "can_restart",
								 !restart_risk(status, is_available, name, text)));
		}
	}
	risk = restart_risk(status, is_available, NULL, text);
	json_object_update_new(json, json_pack("{ss? sb ss? so? sO? so}", "version",
					       maintenance_version(maintenance, status->name), "can_restart", !risk,
					       "restart_risk", risk, "can_roll_back",
					       obstacles ? json_boolean(!json_array_size(obstacles)) : NULL,
					       "rollback_obstacles", obstacles, "rules_not_enforced_by",
					       hosts_without_rules(maintenance)));
}

void maintenance_print(const struct maintenance *maintenance, const struct weft_raft_status *status, bool is_available)
{
	json_t *obstacles = json_object_get(maintenance->own, "rollback_obstacles");
	json_t *older = hosts_without_rules(maintenance);
	char text[REASON_BYTES];
	const char *risk = restart_risk(status, is_available, NULL, text);

	printf("restart   %s%s\n", risk ? "not safe: " : "any one host can be restarted now", risk ?: "");
	if (obstacles) {
		printf("rollback  to " ROLLBACK_VERSION " is %s on %s",
		       json_array_size(obstacles) ? "not safe" : "still safe", status->name);
		for (size_t i = 0; i < json_array_size(obstacles); i++)
			printf("%s %s", i ? ";" : ":", json_string_value(json_array_get(obstacles, i)) ?: "?");
		putchar('\n');
	}
	if (json_array_size(older))
		printf("access    the cluster's rules are not enforced by %s: upgrade weftd there\n",
		       HOSTS_TEXT(older));
	json_decref(older);
}
