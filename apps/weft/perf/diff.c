/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf diff`: compares the medians of two files, and judges each change by the spread of the repeated runs.
 */
#include "common/command.h"
#include "perf/cluster.h"
#include "perf/protocol.h"
#include "perf/sweep.h"

#include <errno.h>
#include <math.h>
#include <string.h>

#define RUNS_MIN 3      /* to know a spread */
#define RESOLUTION 0.02 /* of the histograms, rounded up */

/* What may explain a change. */
static const char *const settings[] = {"pattern", "processes", "workers", "streams", "driver",      "security",
				       "window",  "count",     "spin",    "touched", "duration_ns", "state_before"};
#define GENERATOR_SETTINGS 4 /* the first ones */

static json_t *noisy_hosts; /* of both files */

static int add_result(json_t *results, json_t *result, const char *path)
{
	const char *name;
	json_t *value;
	bool has_figure = false;

	json_object_foreach(result, name, value) {
		const json_t *figure = json_is_object(value) ? json_object_get(value, "p50") : value;

		if (perf_unit_of(name) && !json_is_number(figure))
			return weft_set_error(WEFT_EINVAL, "%s: \"%.40s\" is not a number", path, name);
		has_figure |= perf_unit_of(name) != PERF_NO_UNIT;
	}
	if (!*text_field(result, "test") || !has_figure)
		return weft_set_error(WEFT_EINVAL, "%s is not the output of `weft perf --json`", path);
	json_array_append(results, result);
	return 0;
}

static int add_cluster(json_t *results, const json_t *document, const char *path)
{
	json_t *parts;
	int rc = 0;

	if (real_field(document, "version") != PERF_CLUSTER_VERSION)
		return weft_set_error(WEFT_EVERSION, "%s: \"version\" is not the number %d: is it from a newer weft?",
				      path, PERF_CLUSTER_VERSION);
	parts = perf_cluster_results(document);
	for (size_t i = 0; i < json_array_size(parts) && rc == 0; i++)
		rc = add_result(results, json_array_get(parts, i), path);
	json_decref(parts);
	return rc;
}

/* A result or a sweep. */
static int add_object(json_t *results, json_t *object, const char *path)
{
	const json_t *sweep = json_object_get(object, "results");
	int rc = 0;

	json_object_update(noisy_hosts, json_object_get(object, "noisy_hosts"));
	if (strcmp(text_field(object, "test"), "cluster") == 0)
		return add_cluster(results, object, path);
	if (!sweep)
		return add_result(results, object, path);
	if (real_field(object, "version") != PERF_SWEEP_VERSION)
		return weft_set_error(WEFT_EVERSION, "%s: \"version\" is not the number %d: is it from a newer weft?",
				      path, PERF_SWEEP_VERSION);
	for (size_t i = 0; i < json_array_size(sweep) && rc == 0; i++)
		rc = add_result(results, json_array_get(sweep, i), path);
	return rc;
}

struct perf_reader {
	FILE *file;
	int line;
};

/* Byte by byte, so that the parser takes nothing of the next value. */
static size_t read_byte(void *buffer, size_t size_bytes, void *user)
{
	struct perf_reader *reader = user;
	size_t count = fread(buffer, 1, 1, reader->file);

	(void)size_bytes;
	reader->line += count && *(char *)buffer == '\n';
	return count;
}

/* Skips white space and UTF-8 byte order marks. Returns the next byte, which stays unread, or EOF. */
static int peek(struct perf_reader *reader)
{
	int byte;

	while ((byte = getc(reader->file)) > 0 && strchr(" \t\r\n\xef\xbb\xbf", byte))
		reader->line += byte == '\n';
	return ungetc(byte, reader->file);
}

/* Any number of objects or arrays of them, as appending to a file leaves them. */
static int read_results(const char *path, json_t *results)
{
	struct perf_reader reader = {fopen(path, "re"), 1};
	int rc = 0;

	while (reader.file && rc == 0 && peek(&reader) != EOF) {
		json_error_t error;
		json_t *value;

		if (peek(&reader) >= 0xfe) {
			rc = weft_set_error(WEFT_EINVAL, "%s is UTF-16: save it as UTF-8", path);
			break;
		}
		value = json_load_callback(read_byte, &reader, JSON_DISABLE_EOF_CHECK | JSON_REJECT_DUPLICATES, &error);
		if (!value)
			rc = weft_set_error(WEFT_EINVAL, "%s:%d: %s; it must be the output of `weft perf --json`", path,
					    reader.line, error.text);
		else if (json_is_object(value))
			rc = add_object(results, value, path);
		for (size_t i = 0; i < json_array_size(value) && rc == 0; i++)
			rc = add_object(results, json_array_get(value, i), path);
		json_decref(value);
	}
	if (!reader.file || ferror(reader.file))
		rc = weft_set_error(weft_error_from_errno(errno), "cannot read %s: %s", path, strerror(errno));
	if (reader.file)
		fclose(reader.file);
	return rc == 0 && !json_array_size(results) ? weft_set_error(WEFT_EINVAL, "%s has no results", path) : rc;
}

/* A plain test has null for the generator's settings. Others are missing in older files: NULL, for unknown. */
static const json_t *setting_of(const json_t *point, size_t run, size_t setting)
{
	const json_t *value = json_object_get(json_array_get(point, run), settings[setting]);

	return !value && setting < GENERATOR_SETTINGS ? json_null() : value;
}

static bool differ(const json_t *a, const json_t *b)
{
	if (json_is_number(a) && json_is_number(b))
		return json_number_value(a) != json_number_value(b);
	return a && b && !json_equal(a, b);
}

/* Runs with other settings are not repeats. The last setting, the distance of the cores, is not the user's choice. */
static int check_repeats(const json_t *points, const char *path)
{
	json_t *point;
	size_t i;

	json_array_foreach(points, i, point)
		for (size_t run = 1; run < json_array_size(point); run++)
			for (size_t s = 0; s + 1 < sizeof settings / sizeof *settings; s++)
				if (differ(setting_of(point, 0, s), setting_of(point, run, s)))
					return weft_set_error(WEFT_EINVAL,
							      "%s mixes runs that differ in \"%s\": split it", path,
							      settings[s]);
	return 0;
}

static int read_points(const char *path, json_t **out)
{
	json_t *results = json_array();
	int rc = read_results(path, results);

	*out = perf_points(results);
	json_decref(results);
	return rc ?: check_repeats(*out, path);
}

static bool is_compared(const char *name)
{
	const char *part = strchr(name, '.');

	if (part && strcmp(part, ".p50") != 0 && strcmp(part, ".p99") != 0)
		return false;
	return perf_unit_of(name) && strcmp(name, "size_bytes") != 0 && strcmp(name, "bits_per_second") != 0 &&
	       strcmp(name, "offered_per_second") != 0 && strcmp(name, "duration_ns") != 0 &&
	       strncmp(name, "line_", 5) != 0;
}

static const char *verdict(const char *name, const struct perf_spread *a, const struct perf_spread *b)
{
	enum perf_unit unit = perf_unit_of(name);
	bool more_is_better = unit == PERF_PER_SECOND || unit == PERF_BYTES_PER_SECOND || unit == PERF_SHARE ||
			      strcmp(name, "datagram_bytes") == 0;
	double noise = fmax(fmax(a->max - a->min, b->max - b->min), RESOLUTION * fabs(a->median));

	if (a->count < RUNS_MIN || b->count < RUNS_MIN)
		return "spread unknown";
	if (fabs(b->median - a->median) <= noise || (a->min <= b->max && b->min <= a->max))
		return "within spread";
	if (strncmp(name, "floor_", 6) == 0)
		return "host changed";
	return (b->median > a->median) == more_is_better ? "better" : "worse";
}

/* As "lat, 64 B, at 10 k/s". Gives. */
static json_t *label_of(const json_t *point)
{
	double offered = perf_median(point, "offered_per_second");
	char test[3 * WEFT_NAME_MAX], size[PERF_TEXT], rate[PERF_TEXT];

	return json_sprintf("%s, %s%s%s", to_ascii(text_field(json_array_get(point, 0), "test"), test, sizeof test),
			    perf_format(PERF_BYTES, perf_median(point, "size_bytes"), size), offered ? ", at " : "",
			    offered ? perf_format(PERF_PER_SECOND, offered, rate) : "");
}

static void compare_point(const json_t *point_a, const json_t *point_b, json_t *diff)
{
	const char *name;
	json_t *value;

	for (size_t s = 0; s < sizeof settings / sizeof *settings; s++) {
		const json_t *a = setting_of(point_a, 0, s), *b = setting_of(point_b, 0, s);

		if (differ(a, b))
			json_object_set_new(json_object_get(diff, "settings"), settings[s], json_pack("[O, O]", a, b));
	}
	json_object_foreach(json_array_get(point_a, 0), name, value) {
		struct perf_spread a = perf_spread_of(point_a, name), b = perf_spread_of(point_b, name);

		if (is_compared(name) && a.count && b.count)
			json_array_append_new(json_object_get(diff, "figures"),
					      json_pack("{s:o, s:s, s:f, s:f, s:f, s:f, s:s}", "point",
							label_of(point_a), "name", name, "a", a.median, "b", b.median,
							"range_a", a.max - a.min, "range_b", b.max - b.min, "verdict",
							verdict(name, &a, &b)));
	}
}

static json_t *compare(const json_t *points_a, const json_t *points_b)
{
	json_t *diff = json_pack("{s:O, s:{}, s:[], s:[]}", "noisy_hosts", noisy_hosts, "settings", "figures",
				 "unmatched"),
	       *point;
	size_t i;

	json_array_foreach(points_a, i, point) {
		const json_t *other = perf_point_find(points_b, json_array_get(point, 0));

		if (other)
			compare_point(point, other, diff);
		else
			json_array_append_new(json_object_get(diff, "unmatched"), label_of(point));
	}
	json_array_foreach(points_b, i, point)
		if (!perf_point_find(points_a, json_array_get(point, 0)))
			json_array_append_new(json_object_get(diff, "unmatched"), label_of(point));
	return diff;
}

static const int widths[] = {-30, 9, 9, 8, 7, 0};

static void print_figure(const json_t *figure)
{
	double a = real_field(figure, "a"), b = real_field(figure, "b");
	double range = fmax(real_field(figure, "range_a"), real_field(figure, "range_b"));
	char name[64], text_a[PERF_TEXT], text_b[PERF_TEXT], change[32] = "", spread[32] = "";
	enum perf_unit unit = perf_unit_of(to_ascii(text_field(figure, "name"), name, sizeof name));

	if (a != 0) {
		snprintf(change, sizeof change, "%+.1f %%", 100 * (b - a) / fabs(a));
		snprintf(spread, sizeof spread, "%.1f %%", 100 * range / fabs(a));
	}
	print_columns(widths, "  %s\t%s\t%s\t%s\t%s\t%s", name, perf_format(unit, a, text_a),
		      perf_format(unit, b, text_b), change, spread, text_field(figure, "verdict"));
}

static void print_diff(const json_t *diff)
{
	unsigned int better = 0, worse = 0, unknown = 0;
	const char *name, *point = "";
	json_t *value;
	size_t i;

	perf_noise_warn(stdout, noisy_hosts);
	json_object_foreach(json_object_get(diff, "settings"), name, value) {
		printf("%s differs: ", name);
		dump_json(json_incref(value), 0);
	}
	json_array_foreach(json_object_get(diff, "figures"), i, value) {
		if (strcmp(point, text_field(value, "point")) != 0)
			print_columns(widths, "%s\tA\tB\tchange\tspread", point = text_field(value, "point"));
		print_figure(value);
		better += strcmp(text_field(value, "verdict"), "better") == 0;
		worse += strcmp(text_field(value, "verdict"), "worse") == 0;
		unknown += strcmp(text_field(value, "verdict"), "spread unknown") == 0;
	}
	json_array_foreach(json_object_get(diff, "unmatched"), i, value)
		printf("in one file only: %s\n", json_string_value(value));
	if (unknown < json_array_size(json_object_get(diff, "figures")))
		printf("beyond the spread: %u better, %u worse\n", better, worse);
	if (unknown)
		printf("the spread takes %d runs in each file: %s\n", RUNS_MIN,
		       strncmp(point, "cluster", strlen("cluster")) == 0 ? "append more with >>"
									 : "measure with --repeat 5");
}

int perf_diff(const char *path_a, const char *path_b, bool json)
{
	json_t *a = NULL, *b = NULL, *diff = NULL;
	int rc;

	noisy_hosts = json_object();
	rc = read_points(path_a, &a) ?: read_points(path_b, &b);
	if (rc == 0)
		diff = compare(a, b);
	if (rc == 0 && !json_array_size(json_object_get(diff, "figures")))
		rc = weft_set_error(WEFT_EINVAL, "%s and %s have no test, size and rate in common", path_a, path_b);
	if (rc == 0 && json)
		dump_json(json_incref(diff), JSON_INDENT(2));
	else if (rc == 0)
		print_diff(diff);
	json_decref(diff);
	json_decref(a);
	json_decref(b);
	return rc < 0 ? command_fail() : 0;
}
