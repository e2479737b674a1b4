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
		command->records.since_ns = parse_duration("--since", arg);
	else if (key != ARGP_KEY_ARG)
		return cluster_option(&command->records.cluster, key, arg);
	else if (command->fingerprint)
		usage_error("unexpected argument '%s'", arg);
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

static void print_error(const json_t *error)
{
	print_field(text_field(error, "message"), 0);
	fputs(" (", stdout);
	print_field(text_field(error, "code_name"), 0);
	putchar(')');
}

static void print_table(const json_t *groups)
{
	int service_width = field_width(groups, "service", "SERVICE");
	int origin_width = field_width(groups, "origin", "BEGAN IN");
	const json_t *group;
	size_t i;

	printf("%-16s  %6s  %7s  %-19s  %-19s  SEVERITY  %-*s%-*sERROR\n", "FINGERPRINT", "COUNT", "PER MIN", "FIRST",
	       "LAST", service_width, "SERVICE", origin_width, "BEGAN IN");
	json_array_foreach(groups, i, group) {
		const json_t *latest = json_object_get(group, "latest");

		print_field(text_field(group, "fingerprint"), 18);
		printf("%6lld  %7lld  ", integer_field(group, "count"), integer_field(group, "per_minute"));
		print_wall_time(integer_field(group, "first_ns"));
		fputs("  ", stdout);
		print_wall_time(integer_field(group, "last_ns"));
		fputs("  ", stdout);
		print_field(text_field(latest, "severity"), 10);
		print_field(text_field(group, "service"), service_width);
		print_field(json_object_get(latest, "cause") ? text_field(group, "origin") : "-", origin_width);
		print_error(latest);
		putchar('\n');
	}
}

static void print_details(const json_t *group)
{
	const char *heading = "latest:    ", *host;
	json_t *count;

	fputs("\nhosts:    ", stdout);
	json_object_foreach(json_object_get(group, "hosts"), host, count)
		printf(" %s (%lld)", host, json_integer_value(count));
	fputs("\ntrace:     ", stdout);
	print_field(*text_field(group, "trace_id") ? text_field(group, "trace_id") : "-", 0);
	for (json_t *error = json_object_get(group, "latest"); error; error = json_object_get(error, "cause")) {
		printf("\n%s", heading);
		heading = "caused by: ";
		print_field(text_field(error, "service"), 0);
		fputs(": ", stdout);
		print_error(error);
		fputs(" severity=", stdout);
		print_field(text_field(error, "severity"), 0);
		fputs(" retry=", stdout);
		print_field(text_field(error, "retry"), 0);
		print_pairs(json_object_get(error, "context"));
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
		{"since", 's', "TIME", 0, "how far to look back, as in 10m (default: 1h)", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "[FINGERPRINT]",
		.doc = "Groups the errors that programs have reported. With FINGERPRINT, shows one group with its causes.",
	};
	struct errors_command command = {.records.since_ns = 60 * MINUTE_NS};
	int status;

	parse_arguments(&argp, argc, argv, &command);
	status = records_read(&command.records, WEFT_EVENT_ERROR, NULL) ?: show(&command);
	records_free(&command.records);
	return status;
}
