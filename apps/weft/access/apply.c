/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft access apply` and `remove`: they succeed only when every host has confirmed the change.
 */
#include "access/access_command.h"
#include "common/hosts.h"
#include "overlay/query.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define QUERY_NS UINT64_C(2000000000)
#define PAUSE_NS UINT64_C(100000000)
#define EXITS                                                                                                          \
	"\vExit status: 0 all hosts have confirmed the change; 5 the cluster is unavailable, or the change is stored " \
	"but some hosts have not confirmed it; 2 usage error; 1 refused, or other."

struct access_change {
	struct cluster cluster;
	const char *file;
	char host[WEFT_NAME_MAX + 1];
	bool needs_file, is_forced;
	struct weft_yaml text;
	struct weft_value *rules; /* NULL: they are removed */
	uint64_t revision;
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct access_change *change = state->input;

	if (key == 'f')
		change->is_forced = true;
	else if (key == ARGP_KEY_ARG && change->needs_file && !change->file)
		change->file = arg;
	else if (change->needs_file && (key == ARGP_KEY_ARG || key == ARGP_KEY_NO_ARGS))
		usage_error("name one rules file, or - for standard input");
	else
		return cluster_option(&change->cluster, key, arg);
	return 0;
}

static int check_lock_out(const struct access_change *change)
{
	const struct weft_access_request all = {.resource = WEFT_RESOURCE_CONFIG, .name = "*", .is_write = true};
	const char *host = change->host;
	json_t *answers, *own;
	bool is_limited;

	if (!rules_allow_certificate(change->rules, host, &all))
		return weft_set_error(
			WEFT_EACCES,
			"these rules would lock this host out: grant certificate %s write on config:*, or add --force",
			host);
	if (!geteuid() || rules_allow_user(change->rules, geteuid(), &all))
		return 0;
	answers = hosts_ask(&change->cluster, NULL, NULL, QUERY_NS);
	own = json_object_get(answers, host);
	is_limited = integer_field(own, "uid") != geteuid() &&
		     rules_bind_users(flag_field(own, "has_rules_file"), change->rules);
	json_decref(answers);
	return is_limited ? weft_set_error(
				    WEFT_EACCES,
				    "these rules would lock you out: grant user %u write on config:*, or add --force",
				    geteuid())
			  : 0;
}

static int check_versions(const struct cluster *cluster)
{
	json_t *hosts = hosts_list(cluster), *older = hosts_older(hosts);
	char reason[WEFT_ERROR_BYTES];
	int rc = 0;

	if (!hosts) {
		snprintf(reason, sizeof reason, "%s", weft_last_error());
		rc = weft_set_error(WEFT_EUNREACHABLE,
				    "the members' versions are unknown (%s): try again, or add --force", reason);
	} else if (json_array_size(older)) {
		rc = weft_set_error(
			WEFT_EVERSION,
			"weftd is too old to enforce the cluster's rules on %s: upgrade it first, or add --force",
			HOSTS_TEXT(older));
	}
	json_decref(older);
	json_decref(hosts);
	return rc;
}

/* The certificate rules go into a second key, from which version 0.2.0 enforces what it can. */
static int store(struct access_change *change)
{
	struct weft_config_op ops[] = {{.action = WEFT_CONFIG_DELETE, .path = ACCESS_APPLIED_PATH},
				       {.action = WEFT_CONFIG_DELETE, .path = ACCESS_RULES_PATH}};
	const struct weft_config_txn txn = {.ns = ACCESS_NAMESPACE, .ops = ops, .op_count = 2};
	struct weft_config_result result = {0};
	char *certificates = NULL;
	int rc = rules_have_certificates(change->rules) ? rules_format_certificates(change->rules, &certificates) : 0;

	if (change->rules)
		ops[0] = (struct weft_config_op){WEFT_CONFIG_SET, ops[0].path, weft_value_string(change->text.text), 0};
	if (certificates)
		ops[1] = (struct weft_config_op){WEFT_CONFIG_SET, ops[1].path, weft_value_string(certificates), 0};
	rc = rc ?: weft_config_commit(change->cluster.control, &txn, cluster_deadline(&change->cluster), &result);
	change->revision = result.revision;
	free(certificates);
	return rc;
}

/* Adds to both, and gives the names of the unconfirmed hosts. One that has stopped loads the rules when it starts. */
static json_t *ask_for_confirmation(const struct access_change *change, json_t *confirmed, json_t *expected)
{
	json_int_t hash = change->rules ? (json_int_t)rules_hash(change->text.text) : 0;
	json_t *answers = hosts_ask(&change->cluster, NULL, expected, QUERY_NS), *hosts = hosts_list(&change->cluster);
	json_t *others = json_array(), *host;
	const char *name;

	json_object_foreach(answers, name, host)
		if (integer_field(host, "rules_hash") == hash)
			json_object_set(confirmed, name, host);
	json_object_update(expected, hosts);
	json_object_foreach(expected, name, host) {
		const char *state = text_field(host, "state");

		if (!json_object_get(confirmed, name) && strcmp(state, "left") != 0 &&
		    !hosts_is_removed(&change->cluster, name))
			json_array_append_new(others, json_string(name));
	}
	if ((!hosts || !answers) && !json_array_size(others))
		json_array_append_new(others, json_string(change->host));
	json_decref(answers);
	json_decref(hosts);
	return others;
}

static int await_hosts(const struct access_change *change)
{
	uint64_t deadline_ns = cluster_deadline(&change->cluster);
	json_t *confirmed = json_object(), *expected = json_object(), *others;
	int status = 0;

	while (json_array_size(others = ask_for_confirmation(change, confirmed, expected)) &&
	       weft_clock_now(weft_clock_real()) < deadline_ns) {
		json_decref(others);
		overlay_pause(&change->cluster, PAUSE_NS);
	}
	if (change->cluster.json)
		print_json_line(json_pack("{sI sI sO}", "revision", (json_int_t)change->revision, "confirmed",
					  (json_int_t)json_object_size(confirmed), "unconfirmed", others));
	if (json_array_size(others))
		status = cluster_status(weft_set_error(
			WEFT_ETIMEDOUT,
			"the change is stored, but not confirmed by %s: see `weft members` for hosts that are down or too old",
			HOSTS_TEXT(others)));
	else if (!change->cluster.json)
		printf("%s the rules on %zu host%s, at revision %" PRIu64 "\n", change->rules ? "applied" : "removed",
		       json_object_size(confirmed), json_object_size(confirmed) == 1 ? "" : "s", change->revision);
	json_decref(confirmed);
	json_decref(expected);
	json_decref(others);
	return status;
}

static int run(struct access_change *change)
{
	int status = change->file ? cluster_status(access_read_file(change->file, &change->text, &change->rules)) : 0;

	status = status ?: cluster_connect(&change->cluster);
	if (!status)
		hosts_own_name(&change->cluster, change->host);
	if (!status && change->rules && !change->is_forced)
		status = cluster_status(check_lock_out(change) ?: check_versions(&change->cluster));
	status = status ?: cluster_status(store(change)) ?: await_hosts(change);
	cluster_disconnect(&change->cluster);
	weft_value_free(&change->rules);
	free((char *)change->text.text);
	return status;
}

int command_access_apply(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"force", 'f', NULL, 0, "also if the rules lock you out, or a member is too old to enforce them", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse, "FILE",
		.doc = "Stores the rules in FILE for the whole cluster, and waits until every host enforces them." EXITS};
	struct access_change change = {.needs_file = true};

	parse_arguments(&argp, argc, argv, &change);
	return run(&change);
}

int command_access_remove(int argc, char **argv)
{
	static const struct argp_option options[] = {CLUSTER_OPTIONS, {0}};
	static const struct argp argp = {
		options, parse, .doc = "Deletes the cluster's rules. The hosts' own rules files stay in force." EXITS};
	struct access_change change = {0};

	parse_arguments(&argp, argc, argv, &change);
	return run(&change);
}
