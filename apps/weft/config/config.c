/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft config`: its commands, and their options. An option means the same wherever it is allowed.
 */
#include "config/config.h"

#include <stdlib.h>
#include <string.h>

static const struct argp_option options[] = {
	{"namespace", 'n', "NAME", 0, "the namespace (default: $WEFT_NAMESPACE, else default)", 0},
	{"read", 'R', "HOW", 0, "linearizable (default), local, or stale, which needs no majority", 0},
	{"at", 'a', "REVISION", 0, "read as of this revision", 0},
	{"from", 'F', "REVISION", 0, "start with the changes of this revision", 0},
	{"revision", 'r', "REVISION", 0,
	 "only if the path was last changed at this revision; 0: only if it does not exist", 0},
	{"raw", 'w', NULL, 0, "write a string or bytes exactly, with no newline", 0},
	{"string", 's', NULL, 0, "store the value as a string, without parsing it", 0},
	{"bytes", 'b', NULL, 0, "store the value as bytes", 0},
	{"file", 'f', "FILE", 0, "read the new value from this file; - is standard input", 0},
	{"ttl", 't', "TIME", 0, "delete the path after this time, unless it is set again", 0},
	{"recursive", 'e', NULL, 0, "include all paths below it", 0},
	{"count", 'c', "N", 0, "exit after N changes", 0},
	{"under", 'u', "FOLDER", 0, "put the file's paths into this folder", 0},
	{"prune", 'p', NULL, 0, "delete the paths that the file does not have", 0},
	{"batch", 'B', NULL, 0, "use several transactions if the changes do not fit one", 0},
	{"schema", 'S', "FILE", 0, "use this schema instead of the namespace's", 0},
	{"remove", 'x', NULL, 0, "remove the namespace's schema", 0},
	{"history", 'H', NULL, 0, "show who changed it, and when", 0},
	{"quota", 'q', "SIZE", 0, "the size limit of the store, as in 512M or 2G", 0},
	{"keep", 'k', "SIZE", 0, "how much history to keep", 0},
	{"dry-run", 'd', NULL, 0, "show the result without changing anything", 0},
	{"force", 'o', NULL, 0, "also change paths that the schema fixes at run time; recorded in the history", 0},
	{"minimize", 'm', "METRIC", 0, "watch a metric for which lower is better", 0},
	{"maximize", 'M', "METRIC", 0, "watch a metric for which higher is better", 0},
	{"steps", 'P', "PERCENTS", 0, "the share of hosts at each stage (default: 5,20,50)", 0},
	{"hold", 'l', "TIME", 0, "the shortest time for which a stage is measured (default: 1m)", 0},
	{"tolerance", 'T', "PERCENT", 0, "how much worse a metric may get (default: 10)", 0},
	{"trials", 'N', "N", 0, "how many values to try at most (default: 8)", 0},
	{"detach", 'D', NULL, 0, "exit once it has started", 0},
	{"user", 'U', "UID", 0, "the leases that this user took", 0},
	CLUSTER_OPTIONS,
};
#define OPTION_COUNT (sizeof options / sizeof *options)

static enum weft_config_read parse_how(const char *text)
{
	if (strcmp(text, "linearizable") == 0)
		return WEFT_CONFIG_LINEARIZABLE;
	if (strcmp(text, "local") == 0)
		return WEFT_CONFIG_LOCAL;
	if (strcmp(text, "stale") == 0)
		return WEFT_CONFIG_STALE;
	usage_error("--read: '%.40s' is not linearizable, local or stale", text);
}

static error_t on_switch(struct config *config, int key, const char *arg)
{
	switch (key) {
	case 'w':
		config->raw = true;
		return 0;
	case 's':
		config->verbatim = WEFT_VALUE_STRING;
		return 0;
	case 'b':
		config->verbatim = WEFT_VALUE_BYTES;
		return 0;
	case 'e':
		config->recursive = true;
		return 0;
	case 'p':
		config->prune = true;
		return 0;
	case 'B':
		config->batch = true;
		return 0;
	case 'x':
		config->remove = true;
		return 0;
	case 'H':
		config->history = true;
		return 0;
	case 'd':
		config->flags |= WEFT_CONFIG_DRY_RUN;
		return 0;
	case 'o':
		config->flags |= WEFT_CONFIG_FORCE;
		return 0;
	default:
		return cluster_option(&config->cluster, key, arg);
	}
}

static error_t on_option(int key, char *arg, struct argp_state *state)
{
	struct config *config = state->input;

	if (config->verb->on_option && config->verb->on_option(key, arg))
		return 0;
	switch (key) {
	case 'n':
		config->ns = arg;
		return 0;
	case 'R':
		config->how = parse_how(arg);
		return 0;
	case 'a':
	case 'F':
		config->revision = parse_number(key == 'a' ? "--at" : "--from", arg, 1, UINT64_MAX);
		return 0;
	case 'r':
		config->revision = parse_unsigned("--revision", arg);
		config->has_revision = true;
		return 0;
	case 'f':
		config->file = arg;
		return 0;
	case 't':
		config->ttl_ns = parse_duration("--ttl", arg);
		return 0;
	case 'c':
		config->count = parse_number("--count", arg, 1, UINT64_MAX);
		return 0;
	case 'u':
		config->folder = arg;
		return 0;
	case 'U':
		config->uid = parse_unsigned("--user", arg);
		config->has_uid = true;
		return 0;
	case 'S':
		config->schema = arg;
		return 0;
	case 'q':
		config->quota_bytes = parse_bytes("--quota", arg, 1, INT64_MAX);
		return 0;
	case 'k':
		config->history_bytes = parse_bytes("--keep", arg, 1, INT64_MAX);
		return 0;
	case ARGP_KEY_ARG:
		if (config->word_count == config->verb->words_max)
			usage_error("'%.40s' is one word too many; quote what has spaces", arg);
		config->words[config->word_count++] = arg;
		return 0;
	default:
		return on_switch(config, key, arg);
	}
}

int config_run(const struct config_verb *verb, int argc, char **argv)
{
	const char *ns = getenv("WEFT_NAMESPACE");
	struct config config = {.verb = verb, .ns = ns && ns[0] ? ns : "default", .how = WEFT_CONFIG_LINEARIZABLE};
	struct argp_option allowed[OPTION_COUNT + 1] = {0};
	struct argp argp = {.options = allowed, .parser = on_option, .args_doc = verb->usage, .doc = verb->doc};
	int status = 0;

	for (size_t i = 0, count = 0; i < OPTION_COUNT; i++)
		if (options[i].key >= OPTION_CLUSTER || strchr(verb->options, options[i].key))
			allowed[count++] = options[i];
	parse_arguments(&argp, argc, argv, &config);
	if (config.word_count < verb->words_min)
		usage_error("it takes %.*s", (int)strcspn(verb->usage, "\n"), verb->usage);
	config.cluster.on_event = verb->on_event;
	if (!verb->check || verb->check(&config))
		status = cluster_connect(&config.cluster);
	if (status == 0)
		status = cluster_status(verb->run(&config));
	config_end_notes(argv[0], status == 0);
	cluster_disconnect(&config.cluster);
	return status;
}

int command_config(int argc, char **argv)
{
	static const struct command verbs[] = {
		{"get", "print the value at a path", config_get},
		{"ls", "list paths with their values", config_ls},
		{"namespaces", "list namespaces with their sizes", config_namespaces},
		{"set", "set a path", config_set},
		{"cas", "set a path if it has a certain value or revision", config_cas},
		{"delete", "delete a path, or a folder", config_delete},
		{"txn", "change several paths atomically, with conditions", config_txn},
		{"rollout", "change a path on more and more hosts, and revert if metrics get worse", config_rollout},
		{"tune", "search a range for the value that is best for a metric", config_tune},
		{"watch", "print changes as they are made", config_watch},
		{"history", "show who has changed what, and when", config_history},
		{"import", "set the paths of a YAML file atomically", config_import},
		{"export", "print paths as a YAML file", config_export},
		{"validate", "check a YAML file against a schema", config_validate},
		{"schema", "print or set a namespace's schema", config_schema},
		{"compact", "discard old history", config_compact},
		{"limits", "show or set the quota and the history size", config_limits},
		{"leases", "list the leases and who took them", config_leases},
		{"revoke", "end a lease, or all of a user's, and delete their paths", config_revoke},
		{"show", "show the settings of weftd, and where each comes from", config_show},
	};

	return run_subcommand(verbs, sizeof verbs / sizeof *verbs, argc, argv);
}
