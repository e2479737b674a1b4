/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The leader keeps the keys of access_keys.h up to date. A cluster without rules or removed hosts has none. Only an operator
 * deletes the rules, and any voter stores its own if there are none. The leader also keeps the roster (roster.h).
 */
#include "access/access_keys.h"
#include "enrollment/records.h"
#include "host.h"
#include "runtime/roster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/hash.h>
#include <weft/problem.h>
#include <weft/random.h>
#include <weft_internal/boot_id.h>

#define HOSTS_PER_COMMIT 64
#define FAILURE_NS UINT64_C(10000000000)

/* NOLINTNEXTLINE(misc-redundant-expression): the two limits are independent */
_Static_assert(ACCESS_VALUE_MAX_BYTES <= ADAPTIVE_SCRATCH_BYTES, "a key fits");

void adaptive_alias(struct adaptive *host, const char *name, char out[ADAPTIVE_ALIAS_BYTES])
{
	uint64_t *key = host->alias_key;

	if (!key[1] && (weft_random_system(&key[0]) ?: weft_random_system(&key[1])) < 0)
		name = "";
	snprintf(out, ADAPTIVE_ALIAS_BYTES, "#%08x", (unsigned int)weft_siphash(key, name, strlen(name)));
}

/* Such a host does not speak for the cluster. */
static bool is_limited(const struct service_config *config)
{
	const struct weft_access_request all = {.name = "*", .is_write = true, .is_filter = true};

	return access_authorize(&all, config->access) < 0;
}

/* Rules that limit the leader would stop it from changing or deleting them. */
bool adaptive_has_unstored_rules(const struct weft_member *member, const struct service_config *config)
{
	const struct weft_access_request all = {.resource = WEFT_RESOURCE_CONFIG, .name = "*", .is_write = true};
	const struct access *access = config->access;
	const char *leader;

	if (access->sets.stored || !rules_have_certificates(access->sets.file) || !weft_member_is_voter(member))
		return false;
	leader = weft_member_leader_name(member);
	return leader && rules_allow_certificate(access->sets.file, leader, &all) && !is_limited(config);
}

void adaptive_publish(struct adaptive *host, const char *path, const char *text)
{
	struct weft_value value = weft_value_string(text ?: "");
	struct weft_config_entry entry;
	struct weft_control *control;
	int rc = adaptive_config_get(host, ACCESS_NAMESPACE, path, host->scratch, ACCESS_VALUE_MAX_BYTES, &entry);

	if (rc == -WEFT_ECLOSED || (text ? rc == 0 && weft_value_equal(&entry.value, &value) : rc == -WEFT_ENOENT))
		return;
	if (is_limited(host->config))
		return;
	control = adaptive_control(host);
	if (control && (text ? weft_config_set(control, ACCESS_NAMESPACE, path, value, adaptive_deadline(), NULL)
			     : weft_config_delete(control, ACCESS_NAMESPACE, path, adaptive_deadline(), NULL)) == 0)
		return;
	weft_problem_raise(WEFT_PROBLEM_WARNING, "store", path, FAILURE_NS, "cannot be written: %s", weft_last_error());
}

struct access_update {
	json_t *stored, *wanted;
	json_t *stored_mirrors, *wanted_mirrors;
	json_t *stored_versions, *wanted_versions;
	json_t *stored_roles, *wanted_roles;
	char *rules;
	const struct service_config *config;
};

static void note_host(const char *name, bool is_removed, void *names)
{
	if (is_removed)
		json_object_set_new(names, name, json_true());
	else
		json_object_del(names, name);
}

/* On the runner, which is the only writer of the rules. */
static int collect(struct weft_member *member, void *user)
{
	struct access_update *keys = user;
	const struct access *access = keys->config->access;

	keys->stored = access_keys_removed(member);
	keys->wanted = json_copy(keys->stored);
	if (!keys->wanted || (!weft_member_leader_term(member) && !adaptive_has_unstored_rules(member, keys->config)))
		return -WEFT_EAGAIN;
	if (weft_member_leader_term(member)) {
		weft_member_hosts(member, note_host, keys->wanted);
		keys->stored_mirrors = roster_mirrors(member);
		keys->wanted_mirrors = roster_wanted_mirrors(member, keys->stored_mirrors);
		keys->stored_versions = roster_records(member, RECORDS_VERSIONS);
		keys->wanted_versions = roster_enrolled(member, keys->stored_versions);
		keys->stored_roles = roster_records(member, RECORDS_ROLES);
		keys->wanted_roles = roster_wanted_roles(member, keys->stored_roles);
	}
	if (access->sets.is_applied || !rules_have_certificates(access->sets.file))
		return 0;
	return rules_format_certificates(access->sets.file, &keys->rules);
}

static void publish_hosts(struct adaptive *host, json_t *names, const json_t *except, const char *text)
{
	char path[sizeof ACCESS_REMOVED_FOLDER + WEFT_NAME_MAX];

	for (void *at = json_object_iter(names); at; at = json_object_iter_next(names, at)) {
		snprintf(path, sizeof path, ACCESS_REMOVED_FOLDER "%s", json_object_iter_key(at));
		if (!json_object_get(except, json_object_iter_key(at)))
			adaptive_publish(host, path, text);
	}
}

/* Every commit goes to every mirror, so hosts that start together are listed in few. */
struct folder_changes {
	const char *ns, *folder;
	struct weft_config_op ops[HOSTS_PER_COMMIT];
	char paths[HOSTS_PER_COMMIT][RECORDS_PATH_BYTES];
	unsigned int count;
	bool has_failed;
};

static void commit_changes(struct adaptive *host, struct folder_changes *changes)
{
	const struct weft_config_txn txn = {.ns = changes->ns, .ops = changes->ops, .op_count = changes->count};
	struct weft_control *control;

	changes->count = 0;
	if (!txn.op_count || is_limited(host->config))
		return;
	control = adaptive_control(host);
	changes->has_failed |= !control || weft_config_commit(control, &txn, adaptive_deadline(), NULL) < 0;
}

/* A NULL text deletes the key. */
static void change_key(struct adaptive *host, struct folder_changes *changes, const char *name, const char *text)
{
	char *path = changes->paths[changes->count];

	snprintf(path, sizeof *changes->paths, "%s%s", changes->folder, name);
	changes->ops[changes->count++] = text ? (struct weft_config_op){.path = path, .value = weft_value_string(text)}
					      : (struct weft_config_op){.action = WEFT_CONFIG_DELETE, .path = path};
	if (changes->count == HOSTS_PER_COMMIT)
		commit_changes(host, changes);
}

/* Makes the folder hold the strings of wanted. Returns false if a commit has failed. */
static bool publish_folder(struct adaptive *host, const char *ns, const char *folder, json_t *stored, json_t *wanted)
{
	struct folder_changes changes = {.ns = ns, .folder = folder};
	const char *name;
	json_t *text;

	json_object_foreach(wanted, name, text)
		if (json_is_string(text) && !json_equal(text, json_object_get(stored, name)))
			change_key(host, &changes, name, json_string_value(text));
	json_object_foreach(stored, name, text)
		if (!json_is_string(json_object_get(wanted, name)))
			change_key(host, &changes, name, NULL);
	commit_changes(host, &changes);
	return !changes.has_failed;
}

static void note_version(const struct weft_overlay_member *member, void *versions)
{
	char name[RECORDS_PATH_BYTES];

	if (member->state == WEFT_OVERLAY_ALIVE && json_object_get(versions, records_path("", member->name, name)))
		json_object_set_new(versions, name, json_string(WEFT__MEMBER_VERSION(member)));
}

static int collect_versions(struct weft_mesh *mesh, void *versions)
{
	weft_mesh_members(mesh, note_version, versions);
	return 0;
}

static void publish_roster(struct adaptive *host, struct access_update *keys)
{
	if (keys->wanted_mirrors &&
	    !publish_folder(host, ROSTER_NAMESPACE, ROSTER_MIRRORS_FOLDER, keys->stored_mirrors, keys->wanted_mirrors))
		weft_problem_raise(WEFT_PROBLEM_WARNING, "store", ROSTER_MIRRORS_FOLDER, FAILURE_NS,
				   "cannot be written: %s", weft_last_error());
	if (keys->wanted_roles &&
	    !publish_folder(host, RECORDS_NAMESPACE, RECORDS_ROLES, keys->stored_roles, keys->wanted_roles))
		weft_problem_raise(WEFT_PROBLEM_WARNING, "store", RECORDS_ROLES, FAILURE_NS, "cannot be written: %s",
				   weft_last_error());
	/* Versions only inform, so a failure just waits for the next round. */
	if (json_object_size(keys->wanted_versions) &&
	    adaptive_call_mesh(host, collect_versions, keys->wanted_versions) == 0)
		(void)publish_folder(host, RECORDS_NAMESPACE, RECORDS_VERSIONS, keys->stored_versions,
				     keys->wanted_versions);
}

void adaptive_publish_access(struct adaptive *host)
{
	struct access_update keys = {.config = host->config};

	if (adaptive_call_member(host, collect, &keys) == 0) {
		publish_hosts(host, keys.wanted, keys.stored, "");
		publish_hosts(host, keys.stored, keys.wanted, NULL);
		if (keys.rules)
			adaptive_publish(host, ACCESS_RULES_PATH, keys.rules);
		publish_roster(host, &keys);
	}
	json_decref(keys.stored_roles);
	json_decref(keys.wanted_roles);
	json_decref(keys.stored_versions);
	json_decref(keys.wanted_versions);
	json_decref(keys.stored_mirrors);
	json_decref(keys.wanted_mirrors);
	json_decref(keys.stored);
	json_decref(keys.wanted);
	free(keys.rules);
}
