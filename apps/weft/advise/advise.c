/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft advise`: the policies' decisions, in plain words.
 */
#include "trace/records.h"

#include <math.h>
#include <string.h>
#include <weft/config.h>
#include <weft_internal/adaptive/policy.h>

struct advise_command {
	struct records records;
	uint64_t since_ns;
	bool lists_all;
	const char *policy;
};

#define NAME(name, purpose) #name,
static const char *const policies[] = {POLICIES(NAME)};
#define POLICY_COUNT (sizeof policies / sizeof *policies)

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct advise_command *command = state->input;

	if (key == 's') {
		command->since_ns = parse_time("--since", arg);
	} else if (key == 'a') {
		command->lists_all = true;
	} else if (key != ARGP_KEY_ARG || command->policy) {
		return cluster_option(&command->records.cluster, key, arg);
	} else {
		for (size_t i = 0; i < POLICY_COUNT; i++)
			if (strcmp(arg, policies[i]) == 0)
				command->policy = arg;
		if (!command->policy)
			usage_error("no policy is named '%s'; `weft advise` lists them", arg);
	}
	return 0;
}

/* The store accepts any key and value, so this is where an operator learns of a typo. */
static int on_key(const struct weft_config_entry *entry, void *modes)
{
	const char *name = entry->path + strlen(POLICY_PREFIX);
	enum policy_mode mode;
	bool is_policy = json_object_get(modes, name) != NULL;
	bool is_mode = entry->value.type == WEFT_VALUE_STRING && weft__policy_mode_parse(entry->value.string, &mode);

	if (is_policy && is_mode)
		json_object_set_new(modes, name, json_string(weft__policy_mode_name(mode)));
	else if (is_policy || is_mode)
		fprintf(stderr, "weft advise: the key %s is ignored: %s\n", entry->path,
			is_policy ? "set it to off, advise or act" : "no policy has that name");
	return 0;
}

/* Returns the exit status. Stale reads, because advice is most wanted when there is no leader. */
static int read_modes(struct cluster cluster, json_t *modes)
{
	struct weft_config_range range = {POLICY_NAMESPACE, POLICY_PREFIX, .how = WEFT_CONFIG_STALE};
	int status = cluster_connect(&cluster);

	for (size_t i = 0; i < POLICY_COUNT; i++)
		json_object_set_new(modes, policies[i], json_string(weft__policy_mode_name(POLICY_ADVISE)));
	if (status == 0 &&
	    weft_config_list(cluster.control, &range, cluster_deadline(&cluster), on_key, modes, NULL) < 0) {
		fprintf(stderr, "weft advise: cannot read the modes: %s\n", weft_last_error());
		json_object_clear(modes);
	}
	cluster_disconnect(&cluster);
	return status;
}

/* Gives them oldest first. An action that is still in force is listed whatever its age. */
static json_t *select_decisions(const struct advise_command *command)
{
	json_t *latest = json_object(), *decisions = json_array(), *item;
	const char *name;
	char key[512];
	size_t i, unresolved = 0;

	json_array_foreach(command->records.items, i, item) {
		if (command->policy && strcmp(text_field(item, "policy"), command->policy) != 0)
			continue;
		snprintf(key, sizeof key, "%zu %s %s %s", command->lists_all ? i : 0, text_field(item, "policy"),
			 text_field(item, "action"), text_field(item, "subject"));
		json_object_del(item, "trace_id");
		json_object_del(latest, key); /* so that it moves to the end */
		json_object_set(latest, key, item);
	}
	json_object_foreach(latest, name, item) {
		uint64_t time_ns = (uint64_t)integer_field(item, "time_ns");
		const char *outcome = command->lists_all ? "" : text_field(item, "outcome");

		if (time_ns >= command->since_ns || strcmp(outcome, "applied") == 0)
			json_array_append(decisions, item);
		else
			unresolved += *outcome && strcmp(outcome, "resolved") != 0 && strcmp(outcome, "reverted") != 0;
	}
	if (unresolved) /* a finding is reported once, however long it lasts */
		fprintf(stderr,
			"weft advise: older findings that are not resolved: %zu; give an earlier --since to list them\n",
			unresolved);
	json_decref(latest);
	return decisions;
}

static void print_quantity(double value, const char *unit)
{
	if (strcmp(unit, "ratio") == 0) {
		printf("%.1f %%", 100 * value);
	} else if (strcmp(unit, "s") == 0 && fabs(value) < 1) {
		printf("%.3g ms", 1000 * value);
	} else if (strcmp(unit, "bytes") == 0 && fabs(value) >= 1 << 20) {
		printf("%.1f MiB", value / (1 << 20));
	} else {
		printf(fabs(value) >= 1000 && fabs(value) < 1e15 ? "%.0f%s" : "%.4g%s", value, *unit ? " " : "");
		print_field("", unit);
	}
}

static void print_decision(const json_t *decision)
{
	const json_t *evidence;
	size_t i;

	printf("\n%s", TIME_TEXT(integer_field(decision, "time_ns"), 0));
	print_field("  ", text_field(decision, "policy"));
	print_field("  ", text_field(decision, "outcome"));
	print_field("\n  ", text_field(decision, "summary"));
	if (*text_field(decision, "reason"))
		print_field(".\n  Reason: ", text_field(decision, "reason"));
	puts(".");
	json_array_foreach(json_object_get(decision, "evidence"), i, evidence) {
		const json_t *value = json_object_get(evidence, "value"),
			     *baseline = json_object_get(evidence, "baseline");

		if (!value)
			continue;
		print_field("  Evidence: ", text_field(evidence, "metric"));
		fputs(" is ", stdout);
		print_quantity(json_number_value(value), text_field(evidence, "unit"));
		if (baseline) {
			fputs(", compared with ", stdout);
			print_quantity(json_number_value(baseline), text_field(evidence, "unit"));
		}
		puts(".");
	}
}

static void show(const struct advise_command *command, json_t *modes)
{
	json_t *decisions = select_decisions(command), *item;
	const char *name, *separator = "Modes: ";
	size_t i;

	if (command->records.cluster.json) {
		print_json_line(json_pack("{sO so sO sb}", "modes", modes, "decisions", decisions, "missing",
					  command->records.missing, "incomplete", command->records.is_incomplete));
		return;
	}
	json_object_foreach(modes, name, item) {
		printf("%s%s=%s", separator, name, json_string_value(item));
		separator = " ";
	}
	puts(json_array_size(decisions) ? "" : "\n\nThere is no recent advice.");
	json_array_foreach(decisions, i, item)
		print_decision(item);
	json_decref(decisions);
}

int command_advise(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"all", 'a', NULL, 0, "list every decision, not only the latest on each subject", 0},
		{"since", 's', "WHEN", 0, SINCE_HELP " (default: 24h)", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "[POLICY]",
		.doc = "Lists what the cluster's policies advise and have done, with their evidence.",
	};
	struct advise_command command = {.since_ns = parse_time("--since", "24h")};
	json_t *modes = json_object();
	int status;

	parse_arguments(&argp, argc, argv, &command);
	status = read_modes(command.records.cluster, modes) ?: records_read(&command.records, POLICY_EVENT "*", NULL);
	if (status == 0)
		show(&command, modes);
	records_free(&command.records);
	json_decref(modes);
	return status;
}
