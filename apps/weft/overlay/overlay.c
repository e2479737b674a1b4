/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft overlay`, its `status`, and the survey that the other two share.
 */
#include "overlay/commands.h"

#include <string.h>

#define SURVEY_POLL_NS UINT64_C(20000000)
#define NAMES_LISTED_MAX 5

int overlay_survey(const struct cluster *cluster, bool with_links, json_t **survey)
{
	json_t *request = json_pack("{ss sb sO*}", "op", "survey", "links", with_links, "since",
				    json_object_get(*survey, "since"));

	if (*survey)
		overlay_pause(cluster, SURVEY_POLL_NS);
	json_decref(*survey);
	return overlay_query(cluster, request, survey);
}

const char *list_names(const json_t *names, char *text, size_t size_bytes)
{
	json_t *sorted = sorted_by_name(names);
	size_t count = json_array_size(sorted);

	*text = '\0';
	for (size_t i = 0; i < count && i <= NAMES_LISTED_MAX; i++) {
		size_t len = strlen(text);

		if (i < NAMES_LISTED_MAX)
			snprintf(text + len, size_bytes - len, "%s%s", i ? ", " : "",
				 json_string_value(json_array_get(sorted, i)));
		else
			snprintf(text + len, size_bytes - len, " and %zu more", count - i);
	}
	json_decref(sorted);
	return text;
}

static void print_neighbours(json_t *neighbours)
{
	json_t *names = json_array(), *table = table_new("NEIGHBOUR\t>ROUND TRIP"), *sorted, *item;
	const char *name;
	size_t i;

	json_object_foreach(neighbours, name, item)
		json_array_append_new(names, json_string(name));
	sorted = sorted_by_name(names);
	json_array_foreach(sorted, i, item) {
		json_int_t rtt_ns = integer_field(neighbours, json_string_value(item));

		table_row(table, rtt_ns ? "%s\t%.3f ms" : "%s\t", json_string_value(item), (double)rtt_ns / 1e6);
	}
	table_print(table, 0);
	json_decref(sorted);
	json_decref(names);
}

static void print_status(json_t *status)
{
	const char *key, *separator = "";
	json_t *table = table_new("COUNTER\t>VALUE"), *value;

	printf("member    %s\ntopology  %s, version %" JSON_INTEGER_FORMAT ", %s\nmembers   ",
	       text_field(status, "member"), text_field(status, "topology"), integer_field(status, "version"),
	       flag_field(status, "settled") ? "settled" : "not settled");
	json_object_foreach(json_object_get(status, "members"), key, value) {
		printf("%s%" JSON_INTEGER_FORMAT " %s", separator, json_integer_value(value), key);
		separator = ", ";
	}
	puts("\n");
	print_neighbours(json_object_get(status, "neighbours"));
	putchar('\n');
	json_object_foreach(json_object_get(status, "counters"), key, value)
		table_row(table, "%s\t%lld", key, json_integer_value(value));
	table_print(table, 0);
}

static const struct argp_option options[] = {
	CLUSTER_OPTIONS,
	{0},
};

static int overlay_status(int argc, char **argv)
{
	static const struct argp argp = {
		options, cluster_parser,
		.doc = "Shows the topology, neighbours and counters of the local weftd. It needs no leader.\v"
		       "Exit status: 0 success; 5 no weftd with an overlay answers; 2 usage error; 1 other."};
	struct cluster cluster = {0};
	json_t *reply = NULL;
	int status;

	parse_arguments(&argp, argc, argv, &cluster);
	status = cluster_connect(&cluster);
	if (!status)
		status = cluster_status(overlay_query(&cluster, json_pack("{ss}", "op", "status"), &reply));
	cluster_disconnect(&cluster);
	if (!status && cluster.json)
		print_json_line(json_incref(reply));
	else if (!status)
		print_status(reply);
	json_decref(reply);
	return status;
}

int command_overlay(int argc, char **argv)
{
	static const struct command commands[] = {
		{"status", "show the topology, neighbours and counters of the local weftd", overlay_status},
		{"switch", "change the topology of the whole cluster", overlay_switch},
		{"graph", "show the links of the whole cluster", overlay_graph},
	};

	return run_subcommand(commands, sizeof commands / sizeof *commands, argc, argv);
}
