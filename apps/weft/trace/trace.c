/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft trace`: the spans of one trace as a tree, or the latest traces.
 */
#include "trace/records.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft/trace.h>

#define ID_DIGITS 32
#define INDENT_MAX 32
#define LISTED_TRACES 20

struct trace_command {
	struct records records;
	char id[ID_DIGITS + 1];
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct trace_command *command = state->input;
	struct weft_trace_context context;

	if (key != ARGP_KEY_ARG || *command->id)
		return cluster_option(&command->records.cluster, key, arg);
	if (weft_traceparent_parse(arg, &context) == 0)
		arg = strchr(arg, '-') + 1;
	else if (strspn(arg, "0123456789abcdef") != ID_DIGITS || arg[ID_DIGITS])
		usage_error("a trace id is 32 lower-case hex digits, or a whole traceparent");
	memcpy(command->id, arg, ID_DIGITS);
	return 0;
}

static const char *duration_text(json_int_t ns, char text[32])
{
	if (ns < 1000000)
		snprintf(text, 32, "%.1f us", (double)ns / 1e3);
	else if (ns < 1000000000)
		snprintf(text, 32, "%.2f ms", (double)ns / 1e6);
	else
		snprintf(text, 32, "%.2f s ", (double)ns / 1e9);
	return text;
}

/* Appends top and its descendants, depth first. Each list of children is taken once, so forged ids cannot make a loop. */
static void append_tree(json_t *ordered, json_t *children, json_t *top)
{
	json_t *stack = json_pack("[O]", top);
	size_t count;

	json_object_set_new(top, "depth", json_integer(0));
	while ((count = json_array_size(stack))) {
		json_t *span = json_array_get(stack, count - 1);
		json_t *list = json_object_get(children, text_field(span, "span_id"));

		json_array_append(ordered, span);
		json_array_remove(stack, count - 1);
		for (size_t i = json_array_size(list); i-- > 0;) {
			json_t *child = json_array_get(list, i);

			if (json_object_get(child, "depth"))
				continue;
			json_object_set_new(child, "depth", json_integer(integer_field(span, "depth") + 1));
			json_array_append(stack, child);
		}
		json_array_clear(list);
	}
	json_decref(stack);
}

/* Gives the spans with each parent before its children, whatever their hosts' clocks say. */
static json_t *as_tree(const json_t *spans)
{
	json_t *ordered = json_array(), *children = json_object(), *span;
	size_t i;

	json_array_foreach(spans, i, span) {
		json_object_del(span, "depth");
		json_object_set_new(children, text_field(span, "span_id"), json_array());
	}
	json_array_foreach(spans, i, span)
		json_array_append(json_object_get(children, text_field(span, "parent_id")), span);
	json_array_foreach(spans, i, span)
		if (!json_object_get(children, text_field(span, "parent_id")))
			append_tree(ordered, children, span);
	json_array_foreach(spans, i, span)
		if (!json_object_get(span, "depth"))
			append_tree(ordered, children, span);
	json_decref(children);
	return ordered;
}

static void print_tree(const json_t *spans, json_int_t start_ns)
{
	json_t *table = table_new(">START\t>DURATION\tHOST\tSERVICE\tSPAN"), *span;
	char start[32], duration[32];
	size_t i;

	json_array_foreach(spans, i, span) {
		json_t *pairs = pairs_text(json_object_get(span, "attributes"));

		table_row(table, "%s\t%s\t%s\t%s\t%*s%s %s%s",
			  duration_text(integer_field(span, "time_ns") - start_ns, start),
			  duration_text(integer_field(span, "duration_ns"), duration), text_field(span, "host"),
			  text_field(span, "service"), 2 * (int)MIN(integer_field(span, "depth"), INDENT_MAX), "",
			  text_field(span, "name"), integer_field(span, "status") ? " FAILED " : "",
			  json_string_value(pairs) ?: "");
		json_decref(pairs);
	}
	table_print(table, 0);
}

static int show(const struct records *records, const char *id)
{
	json_int_t start_ns = integer_field(json_array_get(records->items, 0), "time_ns");
	json_t *spans;

	if (!json_array_size(records->items))
		return cluster_status(weft_set_error(
			WEFT_ENOENT,
			"no host has a span of trace %s: it was not sampled, or newer spans have replaced it", id));
	spans = as_tree(records->items);
	if (records->cluster.json) {
		records_print_json(records, "spans", spans);
		return 0;
	}
	printf("trace %s, started %s\n", id, TIME_TEXT(start_ns, 0));
	print_tree(spans, start_ns);
	json_decref(spans);
	return 0;
}

/* Gives the latest traces, each as its first span with the numbers of all spans and of the failed ones. */
static json_t *latest_traces(const json_t *spans)
{
	json_t *by_id = json_object(), *traces = json_array(), *span;
	size_t i;

	json_array_foreach(spans, i, span) {
		json_t *trace = json_object_get(by_id, text_field(span, "trace_id"));

		if (!trace) {
			trace = json_pack("{ss sI sI ss ss si si}", "trace_id", text_field(span, "trace_id"), "time_ns",
					  integer_field(span, "time_ns"), "duration_ns",
					  integer_field(span, "duration_ns"), "service", text_field(span, "service"),
					  "name", text_field(span, "name"), "spans", 0, "failed", 0);
			json_object_set_new(by_id, text_field(span, "trace_id"), trace);
			json_array_append(traces, trace);
			if (json_array_size(traces) > LISTED_TRACES)
				json_array_remove(traces, 0);
		}
		json_integer_set(json_object_get(trace, "spans"), integer_field(trace, "spans") + 1);
		json_integer_set(json_object_get(trace, "failed"),
				 integer_field(trace, "failed") + (integer_field(span, "status") != 0));
	}
	json_decref(by_id);
	return traces;
}

static void list(const struct records *records)
{
	json_t *traces = latest_traces(records->items), *trace, *table;
	char duration[32];
	size_t i;

	if (records->cluster.json) {
		records_print_json(records, "traces", traces);
		return;
	}
	table = table_new("TRACE\tSTARTED\t>DURATION\t>SPANS\t>FAILED\tSERVICE\tSPAN");
	json_array_foreach(traces, i, trace)
		table_row(table, "%s\t%s\t%s\t%lld\t%lld\t%s\t%s", text_field(trace, "trace_id"),
			  TIME_TEXT(integer_field(trace, "time_ns"), 0),
			  duration_text(integer_field(trace, "duration_ns"), duration), integer_field(trace, "spans"),
			  integer_field(trace, "failed"), text_field(trace, "service"), text_field(trace, "name"));
	table_print(table, 0);
	json_decref(traces);
}

int command_trace(int argc, char **argv)
{
	static const struct argp_option options[] = {CLUSTER_OPTIONS, {0}};
	static const struct argp argp = {
		.options = options,
		.parser = parse,
		.args_doc = "[ID]",
		.doc = "Prints the path of one trace across hosts, with its times. Without ID, lists the latest traces.",
	};
	struct trace_command command = {0};
	int status;

	parse_arguments(&argp, argc, argv, &command);
	status = records_read(&command.records, WEFT_EVENT_SPAN, *command.id ? command.id : NULL);
	if (status == 0 && *command.id)
		status = show(&command.records, command.id);
	else if (status == 0)
		list(&command.records);
	records_free(&command.records);
	return status;
}
