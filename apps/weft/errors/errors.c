/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft errors`: the cluster's reported errors, grouped by fingerprint.
 */
#include "trace/records.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define MINUTE_NS UINT64_C(60000000000)

struct errors_command {
	struct records records;
	const char *fingerprint;
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct errors_command *command = state->input;

	if (key == 's')
		common_options.since_ns = parse_time("--since", arg);
	else if (key != ARGP_KEY_ARG || command->fingerprint)
		return cluster_option(&command->records.cluster, key, arg);
	else if (strspn(arg, "0123456789abcdef") != 16 || arg[16])
		usage_error("a fingerprint is 16 lower-case hex digits");
	else
		command->fingerprint = arg;
	return 0;
}

static void increment(json_t *object, const char *key)
{
	json_object_set_new(object, key, json_integer(integer_field(object, key) + 1));
}

static void add_occurrence(json_t *group, json_t *error, uint64_t now_ns)
{
	json_int_t time_ns = integer_field(error, "time_ns");

	increment(group, "count");
	increment(json_object_get(group, "hosts"), text_field(error, "host"));
	if ((uint64_t)time_ns + MINUTE_NS > now_ns)
		increment(group, "per_minute");
	if (*text_field(error, "trace_id"))
		json_object_set(group, "trace_id", json_object_get(error, "trace_id"));
	json_object_set_new(group, "last_ns", json_integer(time_ns));
	json_object_set(group, "latest", error);
}

/* Gives the groups in the order of their first occurrences, so the start of an incident comes first. */
static json_t *groups_of(const struct errors_command *command)
{
	json_t *by_fingerprint = json_object(), *groups = json_array(), *error;
	size_t i;

	json_array_foreach(command->records.items, i, error) {
		const char *fingerprint = text_field(error, "fingerprint");
		json_t *group = json_object_get(by_fingerprint, fingerprint);

		if (!*fingerprint || (command->fingerprint && strcmp(fingerprint, command->fingerprint) != 0))
			continue;
		if (!group) {
			group = json_pack("{ss ss ss si si sI s{}}", "fingerprint", fingerprint, "service",
					  text_field(error, "service"), "origin", text_field(error, "origin"), "count",
					  0, "per_minute", 0, "first_ns", integer_field(error, "time_ns"), "hosts");
			json_object_set_new(by_fingerprint, fingerprint, group);
			json_array_append(groups, group);
		}
		add_occurrence(group, error, command->records.now_ns);
	}
	json_decref(by_fingerprint);
	return groups;
}

static void print_table(const json_t *groups)
{
	json_t *table = table_new("FINGERPRINT\t>COUNT\t>PER MIN\tFIRST\tLAST\tSEVERITY\tSERVICE\tBEGAN IN\tERROR");
	const json_t *group;
	size_t i;

	json_array_foreach(groups, i, group) {
		const json_t *latest = json_object_get(group, "latest");

		table_row(table, "%s\t%lld\t%lld\t%s\t%s\t%s\t%s\t%s\t%s (%s)", text_field(group, "fingerprint"),
			  integer_field(group, "count"), integer_field(group, "per_minute"),
			  TIME_TEXT(integer_field(group, "first_ns"), 0), TIME_TEXT(integer_field(group, "last_ns"), 0),
			  text_field(latest, "severity"), text_field(group, "service"),
			  json_object_get(latest, "cause") ? text_field(group, "origin") : "",
			  text_field(latest, "message"), text_field(latest, "code_name"));
	}
	table_print(table, 0);
}

static void print_details(const json_t *group)
{
	const char *heading = "\nlatest:    ", *host;
	json_t *count;

	fputs("\nhosts:    ", stdout);
	json_object_foreach(json_object_get(group, "hosts"), host, count)
		printf(" %s (%lld)", host, json_integer_value(count));
	print_field("\ntrace:     ", *text_field(group, "trace_id") ? text_field(group, "trace_id") : "-");
	for (json_t *error = json_object_get(group, "latest"); error; error = json_object_get(error, "cause")) {
		json_t *pairs = pairs_text(json_object_get(error, "context"));

		print_field(heading, text_field(error, "service"));
		print_field(": ", text_field(error, "message"));
		print_field(" (", text_field(error, "code_name"));
		print_field(") severity=", text_field(error, "severity"));
		print_field(" retry=", text_field(error, "retry"));
		print_field("", json_string_value(pairs) ?: "");
		json_decref(pairs);
		heading = "\ncaused by: ";
	}
	putchar('\n');
}

static int show(const struct errors_command *command)
{
	json_t *groups = groups_of(command);
	int status = 0;

	if (command->fingerprint && !json_array_size(groups)) {
		status = cluster_status(weft_set_error(WEFT_ENOENT,
						       "no error has the fingerprint %s; try a longer --since",
						       command->fingerprint));
	} else if (command->records.cluster.json) {
		records_print_json(&command->records, "groups", json_incref(groups));
	} else {
		print_table(groups);
		if (command->fingerprint)
			print_details(json_array_get(groups, 0));
	}
	json_decref(groups);
	return status;
}

int command_errors(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"since", 's', "WHEN", 0, SINCE_HELP " (default: 1h)", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "[FINGERPRINT]",
		.doc = "Groups the errors that programs have reported. With FINGERPRINT, shows one group with its causes.",
	};
	struct errors_command command = {0};
	int status;

	common_options.since_ns = parse_time("--since", "1h");
	parse_arguments(&argp, argc, argv, &command);
	status = records_read(&command.records, WEFT_EVENT_ERROR, NULL) ?: show(&command);
	records_free(&command.records);
	return status;
}
