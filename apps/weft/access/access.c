/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft access`: the rules that the cluster stores, and `weft access show`.
 */
#include "access/access_command.h"
#include "common/hosts.h"
#include "config/config.h"

#include <stdlib.h>
#include <string.h>

static int command_access_show(int argc, char **argv);

static const struct command commands[] = {
	{"apply", "store a rules file for all hosts", command_access_apply},
	{"show", "print the stored rules", command_access_show},
	{"check", "say whether a user or host may do something, and by which rule", command_access_check},
	{"remove", "delete the stored rules", command_access_remove},
};

int access_read_file(const char *file, struct weft_yaml *text, struct weft_value **rules)
{
	return read_whole_file(file, RULES_MAX_BYTES, text)
		       ?: rules_parse(text->name, text->text, text->len_bytes, rules);
}

int access_fetch(const struct cluster *cluster, struct rule_sets *sets, struct weft_config_entry **entry)
{
	const char *const paths[] = {ACCESS_APPLIED_PATH, ACCESS_RULES_PATH};
	int rc = -WEFT_ENOENT;

	*entry = NULL;
	for (size_t i = 0; rc == -WEFT_ENOENT && i < sizeof paths / sizeof *paths; i++) {
		rc = weft_config_fetch(cluster->control, ACCESS_NAMESPACE, paths[i], WEFT_CONFIG_LINEARIZABLE,
				       cluster_deadline(cluster), entry);
		sets->is_applied = rc == 0 && i == 0;
	}
	if (rc < 0)
		return rc == -WEFT_ENOENT ? 0 : rc;
	if ((*entry)->value.type != WEFT_VALUE_STRING)
		return weft_set_error(WEFT_EINVAL, "the key %s holds no rules: apply them again", (*entry)->path);
	return rules_parse((*entry)->path, (*entry)->value.string, (*entry)->value.len_bytes, &sets->stored);
}

static void print_rules(const struct cluster *cluster, const struct rule_sets *sets,
			const struct weft_config_entry *entry)
{
	json_t *hosts = sets->is_applied ? hosts_list(cluster) : NULL, *older = hosts_older(hosts);

	if (cluster->json) {
		print_json_line(json_pack("{sI sb so sO}", "revision", (json_int_t)entry->revision, "applied",
					  sets->is_applied, "rules", value_json(sets->stored), "not_enforced_by",
					  older));
	} else {
		print_escaped(stdout, entry->value.string, entry->value.len_bytes, ESCAPE_LINES);
		if (entry->value.string[entry->value.len_bytes - 1] != '\n')
			putchar('\n');
	}
	if (!sets->is_applied)
		command_error("no rules are applied; these are the certificate rules from a member's rules file");
	if (json_array_size(older))
		command_error("these rules are not enforced by %s: upgrade weftd there", HOSTS_TEXT(older));
	json_decref(older);
	json_decref(hosts);
}

static int command_access_show(int argc, char **argv)
{
	static const struct argp_option options[] = {CLUSTER_OPTIONS, {0}};
	static const struct argp argp = {
		options, cluster_parser,
		.doc = "Prints the cluster's access rules.\vExit status: 0 success; 3 the cluster has "
		       "no rules; 5 it is unavailable; 2 usage error; 1 other."};
	struct weft_config_entry *entry = NULL;
	struct rule_sets sets = {0};
	struct cluster cluster = {0};
	int status;

	parse_arguments(&argp, argc, argv, &cluster);
	status = cluster_connect(&cluster) ?: cluster_status(access_fetch(&cluster, &sets, &entry));
	if (!status && entry)
		print_rules(&cluster, &sets, entry);
	else if (!status)
		status = cluster_status(
			weft_set_error(WEFT_ENOENT, "the cluster has no access rules: see `weft access apply`"));
	weft_value_free(&sets.stored);
	free(entry);
	cluster_disconnect(&cluster);
	return status;
}

int command_access(int argc, char **argv)
{
	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
