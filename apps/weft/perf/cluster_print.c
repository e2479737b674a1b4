/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The result of `weft perf cluster`, as text or as a page with heat maps.
 */
#include "perf/cluster.h"

#include <math.h>
#include <string.h>

#define MATRIX_HOSTS_MAX 16 /* with more, a cell has no space for its figure */
#define HALF_PAGE_HOSTS_MAX 8
#define NIC_MIN_PERCENT 10 /* one core reaches this much of most NICs */

static const struct matrix {
	const char *title, *field;
	double unit;
	double full_scale; /* the least value that gets the darkest colour; 0: low values are the dark ones */
	const char *group; /* the part of the document that has the flows; NULL: the pairs */
} matrices[] = {
	{"Throughput in Mbit/s", "bits_per_second", 1e6, 0, NULL},
	{"Median round trip in us", "round_trip_ns", 1e3, 200e3, NULL},
	{"Packet loss at light load in %", "lost_percent", 1, 1, "light_load"},
	{"All-to-all throughput in Mbit/s", "bits_per_second", 1e6, 0, "all_to_all"},
};

static const char *end_of(const json_t *link, size_t end)
{
	return json_string_value(json_array_get(json_object_get(link, "hosts"), end));
}

static void set_cell(json_t *cells, const char *from, const char *to, json_t *value)
{
	json_object_update_missing_new(cells, json_pack("{s{}}", from));
	json_object_set(json_object_get(cells, from), to, value);
}

/* Gives the cells by sender and receiver: a number, or the error of a failed pair. */
static json_t *cells_of(const json_t *document, const struct matrix *matrix)
{
	const json_t *part = matrix->group ? json_object_get(document, matrix->group) : document;
	bool is_of_links = strcmp(matrix->field, "round_trip_ns") == 0; /* the others differ by direction */
	json_t *cells = json_object(), *at;
	size_t i;

	json_array_foreach(json_object_get(part, "flows"), i, at)
		set_cell(cells, text_field(at, "from"), text_field(at, "to"), json_object_get(at, matrix->field));
	json_array_foreach(json_object_get(document, "links"), i, at)
		for (size_t end = 0; end < 2; end++)
			set_cell(cells, end_of(at, end), end_of(at, !end),
				 json_object_get(at, "error")
					 ?: is_of_links ? json_object_get(at, matrix->field)
							: NULL);
	return cells;
}

static const json_t *cell_at(const json_t *cells, const json_t *from, const json_t *to)
{
	return json_object_get(json_object_get(cells, text_field(from, "host")), text_field(to, "host"));
}

static const char *format_cell(const json_t *cell, const struct matrix *matrix, char text[PERF_TEXT])
{
	return json_is_number(cell)
		       ? perf_format(PERF_NO_UNIT, round(json_number_value(cell) / matrix->unit * 100) / 100, text)
	       : cell ? "failed"
		      : "-";
}

static void add_verdict(json_t *lines, const json_t *slow, const char *title)
{
	const char *adjective = strcmp(text_field(slow, "symptom"), "loss") == 0 ? "Lossy" : "Slow";
	char subject[3 * WEFT_NAME_MAX];

	if (strcmp(text_field(slow, "symptom"), "latency") == 0)
		adjective = "High-latency";
	if (end_of(slow, 0))
		snprintf(subject, sizeof subject, "%s link between %s and %s", adjective, end_of(slow, 0),
			 end_of(slow, 1));
	else if (*text_field(slow, "host"))
		snprintf(subject, sizeof subject, "%s host %s", adjective, text_field(slow, "host"));
	else
		snprintf(subject, sizeof subject, "%s", title);
	json_array_append_new(lines, json_sprintf("%s: %s, %s loss, minimum round trip %s.", subject,
						  PERF_FIELD(slow, "bits_per_second"), PERF_FIELD(slow, "lost_percent"),
						  PERF_FIELD(slow, "min_round_trip_ns")));
}

/* One sentence for each kind, because these faults tend to affect many links. */
static void add_nic_problems(json_t *lines, const json_t *links)
{
	const json_t *slowest = NULL, *narrowest = NULL, *link;
	size_t slow_count = 0, narrow_count = 0, i;

	json_array_foreach(links, i, link) {
		if (json_object_get(link, "nic_percent") && real_field(link, "nic_percent") < NIC_MIN_PERCENT &&
		    (!slow_count++ || real_field(link, "nic_percent") < real_field(slowest, "nic_percent")))
			slowest = link;
		if (flag_field(link, "below_mtu") &&
		    (!narrow_count++ || real_field(link, "datagram_bytes") < real_field(narrowest, "datagram_bytes")))
			narrowest = link;
	}
	if (slowest)
		json_array_append_new(
			lines,
			json_sprintf(
				"%zu of %zu links reach less than %d %% of their NIC's speed, down to %s between %s and %s. If a core is the limit, try --workers.",
				slow_count, json_array_size(links), NIC_MIN_PERCENT, PERF_FIELD(slowest, "nic_percent"),
				end_of(slowest, 0), end_of(slowest, 1)));
	if (narrowest)
		json_array_append_new(
			lines,
			json_sprintf(
				"%zu of %zu links pass less than their NIC's MTU, down to datagrams of %s between %s and %s. Check the MTU of the hosts and switches.",
				narrow_count, json_array_size(links), PERF_FIELD(narrowest, "datagram_bytes"),
				end_of(narrowest, 0), end_of(narrowest, 1)));
}

static void add_missed(json_t *lines, const json_t *link)
{
	static const char *const names[][2] = {{"bits_per_second", "throughput"},
					       {"nic_percent", "share of the NIC's speed"},
					       {"round_trip_ns", "median round trip"},
					       {"lost_percent", "loss"}};
	const json_t *missed;
	size_t i;

	json_array_foreach(json_object_get(link, "missed"), i, missed)
		for (size_t j = 0; j < sizeof names / sizeof *names; j++)
			if (strcmp(json_string_value(missed), names[j][0]) == 0)
				json_array_append_new(lines, json_sprintf("Rejected: between %s and %s, the %s is %s.",
									  end_of(link, 0), end_of(link, 1), names[j][1],
									  json_object_get(link, names[j][0])
										  ? PERF_FIELD(link, names[j][0])
										  : "unknown"));
}

/* Gives a sentence for each thing that is wrong. */
static json_t *problems(const json_t *document)
{
	json_t *lines = json_array(), *failed = json_object_get(document, "failed_hosts"), *at;
	const char *host;
	size_t i;

	json_array_foreach(json_object_get(document, "skipped_hosts"), i, at)
		json_array_append_new(lines, json_sprintf("Not measured: %s.", text_field(at, "error")));
	json_object_foreach(failed, host, at)
		json_array_append_new(lines,
				      json_sprintf("Host %s stopped answering during the run: see `weft members`.",
						   host));
	json_array_foreach(json_object_get(document, "links"), i, at) {
		if (json_object_get(failed, end_of(at, 0)) || json_object_get(failed, end_of(at, 1)))
			continue;
		if (json_object_get(at, "error"))
			json_array_append_new(lines, json_sprintf("The pair %s and %s failed: %s.", end_of(at, 0),
								  end_of(at, 1), text_field(at, "error")));
		else if (json_object_get(at, "first_error"))
			json_array_append_new(lines, json_sprintf("The pair %s and %s failed once: %s.", end_of(at, 0),
								  end_of(at, 1), text_field(at, "first_error")));
	}
	json_array_foreach(json_object_get(document, "slow_hosts"), i, at)
		add_verdict(lines, at, "");
	json_array_foreach(json_object_get(document, "slow_links"), i, at)
		add_verdict(lines, at, "");
	add_nic_problems(lines, json_object_get(document, "links"));
	json_array_foreach(json_object_get(document, "links"), i, at)
		if (!json_object_get(at, "error"))
			add_missed(lines, at);
	return lines;
}

static void add_group(json_t *lines, const char *title, const json_t *group)
{
	if (json_object_get(group, "error"))
		json_array_append_new(lines, json_sprintf("%s %s failed: %s.", title, text_field(group, "client"),
							  text_field(group, "error")));
	else if (group)
		json_array_append_new(lines, json_sprintf("%s %s, %s hosts: %s in total, %s retransmits.", title,
							  text_field(group, "client"), PERF_FIELD(group, "host_count"),
							  PERF_FIELD(group, "bits_per_second"),
							  PERF_FIELD(group, "retransmits")));
}

/* Counts the flows that have the same kind of path and the same limit. */
static void add_paths(json_t *lines, const json_t *flows)
{
	json_t *counts = json_object(), *at;
	char text[8 * PERF_TEXT];
	const char *kind;
	size_t i;

	json_array_foreach(flows, i, at) {
		const json_t *nic = json_object_get(at, "nic");

		snprintf(text, sizeof text, "network %s, cipher %s, MTU %s, datagrams of %s, NIC speed %s, %s%s",
			 PERF_FIELD(at, "network"), PERF_FIELD(at, "cipher"), PERF_FIELD(nic, "mtu_bytes"),
			 PERF_FIELD(at, "datagram_bytes"),
			 real_field(nic, "bits_per_second") ? PERF_FIELD(nic, "bits_per_second") : "unknown",
			 *text_field(at, "limited_by") ? "limited by " : "limit unknown",
			 *text_field(at, "limited_by") ? PERF_FIELD(at, "limited_by") : "");
		json_object_set_new(counts, text, json_integer(integer_field(counts, text) + 1));
	}
	json_object_foreach(counts, kind, at)
		json_array_append_new(lines, json_sprintf("%lld of %zu flows: %s.", json_integer_value(at),
							  json_array_size(flows), kind));
	json_decref(counts);
}

/* Gives the other sentences. */
static json_t *summary(const json_t *document, bool has_problems)
{
	size_t hosts = json_array_size(json_object_get(document, "hosts"));
	json_t *lines = json_pack("[o]",
				  json_sprintf("%zu hosts, %zu of %zu pairs, messages of %s for %s in each direction.",
					       hosts, json_array_size(json_object_get(document, "links")),
					       hosts * (hosts - 1) / 2, PERF_FIELD(document, "size_bytes"),
					       PERF_FIELD(document, "duration_ns")));

	add_paths(lines, json_object_get(document, "flows"));
	add_group(lines, "Fan-in to", json_object_get(document, "fan_in"));
	add_group(lines, "All-to-all with", json_object_get(document, "all_to_all"));
	if (json_object_get(document, "typical"))
		add_verdict(lines, json_object_get(document, "typical"), "Typical link");
	if (json_object_get(document, "best"))
		add_verdict(lines, json_object_get(document, "best"), "Best link");
	if (flag_field(document, "accepted"))
		json_array_append_new(lines, json_string("Accepted: every measured link meets the thresholds."));
	if (!flag_field(document, "complete"))
		json_array_append_new(
			lines,
			json_string(
				"The run was interrupted: results are missing, and slow pairs may have been measured only once."));
	else if (!has_problems && flag_field(document, "sampled"))
		json_array_append_new(
			lines,
			json_string(
				"None of the measured links is lossy or slow. A higher --count measures more of them."));
	else if (!has_problems)
		json_array_append_new(lines,
				      json_string(hosts > 2
							  ? "No host or link is lossy, or slower than the others."
							  : "Finding a slow host or link takes three hosts or more."));
	return lines;
}

/* A large matrix has one character in each cell: the tenths of the typical throughput. */
static void print_matrix(const json_t *document, const struct matrix *matrix)
{
	json_t *hosts = json_object_get(document, "hosts"), *cells = cells_of(document, matrix), *from, *to;
	double tenth = fmax(real_field(json_object_get(document, "typical"), matrix->field) / 10, 1);
	bool is_dense = json_array_size(hosts) > MATRIX_HOSTS_MAX;
	char text[PERF_TEXT];
	size_t row, column;
	int width = 6;

	json_array_foreach(hosts, row, from)
		width = (int)fmax(width, (double)strlen(text_field(from, "host")));
	printf("%s, from the row's host to the column's:",
	       is_dense ? "Tenths of the typical throughput (x: failed)" : matrix->title);
	if (!is_dense)
		printf("\n%*s ", width, "");
	for (column = 0; !is_dense && (to = json_array_get(hosts, column)); column++)
		printf(" %*s", width, text_field(to, "host"));
	json_array_foreach(hosts, row, from) {
		printf("\n%-*s ", width, text_field(from, "host"));
		json_array_foreach(hosts, column, to) {
			const json_t *cell = cell_at(cells, from, to);

			if (is_dense)
				putchar(!cell ? '.'
					: json_is_number(cell)
						? '0' + (int)fmin(fabs(json_number_value(cell)) / tenth, 9)
						: 'x');
			else
				printf(" %*s", width, format_cell(cell, matrix, text));
		}
	}
	puts("\n");
	json_decref(cells);
}

void perf_cluster_print(const json_t *document)
{
	json_t *wrong = problems(document), *lines = summary(document, json_array_size(wrong)), *line;
	size_t i, count = json_array_size(json_object_get(document, "hosts")) <= MATRIX_HOSTS_MAX
				  ? 3
				  : !!json_object_get(document, "typical");

	perf_noise_warn(stdout, json_object_get(document, "noisy_hosts"));
	for (i = 0; i < count; i++)
		print_matrix(document, &matrices[i]);
	json_array_extend(lines, wrong);
	json_array_foreach(lines, i, line)
		puts(json_string_value(line));
	json_decref(lines);
	json_decref(wrong);
}

static void write_after(FILE *file, const char *markup, const char *text)
{
	fputs(markup, file);
	perf_report_text(file, text);
}

static void write_heat_map(FILE *file, const json_t *document, const struct matrix *matrix)
{
	json_t *hosts = json_object_get(document, "hosts"), *cells = cells_of(document, matrix), *from, *to;
	size_t count = json_array_size(hosts), row, column;
	double most = fmax(matrix->full_scale, 1);
	char text[PERF_TEXT];

	fprintf(file, "<figure><figcaption>%s</figcaption><div class='table'><table class='heat %s'>\n<tr><th>",
		matrix->title,
		count > MATRIX_HOSTS_MAX      ? "wide dense"
		: count > HALF_PAGE_HOSTS_MAX ? "wide"
					      : "");
	json_array_foreach(hosts, column, to) {
		write_after(file, "<th>", text_field(to, "host"));
		json_array_foreach(hosts, row, from)
			most = fmax(most, json_number_value(cell_at(cells, from, to)));
	}
	json_array_foreach(hosts, row, from) {
		write_after(file, "\n<tr><th>", text_field(from, "host"));
		json_array_foreach(hosts, column, to) {
			const json_t *cell = cell_at(cells, from, to);
			double share = json_number_value(cell) / most, heat = !json_is_number(cell) ? 1.4
									      : matrix->full_scale  ? share
												    : 1 - share;

			if (!cell) {
				fputs("<td>", file);
				continue;
			}
			fprintf(file, "<td style='background:hsl(%.0f,85%%,%.0f%%);color:#%s'", 50 - 45 * heat,
				90 - 52 * heat, heat > 0.7 ? "fff" : "222");
			write_after(file, " title='", text_field(from, "host"));
			write_after(file, " to ", text_field(to, "host"));
			write_after(file, ": ", json_string_value(cell) ?: format_cell(cell, matrix, text));
			write_after(file, "'>", format_cell(cell, matrix, text));
		}
	}
	fputs("</table></div></figure>\n", file);
	json_decref(cells);
}

void perf_cluster_write_page(FILE *file, const json_t *document)
{
	json_t *wrong = problems(document), *lines = summary(document, json_array_size(wrong)), *line;
	size_t i;

	perf_report_begin(file, document);
	fputs("<h2>Summary</h2>", file);
	json_array_foreach(wrong, i, line)
		write_after(file, "\n<p class='warning'>", json_string_value(line));
	json_array_foreach(lines, i, line)
		write_after(file, i ? "\n<li>" : "\n<ul><li>", json_string_value(line));
	fputs("</ul><h2>Heat maps</h2>\n<p>Each row sends to each column. Darker is worse, and an empty cell was not measured.</p>"
	      "<div class='plots'>\n",
	      file);
	for (i = 0; i < sizeof matrices / sizeof *matrices; i++)
		write_heat_map(file, document, &matrices[i]);
	fputs("</div><h2>Flows</h2>\n<details><summary>Pairs</summary>", file);
	perf_report_table(file, perf_flows_table(json_object_get(document, "flows")));
	perf_report_table(file, perf_paths_table(json_object_get(document, "flows")));
	fputs("</details><details open><summary>Fan-in</summary>", file);
	perf_report_table(file, perf_flows_table(json_object_get(json_object_get(document, "fan_in"), "flows")));
	fputs("</details>\n", file);
	perf_report_end(file, json_object_get(document, "hosts"));
	json_decref(lines);
	json_decref(wrong);
}
