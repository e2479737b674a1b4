/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf --report`: one HTML page that loads nothing else.
 */
#include "perf/protocol.h"
#include "perf/sweep.h"

#include <math.h>
#include <string.h>

#define TAIL_MAX 1e5 /* where the maximum is drawn on an axis of percentiles */

static const char style[] =
	"body{font:15px/1.45 system-ui,sans-serif;color:#222;background:#fff;max-width:1140px;margin:2em auto;padding:0 1em}"
	"h2{margin-top:1.6em;border-bottom:1px solid #ccc}"
	".plots{display:grid;grid-template-columns:repeat(auto-fill,minmax(min(440px,100%),1fr));gap:1em 2em}"
	"figure{margin:0}figcaption{font-weight:600}.legend{text-align:center;margin:0}.legend span{margin:0 .5em}"
	"svg text{font-size:12px;text-anchor:middle;fill:#444}svg .y{text-anchor:end}polyline{fill:none;stroke-width:1.8}"
	".grid{stroke:#e4e4e4}.axis{stroke:#888;fill:none}.knee{stroke:#222;stroke-dasharray:2 3}"
	".table{overflow-x:auto}table{border-collapse:collapse;font-variant-numeric:tabular-nums}"
	"th,td{padding:.2em .7em;text-align:left;border-bottom:1px solid #eee}"
	".figures th,.figures td{text-align:right;white-space:nowrap;font-size:13px;padding:.2em .45em}small{color:#666}"
	".heat td{text-align:center;border:2px solid #fff;padding:.5em .7em}.heat th{border:0;text-align:center}"
	".dense td{font-size:0;padding:4px;border-width:1px}.dense th{font-size:8px;line-height:1;padding:0}"
	".dense tr:first-child th{writing-mode:vertical-lr}figure:has(.wide){grid-column:1/-1}"
	".warning{background:#fff3cd;border-left:4px solid #b45309;padding:.6em 1em}";

static const struct perf_chart {
	const char *title;
	struct perf_column lines[PERF_PLOT_LINES];
} charts[] = {
	{"Round trip",
	 {{"round_trip_ns.p50", "p50"},
	  {"round_trip_ns.p99", "p99"},
	  {"round_trip_ns.p99_9", "p99.9"},
	  {"floor_round_trip_ns.p50", "baseline p50"}}},
	{"Message rate",
	 {{"per_second", "achieved"}, {"offered_per_second", "offered"}, {"floor_per_second", "baseline"}}},
	{"Throughput", {{"bytes_per_second", "weft"}, {"floor_bytes_per_second", "baseline"}}},
	{"CPU time per message", {{"client_cpu_per_message_ns", "client"}, {"server_cpu_per_message_ns", "servers"}}},
};

static const struct perf_column settings[] = {
	{"driver", "driver"},
	{"security", "security"},
	{"cipher", "cipher"},
	{"pattern", "pattern"},
	{"processes", "processes"},
	{"workers", "workers per process"},
	{"streams", "streams per worker and peer"},
	{"window", "window"},
	{"duration_ns", "duration of each run"},
	{"cores", "cores"},
	{"spin", "busy polling"},
	{"touched", "payload written and read"},
	{NULL, NULL},
};

static const struct perf_column hardware[] = {
	{"host", "host"},
	{"address", "address"},
	{"processor", "processor"},
	{"architecture", "architecture"},
	{"cores", "cores"},
	{"cpus", "hardware threads"},
	{"numa_nodes", "NUMA nodes"},
	{"memory_bytes", "memory"},
	{"interfaces", "network interfaces"},
	{"governor", "frequency governor"},
	{"transparent_huge_pages", "transparent huge pages"},
	{"kernel", "kernel"},
	{"weft", "weft"},
	{"memcpy_bytes_per_second", "baseline: memcpy of 1 MiB"},
	{"noise_percent", "noise: time lost"},
	{"interruptions_per_second", "noise: interruptions"},
	{"longest_interruption_ns", "noise: longest interruption"},
	{NULL, NULL},
};

/* Strings may come from a server. */
void perf_report_text(FILE *file, const char *text)
{
	for (const char *at = text; at && *at; at++)
		fprintf(file, strchr("<>&'\"", *at) ? "&#%d;" : "%c", *at);
}

static void write_value(FILE *file, const char *name, const json_t *value)
{
	char text[PERF_TEXT];

	perf_report_text(file, json_string_value(value));
	if (json_is_number(value))
		fputs(perf_format(perf_unit_of(name), json_number_value(value), text), file);
	if (json_is_boolean(value))
		fputs(json_is_true(value) ? "yes" : "no", file);
	for (size_t i = 0; i < json_array_size(value); i++)
		fprintf(file, "%s%.0f", i ? ", " : "", json_number_value(json_array_get(value, i)));
}

static bool any_has(const json_t *objects, size_t count, const char *name)
{
	while (count--)
		if (json_object_get(json_array_get(objects, count), name))
			return true;
	return false;
}

/* A row for each field, and a column for each of the first count objects. */
static void write_fields(FILE *file, const struct perf_column *fields, const json_t *objects, size_t count)
{
	fputs("<div class='table'><table>\n", file);
	for (; fields->name; fields++) {
		if (!any_has(objects, count, fields->name))
			continue;
		fprintf(file, "<tr><th>%s", fields->heading);
		for (size_t i = 0; i < count; i++) {
			fputs("<td>", file);
			write_value(file, fields->name, json_object_get(json_array_get(objects, i), fields->name));
		}
		fputc('\n', file);
	}
	fputs("</table></div>\n", file);
}

static void write_spread(FILE *file, const json_t *point, const char *name)
{
	struct perf_spread spread = perf_spread_of(point, name);
	char text[PERF_TEXT];

	fprintf(file, "<td>%s", spread.count ? perf_format(perf_unit_of(name), spread.median, text) : "");
	if (spread.max > spread.min && spread.median > 0)
		fprintf(file, " <small>&plusmn;%.0f%%</small>", 50 * (spread.max - spread.min) / spread.median);
}

static void write_table(FILE *file, const json_t *points)
{
	const json_t *first = json_array_get(json_array_get(points, 0), 0);

	fputs("<div class='table'><table class='figures'>\n<tr>", file);
	for (const struct perf_column *column = perf_columns; column->name; column++)
		if (json_object_get(first, column->name))
			fprintf(file, "<th>%s", column->heading);
	fputs("<th>cache line\n", file);
	for (size_t i = 0; i < json_array_size(points); i++) {
		fputs("<tr>", file);
		for (const struct perf_column *column = perf_columns; column->name; column++)
			if (json_object_get(first, column->name))
				write_spread(file, json_array_get(points, i), column->name);
		write_spread(file, json_array_get(points, i), "line_before_ns");
		fputc('\n', file);
	}
	fputs("</table></div>\n<p><small>Percentiles are of the round trip. CPU time is per message, and includes polling. "
	      "The baseline moves the same payload without weft; the cache line is the round trip of one line between the "
	      "client's two cores. Of repeated runs, the table has the median and half of the range.</small></p>\n",
	      file);
}

/* For a single point, where there is room for every figure. */
static void write_all_figures(FILE *file, const json_t *point)
{
	const char *name;
	json_t *value;

	fputs("<details><summary>All figures</summary><table class='figures'>\n", file);
	json_object_foreach(json_array_get(point, 0), name, value) {
		if (!perf_unit_of(name))
			continue;
		fprintf(file, "<tr><th>%s", name);
		write_spread(file, point, name);
	}
	fputs("</table></details>\n", file);
}

/* The points of one size against the offered rate; or, without a knee, all of them against the size. */
static void write_charts(FILE *file, const json_t *points, const json_t *knee)
{
	double size_bytes = (double)perf_json_count(knee, "size_bytes");
	char title[128], size[PERF_TEXT];

	for (const struct perf_chart *chart = charts; chart < charts + sizeof charts / sizeof *charts; chart++) {
		struct perf_plot plot = {.x_label = knee ? "offered load" : "message size",
					 .x_unit = knee ? PERF_PER_SECOND : PERF_BYTES,
					 .y_unit = perf_unit_of(chart->lines[0].name)};
		json_t *point;
		size_t i;

		if (flag_field(knee, "saturated"))
			plot.marker_x = (double)perf_json_count(knee, "offered_per_second");
		for (unsigned int line = 0; line < PERF_PLOT_LINES && chart->lines[line].name; line++) {
			plot.lines[line].label = chart->lines[line].heading;
			plot.lines[line].is_reference = strncmp(chart->lines[line].name, "floor", 5) == 0;
			json_array_foreach(points, i, point)
				if (!knee || perf_median(point, "size_bytes") == size_bytes)
					perf_plot_add(&plot.lines[line],
						      perf_median(point, knee ? "offered_per_second" : "size_bytes"),
						      perf_spread_of(point, chart->lines[line].name));
		}
		snprintf(title, sizeof title, "%s%s%s", chart->title, knee ? ", " : "",
			 knee ? perf_format(PERF_BYTES, size_bytes, size) : "");
		perf_plot_write(file, title, &plot);
	}
}

static void write_distributions(FILE *file, const json_t *result)
{
	struct perf_plot plot = {.x_label = "percentile", .y_unit = PERF_NS};
	struct perf_plot_line *line = plot.lines;
	json_t *value, *pair;
	const char *name;
	size_t i;

	json_object_foreach((json_t *)result, name, value) {
		if (!json_object_get(value, "sampled") || line == plot.lines + PERF_PLOT_LINES)
			continue;
		line->is_reference = strncmp(name, "floor", 5) == 0;
		line->label = line->is_reference                   ? "baseline"
			      : strcmp(name, "round_trip_ns") == 0 ? "round trip"
								   : name;
		json_array_foreach(json_object_get(value, "sampled"), i, pair) {
			double ns = json_number_value(json_array_get(pair, 1));
			double tail = 1 - json_number_value(json_array_get(pair, 0)) / 100;

			perf_plot_add(line, 1 / fmax(tail, 1 / TAIL_MAX), (struct perf_spread){1, ns, ns, ns});
		}
		line++;
	}
	perf_plot_write(file, "Latency distribution of the first run", &plot);
}

void perf_report_begin(FILE *file, const json_t *document)
{
	const char *test = text_field(document, "test");
	json_t *noisy = json_object_get(document, "noisy_hosts");

	fprintf(file,
		"<!DOCTYPE html>\n<html lang='en'><meta charset='utf-8'><meta name='viewport' content='width=device-width'>\n"
		"<title>weft perf %s</title><style>%s</style>\n<h1>weft perf %s</h1>\n<p>Started %s.%s</p>\n",
		test, style, test, text_field(document, "started"),
		flag_field(document, "complete") ? "" : " <b>The run ended early.</b>");
	if (json_object_size(noisy))
		fputs("<p class='warning'>", file);
	perf_noise_warn(file, noisy);
}

void perf_report_table(FILE *file, json_t *table)
{
	json_t *row, *cell;
	size_t i, column;

	fputs("<div class='table'><table class='figures'>", file);
	json_array_foreach(table, i, row) {
		fputs("\n<tr>", file);
		json_array_foreach(row, column, cell) {
			const char *text = json_string_value(cell);

			fputs(i ? "<td>" : "<th>", file);
			perf_report_text(file, text + (!i && *text == '>'));
		}
	}
	fputs("</table></div><br>\n", file);
	json_decref(table);
}

void perf_report_end(FILE *file, const json_t *hosts)
{
	fputs("<h2>Hosts</h2>\n", file);
	write_fields(file, hardware, hosts, json_array_size(hosts));
	fputs("<p><small>Noise is what a thread that never sleeps loses on the test's core, in gaps of more than 2 us. "
	      "Tail latencies cannot be better than these.</small></p>\n</html>\n",
	      file);
}

void perf_report_write(FILE *file, const json_t *sweep)
{
	const json_t *results = json_object_get(sweep, "results"), *knees = json_object_get(sweep, "knees");
	const json_t *flows = json_object_get(json_array_get(results, json_array_size(results) - 1), "flows");
	json_t *points = perf_points(results);

	perf_report_begin(file, sweep);
	fprintf(file, "<p>Runs: %zu.</p>\n", json_array_size(results));
	for (size_t i = 0; i < json_array_size(knees); i++) {
		fputs("<p>", file);
		perf_knee_print(file, json_array_get(knees, i));
	}
	fputs("<h2>Plots</h2>\n<div class='plots'>\n", file);
	for (size_t i = 0; i < json_array_size(knees); i++)
		write_charts(file, points, json_array_get(knees, i));
	if (!json_array_size(knees))
		write_charts(file, points, NULL);
	write_distributions(file, json_array_get(results, 0));
	fputs("</div>\n<h2>Results</h2>\n", file);
	write_table(file, points);
	if (json_array_size(points) == 1)
		write_all_figures(file, json_array_get(points, 0));
	if (json_array_size(flows)) {
		fputs("<h2>Flows of the last run</h2>\n", file);
		perf_report_table(file, perf_flows_table(flows));
		perf_report_table(file, perf_paths_table(flows));
	}
	fputs("<h2>Settings</h2>\n", file);
	write_fields(file, settings, results, 1);
	perf_report_end(file, json_object_get(sweep, "hosts"));
	json_decref(points);
}
