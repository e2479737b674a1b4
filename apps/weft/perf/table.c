/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Results as the rows of a text table or of CSV.
 */
#include "common/progress.h"
#include "perf/protocol.h"
#include "perf/sweep.h"

#include <string.h>

const struct perf_column perf_columns[] = {
	{"size_bytes", "size"},
	{"offered_per_second", "offered"},
	{"per_second", "messages"},
	{"bytes_per_second", "throughput"},
	{"floor_bytes_per_second", "baseline"},
	{"round_trip_ns.p50", "p50"},
	{"round_trip_ns.p99", "p99"},
	{"round_trip_ns.p99_9", "p99.9"},
	{"floor_round_trip_ns.p50", "baseline p50"},
	{"client_cpu_per_message_ns", "client CPU"},
	{"server_cpu_per_message_ns", "server CPU"},
	{"retransmits", "retransmits"},
	{NULL, NULL},
};

static void print_title(const json_t *first, const struct perf_opts *opts)
{
	printf("weft perf %s", text_field(first, "test"));
	if (!opts->by_name)
		printf(" over %s", text_field(first, "driver"));
	for (unsigned int i = 0; i < opts->to_count; i++)
		printf("%s%s", i ? ", " : " to ", opts->to[i]);
	if (opts->network && !opts->by_name && json_object_get(first, "security"))
		printf(", security %s", text_field(first, "security"));
	if (json_object_get(first, "cipher"))
		printf(", cipher %s", text_field(first, "cipher"));
	if (opts->window)
		printf(", window %u", opts->window);
	if (opts->traffic)
		printf(", %s, processes %u, workers %u, streams %u", perf_pattern_names[opts->pattern], opts->processes,
		       (unsigned int)integer_field(first, "workers"), (unsigned int)integer_field(first, "streams"));
	printf("\n%sCPU time is per message.\n",
	       json_object_get(first, "round_trip_ns.p50") ? "Percentiles are of the round trip. " : "");
}

/* The first result chooses the columns. Without a row, prints their headings. */
static void print_line(const json_t *first, const json_t *row)
{
	int widths[sizeof perf_columns / sizeof *perf_columns];
	json_t *cells = json_array();
	char text[PERF_TEXT];

	for (const struct perf_column *column = perf_columns; column->name; column++) {
		const json_t *value = json_object_get(row, column->name);
		int width = (int)strlen(column->heading);

		if (!json_object_get(first, column->name))
			continue;
		perf_format(perf_unit_of(column->name), json_number_value(value), text);
		widths[json_array_size(cells)] = width > 9 ? width : 9;
		json_array_append_new(cells, json_string(!row ? column->heading : value ? text : ""));
	}
	print_cells(stdout, widths, cells, false);
	json_decref(cells);
}

void perf_table_row(const json_t *results, const struct perf_opts *opts)
{
	json_t *first = perf_flatten(json_array_get(results, 0));
	json_t *last = perf_flatten(json_array_get(results, json_array_size(results) - 1));

	if (json_array_size(results) == 1) {
		print_title(first, opts);
		print_line(first, NULL);
	}
	print_line(first, last);
	fflush(stdout);
	json_decref(first);
	json_decref(last);
}

void perf_interval_print(const json_t *flow, bool is_first)
{
	static const int widths[] = {13, 11, 9, 11, 10, 12, -1};

	progress_clear();
	if (is_first)
		print_columns(widths, "interval\tbitrate\tmessages\tretransmits\tsender CPU\treceiver CPU\tflow");
	print_columns(widths, "%.1f-%.1f s\t%s\t%s\t%s\t%s\t%s\t%s -> %s", real_field(flow, "start_ns") / 1e9,
		      real_field(flow, "end_ns") / 1e9, PERF_FIELD(flow, "bits_per_second"),
		      PERF_FIELD(flow, "per_second"), PERF_FIELD(flow, "retransmits"),
		      PERF_FIELD(flow, "sender_cpu_percent"), PERF_FIELD(flow, "receiver_cpu_percent"),
		      PERF_FIELD(flow, "from"), PERF_FIELD(flow, "to"));
	fflush(stdout);
}

json_t *perf_flows_table(const json_t *flows)
{
	json_t *table = table_new("flow\t>bitrate\t>retransmits\t>loss\t>sender CPU\t>receiver CPU\tlimited by"), *flow;
	size_t i;

	json_array_foreach(flows, i, flow)
		table_row(table, "%s -> %s\t%s\t%s\t%s\t%s\t%s\t%s", PERF_FIELD(flow, "from"), PERF_FIELD(flow, "to"),
			  PERF_FIELD(flow, "bits_per_second"), PERF_FIELD(flow, "retransmits"),
			  PERF_FIELD(flow, "lost_percent"), PERF_FIELD(flow, "sender_cpu_percent"),
			  PERF_FIELD(flow, "receiver_cpu_percent"), PERF_FIELD(flow, "limited_by"));
	return table;
}

json_t *perf_paths_table(const json_t *flows)
{
	json_t *table = table_new("flow\tnetwork\tcipher\tNIC\t>speed\t>share\t>MTU\t>datagram\tcores"), *flow;
	size_t i;

	json_array_foreach(flows, i, flow) {
		const json_t *nic = json_object_get(flow, "nic");

		table_row(table, "%s -> %s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s -> %s", PERF_FIELD(flow, "from"),
			  PERF_FIELD(flow, "to"), PERF_FIELD(flow, "network"), PERF_FIELD(flow, "cipher"),
			  PERF_FIELD(nic, "name"), PERF_FIELD(nic, "bits_per_second"), PERF_FIELD(flow, "nic_percent"),
			  PERF_FIELD(nic, "mtu_bytes"), PERF_FIELD(flow, "datagram_bytes"),
			  PERF_FIELD(flow, "sender_cores"), PERF_FIELD(flow, "receiver_cores"));
	}
	return table;
}

/* Strings are names of tests, drivers and modes, which need no quotes. */
static void print_cell(const json_t *value)
{
	if (json_is_string(value))
		fputs(json_string_value(value), stdout);
	else if (json_is_number(value))
		printf("%.*g", json_is_real(value) ? 12 : 19, json_number_value(value));
	else if (json_is_boolean(value))
		fputs(json_is_true(value) ? "true" : "false", stdout);
}

void perf_csv_print(const json_t *results)
{
	json_t *columns = json_object(), *result, *value;
	const char *name;
	size_t i;

	json_array_foreach(results, i, result)
		json_object_update_missing_new(columns, perf_flatten(result));
	i = 0;
	json_object_foreach(columns, name, value)
		printf("%s%s", i++ ? "," : "", name);
	putchar('\n');
	json_array_foreach(results, i, result) {
		json_t *row = perf_flatten(result);
		const char *separator = "";

		json_object_foreach(columns, name, value) {
			fputs(separator, stdout);
			print_cell(json_object_get(row, name));
			separator = ",";
		}
		putchar('\n');
		json_decref(row);
	}
	json_decref(columns);
}
