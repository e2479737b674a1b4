/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sweeps of sizes and rates, and what is made of their results. A result is the JSON object of one measurement.
 */
#ifndef PERF_SWEEP_H
#define PERF_SWEEP_H

#include "perf/perf.h"

#include <stdio.h>

#define PERF_LIST_MAX 64
#define PERF_REPEAT_MAX 100
#define PERF_SWEEP_VERSION 1
#define PERF_TEXT 80 /* room for a formatted figure */

struct perf_list {
	unsigned int count;
	uint64_t values[PERF_LIST_MAX];
};

struct perf_sweep {
	struct perf_list sizes, rates; /* a rate of 0 is a closed loop */
	unsigned int repeat;
	bool csv;
	const char *report; /* a path, or NULL */
};

/* ---- list.c: what --size and --rate say. Bad usage ends the process. ---- */
void perf_list_sizes(struct perf_list *list, const char *text);
void perf_list_rates(struct perf_list *list, const char *text);

/* ---- settle.c: applies the test's defaults. Bad usage ends the process. ---- */
void perf_settle(struct perf *perf, struct perf_sweep *sweep);

/* ---- sweep.c ---- */
/* Whether it asks for more than one plain result. */
bool perf_sweep_is_wanted(const struct perf_sweep *sweep);
/* Measures and prints everything. Returns the exit status. */
int perf_sweep_run(struct perf *perf, const struct perf_sweep *sweep);

/* Both return an exit status. The first is for before a long run, and leaves an older report as it is. */
int perf_report_check(const char *path);
int perf_report_save(const char *path, void (*write_page)(FILE *file, const json_t *document), const json_t *document);

/* ---- figures.c ---- */
enum perf_unit {
	PERF_NO_UNIT,
	PERF_NS,
	PERF_BYTES,
	PERF_BYTES_PER_SECOND,
	PERF_PER_SECOND,
	PERF_PERCENT,
	PERF_SHARE,
	PERF_BITS_PER_SECOND
};

/* By the name's ending. */
enum perf_unit perf_unit_of(const char *name);
/* As "1.25 us" or "64 KiB". Returns text. */
const char *perf_format(enum perf_unit unit, double value, char text[PERF_TEXT]);
/* A field of an object, formatted by its name; "-" if it is missing. Strings may come from other hosts, so they become ASCII. */
const char *perf_format_field(const json_t *object, const char *name, char text[PERF_TEXT]);
#define PERF_FIELD(object, name) perf_format_field(object, name, (char[PERF_TEXT]){0})
/* The result's plain values, with those of a distribution as "round_trip_ns.p50". Gives. */
json_t *perf_flatten(const json_t *result);

/* A point is an array of the flattened results that have one test, size and offered rate. Gives an array of points. */
json_t *perf_points(const json_t *results);
/* The point that has the test, size and rate of this flattened result, or NULL. Borrowed. */
json_t *perf_point_find(const json_t *points, const json_t *flat);

struct perf_spread {
	size_t count; /* of the runs that have the figure; 0: the rest is 0 too */
	double min, median, max;
};
struct perf_spread perf_spread_of(const json_t *point, const char *name);
double perf_median(const json_t *point, const char *name);
/* The knee of each size that was measured at several rates. Gives. */
json_t *perf_knees(const json_t *points);
/* One of them as a sentence. */
void perf_knee_print(FILE *file, const json_t *knee);

/* ---- table.c ---- */
struct perf_column {
	const char *name, *heading;
};
/* The main figures; it ends with a NULL name. */
extern const struct perf_column perf_columns[];

/* Prints the last result as a row, after a header if it is the first. */
void perf_table_row(const json_t *results, const struct perf_opts *opts);
void perf_csv_print(const json_t *results);
void perf_interval_print(const json_t *flow, bool is_first);
/* Gives the flows as a table (common/output.h): their figures, or the paths that they took. */
json_t *perf_flows_table(const json_t *flows);
json_t *perf_paths_table(const json_t *flows);

/* ---- plot.c ---- */
#define PERF_PLOT_LINES 5

struct perf_plot {
	const char *x_label;
	enum perf_unit x_unit, y_unit; /* without x_unit, x is 100 / (100 - percentile) */
	double marker_x;               /* of the knee; 0: none */
	struct perf_plot_line {
		const char *label;
		bool is_reference; /* dashed and grey */
		unsigned int count;
		struct perf_plot_point {
			double x;
			struct perf_spread y;
		} points[PERF_LIST_MAX];
	} lines[PERF_PLOT_LINES];
};
/* Adds a point, unless the logarithmic axes have no place for it. */
void perf_plot_add(struct perf_plot_line *line, double x, struct perf_spread y);
/* Writes a <figure> with inline SVG, or nothing if there are no points. The texts need no escaping. */
void perf_plot_write(FILE *file, const char *title, struct perf_plot *plot);

/* ---- report.c ---- */
/* Writes the page for a sweep's JSON object. */
void perf_report_write(FILE *file, const json_t *sweep);

/* Its parts: escaped text; the title and warnings; a table (common/output.h), which it takes; and the hosts, which end the page. */
void perf_report_text(FILE *file, const char *text);
void perf_report_begin(FILE *file, const json_t *document);
void perf_report_table(FILE *file, json_t *table);
void perf_report_end(FILE *file, const json_t *hosts);

/* ---- diff.c ---- */
/* `weft perf diff`. Returns the exit status. */
int perf_diff(const char *path_a, const char *path_b, bool json);

#define PERF_NO_RESULT "interrupted before there was a result"
/* Until another handler takes over, SIGINT and SIGTERM print PERF_NO_RESULT before they end the process. */
void perf_report_early_interrupts(void);

#endif
