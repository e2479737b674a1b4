/* SPDX-License-Identifier: Apache-2.0 */
#include "top/screen.h"

#include "common/command.h"
#include "common/output.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft_internal/overview.h>

#define CELL_BYTES 160
#define LINE_BYTES 1024
#define NAME_WIDTH_MAX 32
#define COLUMNS_MAX 10
#define LATE_ROUND 3
#define TABLE_COUNT (sizeof tables / sizeof *tables)

enum top_unit { AS_TEXT, AS_TIME, AS_COUNT, AS_BYTES, AS_DURATION, AS_PERCENT };

struct top_table {
	const char *name;
	size_t first_round; /* on a small screen, the other tables get that many rows first */
	struct top_column {
		const char *title, *field;
		enum top_unit unit;
	} columns[COLUMNS_MAX + 1];
};

/* clang-format off */
static const struct top_table tables[] = {
	{"members", 0, {
		{"MEMBER", "name", AS_TEXT}, {"STATE", "state", AS_TEXT}, {"ROLE", "role", AS_TEXT},
		{"SENT/s", "sent_per_s", AS_COUNT}, {"RECV/s", "received_per_s", AS_COUNT},
		{"BYTES/s", "sent_bytes_per_s", AS_BYTES}, {"LOST/s", "lost_per_s", AS_COUNT},
		{"DROPS/s", "drops_per_s", AS_COUNT}, {"BUSY", "busy", AS_PERCENT}, {"CACHE", "cache_bytes", AS_BYTES}}},
	{"links", 0, {
		{"LINK FROM", "host", AS_TEXT}, {"TO", "name", AS_TEXT}, {"LOSS", "loss", AS_PERCENT},
		{"RTT", "rtt_ns", AS_DURATION}, {"BYTES/s", "bytes_per_s", AS_BYTES}, {"CIPHER", "cipher", AS_TEXT}}},
	{"channels", 0, {
		{"CHANNEL", "name", AS_TEXT}, {"HOST", "host", AS_TEXT}, {"NODE", "node", AS_TEXT},
		{"SENT/s", "sent_per_s", AS_COUNT}, {"RECV/s", "received_per_s", AS_COUNT}, {"QUEUED", "queued", AS_COUNT},
		{"REFUSED/s", "backpressure_per_s", AS_COUNT}, {"DROPPED", "recent_drops", AS_COUNT}}},
	{"topics", LATE_ROUND, {
		{"TOPIC", "name", AS_TEXT}, {"HOST", "host", AS_TEXT}, {"NODE", "node", AS_TEXT},
		{"SENT/s", "sent_per_s", AS_COUNT}, {"RECV/s", "received_per_s", AS_COUNT}, {"DROPPED", "recent_drops", AS_COUNT}}},
	{"services", 0, {
		{"SERVICE", "name", AS_TEXT}, {"AVAILABLE", "available", AS_COUNT},
		{"UNHEALTHY", "unhealthy", AS_COUNT}, {"OVERLOADED", "overloaded", AS_COUNT},
		{"DRAINING", "draining", AS_COUNT}, {"LOAD", "load", AS_COUNT}, {"ERRORS", "errors", AS_COUNT}}},
	{"errors", 0, {
		{"ERROR AT", "time_ms", AS_TIME}, {"SERVICE", "service", AS_TEXT}, {"COUNT", "count", AS_COUNT},
		{"MESSAGE", "message", AS_TEXT}}},
	{"events", LATE_ROUND, {
		{"EVENT AT", "time_ms", AS_TIME}, {"HOST", "host", AS_TEXT}, {"TYPE", "type", AS_TEXT},
		{"DETAILS", "details", AS_TEXT}}},
};
/* clang-format on */

static void put_line(const struct screen *screen, const char *level, char *line)
{
	const char *style = strcmp(level, "critical") == 0  ? "\033[1;31m"
			    : strcmp(level, "warning") == 0 ? "\033[33m"
			    : strcmp(level, "good") == 0    ? "\033[32m"
			    : strcmp(level, "title") == 0   ? "\033[1m"
							    : "";

	to_ascii(line, line, LINE_BYTES);
	printf("%s%.*s%s%s\n", screen->has_colour ? style : "", (int)MIN(screen->width, LINE_BYTES), line,
	       screen->has_colour ? "\033[m" : "", screen->is_terminal ? "\033[K" : "");
}

static void format_cell(const json_t *row, const struct top_column *column, char cell[CELL_BYTES])
{
	static const char *const suffixes[][5] = {[AS_COUNT] = {"", "k", "M", "G"},
						  [AS_BYTES] = {" B", " kB", " MB", " GB"},
						  [AS_DURATION] = {" ns", " us", " ms", " s"},
						  [AS_PERCENT] = {" %"}};
	double value = row_number(row, column->field) * (column->unit == AS_PERCENT ? 100 : 1);
	const char *const *suffix = suffixes[column->unit];

	if (!json_object_get(row, column->field) || (column->unit == AS_DURATION && value == 0)) {
		strcpy(cell, "-");
	} else if (column->unit == AS_TEXT) {
		to_ascii(row_text(row, column->field), cell, column[1].title ? NAME_WIDTH_MAX + 1 : CELL_BYTES);
	} else if (column->unit == AS_TIME) {
		strcpy(cell, TIME_OF_DAY_TEXT((uint64_t)MAX(value, 0) * 1000000));
	} else {
		for (; value >= 999.5 && suffix[1]; suffix++)
			value /= 1000;
		snprintf(cell, CELL_BYTES, "%.*f%s", value > 0 && value < 9.95 && value != (int)value, value, *suffix);
	}
}

static double trouble_rank(const json_t *row)
{
	return json_object_get(row, "level") != NULL;
}

static void put_table(const struct screen *screen, const struct top_table *table, const json_t *all, size_t limit)
{
	json_t *rows = strcmp(table->name, "members") == 0 ? rows_sorted(json_copy((json_t *)all), trouble_rank, limit)
							   : json_copy((json_t *)all);
	json_t *cells = json_array();
	char cell[CELL_BYTES], *text = NULL, *rest;
	size_t len;
	FILE *stream = open_memstream(&text, &len);

	for (size_t j = 0; j <= limit; j++) {
		json_array_append_new(cells, json_array());
		for (const struct top_column *column = table->columns; column->title; column++) {
			if (j)
				format_cell(json_array_get(rows, j - 1), column, cell);
			else
				snprintf(cell, sizeof cell, "%s%s", column->unit > AS_TIME ? ">" : "", column->title);
			json_array_append_new(json_array_get(cells, j), json_string(cell));
		}
	}
	if (!stream)
		exit(command_error("no memory for the output"));
	table_write(stream, cells, 0);
	fclose(stream);
	/* The line between tables says what is left out. */
	snprintf(cell, sizeof cell, "-- %zu of %zu %s --", limit, json_array_size(all), table->name);
	put_line(screen, "", limit < json_array_size(all) ? cell : strcpy(cell, ""));
	rest = text;
	for (size_t j = 0; rest && j <= limit; j++)
		put_line(screen, j ? row_text(json_array_get(rows, j - 1), "level") : "title", strsep(&rest, "\n"));
	free(text);
	json_decref(rows);
}

/* Returns the number of lines. */
static size_t put_status(const struct screen *screen, const json_t *view)
{
	const json_t *problems = json_object_get(view, "problems"), *members = json_object_get(view, "members");
	size_t count = json_array_size(problems), shown = MIN(count, screen->height / 3);
	const char *time = TIME_OF_DAY_TEXT(integer_field(view, "time_ms") * 1000000);
	char line[LINE_BYTES];

	if (strcmp(row_text(view, "scope"), "host") == 0)
		snprintf(line, sizeof line, "%s  host %s only", time, row_text(view, "member"));
	else if (!*row_text(view, "member"))
		snprintf(line, sizeof line, "%s  the local weftd does not answer", time);
	else
		snprintf(line, sizeof line, "%s  cluster %s: %zu members, %zu missing, leader %s, seen from %s, %s",
			 time, row_text(view, "cluster"), json_array_size(members),
			 json_array_size(json_object_get(view, "missing")),
			 *row_text(view, "leader") ? row_text(view, "leader") : "none", row_text(view, "member"),
			 row_text(view, "state"));
	put_line(screen, "title", line);
	for (size_t i = 0; i < shown; i++) {
		const json_t *problem = json_array_get(problems, i);

		snprintf(line, sizeof line, "%-8s  %s %s %s", row_text(problem, "level"), row_text(problem, "kind"),
			 row_text(problem, "subject"), row_text(problem, "text"));
		put_line(screen, row_text(problem, "level"), line);
	}
	if (count && shown == count)
		return shown + 1;
	snprintf(line, sizeof line, "and %zu more problems", count - shown);
	put_line(screen, count ? "warning" : "good", count ? line : strcpy(line, "no problems found"));
	return shown + 2;
}

void screen_draw(const struct screen *screen, const json_t *view)
{
	size_t limits[TABLE_COUNT] = {0}, used;
	bool has_grown = true;

	if (screen->is_terminal)
		fputs("\033[H", stdout);
	used = put_status(screen, view) + 1; /* the cursor's line */
	/* The tables take turns at getting a row. The first costs a title and a gap as well. */
	for (size_t round = 0; has_grown || round <= LATE_ROUND; round++) {
		has_grown = false;
		for (size_t i = 0; i < TABLE_COUNT; i++) {
			size_t cost = limits[i] ? 1 : 3;

			if (round < tables[i].first_round ||
			    limits[i] == json_array_size(json_object_get(view, tables[i].name)) ||
			    used + cost > screen->height)
				continue;
			limits[i]++;
			used += cost;
			has_grown = true;
		}
	}
	for (size_t i = 0; i < TABLE_COUNT; i++)
		if (limits[i])
			put_table(screen, &tables[i], json_object_get(view, tables[i].name), limits[i]);
	if (screen->is_terminal)
		fputs("\033[J", stdout);
}
