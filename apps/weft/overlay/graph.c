/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft overlay graph`: the links that all members report, as text, DOT or JSON.
 */
#include "common/progress.h"
#include "overlay/commands.h"

#include <string.h>

struct graph {
	struct cluster cluster;
	bool dot;
	json_t *members, *missing; /* names, sorted; the first includes the second */
	json_t *reports;           /* borrowed */
};

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct graph *graph = state->input;

	if (key != 'd')
		return cluster_option(&graph->cluster, key, arg);
	graph->dot = true;
	return 0;
}

static const char *name_at(const struct graph *graph, size_t index)
{
	return json_string_value(json_array_get(graph->members, index));
}

static json_t *neighbours_of(const struct graph *graph, size_t index)
{
	return json_object_get(json_object_get(graph->reports, name_at(graph, index)), "neighbours");
}

/* The round trip between two members, if either has the other as a neighbour; else NULL. */
static json_t *find_link(const struct graph *graph, size_t a, size_t b)
{
	return json_object_get(neighbours_of(graph, a), name_at(graph, b))
		       ?: json_object_get(neighbours_of(graph, b), name_at(graph, a));
}

static json_t *list_links(const struct graph *graph)
{
	json_t *links = json_array(), *rtt;

	for (size_t a = 0; a < json_array_size(graph->members); a++)
		for (size_t b = a + 1; b < json_array_size(graph->members); b++)
			if ((rtt = find_link(graph, a, b)))
				json_array_append_new(links,
						      json_pack("{ss ss sI}", "from", name_at(graph, a), "to",
								name_at(graph, b), "rtt_ns", json_integer_value(rtt)));
	return links;
}

static void print_text(const struct graph *graph, const json_t *links)
{
	size_t count = json_array_size(graph->members);

	for (size_t a = 0; a < count; a++) {
		printf("%s:", name_at(graph, a));
		for (size_t b = 0; b < count; b++)
			if (b != a && find_link(graph, a, b))
				printf(" %s", name_at(graph, b));
		puts(neighbours_of(graph, a) ? "" : " (no report)");
	}
	printf("%zu members, %zu links\n", count, json_array_size(links));
}

static void print_quoted(const char *text)
{
	putchar('"');
	for (; *text; text++)
		printf("%s%c", *text == '"' || *text == '\\' ? "\\" : "", *text);
	putchar('"');
}

static void print_dot(const struct graph *graph, const json_t *links)
{
	json_t *link;
	size_t i;

	puts("graph overlay {");
	for (i = 0; i < json_array_size(graph->members); i++) {
		putchar('\t');
		print_quoted(name_at(graph, i));
		puts(neighbours_of(graph, i) ? ";" : " [style=dashed];");
	}
	json_array_foreach(links, i, link) {
		putchar('\t');
		print_quoted(text_field(link, "from"));
		fputs(" -- ", stdout);
		print_quoted(text_field(link, "to"));
		printf(" [tooltip=\"%.3f ms\"];\n", (double)integer_field(link, "rtt_ns") / 1e6);
	}
	puts("}");
}

/* A report without links, to another command's survey, counts as missing. Returns whether none is. */
static bool take_survey(struct graph *graph, json_t *survey)
{
	json_t *missing = json_object_get(survey, "missing"), *names = json_copy(missing), *report;
	const char *name;

	graph->reports = json_object_get(survey, "reports");
	json_object_foreach(graph->reports, name, report) {
		json_array_append_new(names, json_string(name));
		if (!json_object_get(report, "neighbours"))
			json_array_append_new(missing, json_string(name));
	}
	json_decref(graph->members);
	json_decref(graph->missing);
	graph->members = sorted_by_name(names);
	graph->missing = sorted_by_name(missing);
	json_decref(names);
	return !json_array_size(missing);
}

static int print_graph(const struct graph *graph)
{
	json_t *links = list_links(graph);
	char names[400];

	if (graph->cluster.json)
		print_json_line(
			json_pack("{sO sO sO}", "members", graph->members, "links", links, "missing", graph->missing));
	else if (graph->dot)
		print_dot(graph, links);
	else
		print_text(graph, links);
	json_decref(links);
	if (!json_array_size(graph->missing))
		return 0;
	return weft_set_error(WEFT_ETIMEDOUT,
			      "the graph is incomplete, because these members did not report in time: %s",
			      list_names(graph->missing, names, sizeof names));
}

static int run(struct graph *graph)
{
	uint64_t deadline_ns = cluster_deadline(&graph->cluster);
	json_t *survey = NULL;
	int rc;

	while ((rc = overlay_survey(&graph->cluster, true, &survey)) == 0 && !take_survey(graph, survey) &&
	       weft_clock_now(weft_clock_real()) < deadline_ns)
		progress_say("waiting for %zu of %zu members", json_array_size(graph->missing),
			     json_array_size(graph->members));
	progress_clear();
	if (rc == 0)
		rc = print_graph(graph);
	json_decref(survey);
	json_decref(graph->members);
	json_decref(graph->missing);
	return rc;
}

int overlay_graph(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"dot", 'd', NULL, 0, "print DOT, for Graphviz", 0},
		CLUSTER_OPTIONS,
		{0},
	};
	static const struct argp argp = {
		options, parse,
		.doc = "Asks every live member for its neighbours, and shows the links. It needs no leader.\v"
		       "Exit status: 0 success; 5 some members did not report in time; 2 usage error; 1 other."};
	struct graph graph = {0};
	int status;

	parse_arguments(&argp, argc, argv, &graph);
	if (graph.dot && graph.cluster.json)
		usage_error("choose one of --dot and --json");
	status = cluster_connect(&graph.cluster) ?: cluster_status(run(&graph));
	cluster_disconnect(&graph.cluster);
	return status;
}
