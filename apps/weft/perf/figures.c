/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The figures in results: their units, their spread over repeated runs, and the knee of a load curve.
 */
#include "perf/protocol.h"
#include "perf/sweep.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#define KNEE_THROUGHPUT 0.95 /* of the offered rate */
#define KNEE_LATENCY 5       /* times the lowest median */

enum perf_unit perf_unit_of(const char *name)
{
	static const struct {
		const char *ending;
		enum perf_unit unit;
	} units[] = {{"_ns", PERF_NS},
		     {"_bytes", PERF_BYTES},
		     {"bytes_per_second", PERF_BYTES_PER_SECOND},
		     {"bits_per_second", PERF_BITS_PER_SECOND},
		     {"per_second", PERF_PER_SECOND},
		     {"_percent", PERF_PERCENT},
		     {"_share", PERF_SHARE}};
	size_t len = strcspn(name, ".");

	for (size_t i = 0; i < sizeof units / sizeof *units && strcmp(name + len, ".count") != 0; i++) {
		size_t ending_len = strlen(units[i].ending);

		if (len >= ending_len && strncmp(name + len - ending_len, units[i].ending, ending_len) == 0)
			return units[i].unit;
	}
	return PERF_NO_UNIT;
}

const char *perf_format(enum perf_unit unit, double value, char text[PERF_TEXT])
{
	static const char *const names[][4] = {[PERF_NO_UNIT] = {""},
					       [PERF_NS] = {" ns", " us", " ms", " s"},
					       [PERF_BYTES] = {" B", " KiB", " MiB", " GiB"},
					       [PERF_BYTES_PER_SECOND] = {" B/s", " kB/s", " MB/s", " GB/s"},
					       [PERF_PER_SECOND] = {"/s", " k/s", " M/s", " G/s"},
					       [PERF_PERCENT] = {" %"},
					       [PERF_SHARE] = {""},
					       [PERF_BITS_PER_SECOND] = {" bit/s", " kbit/s", " Mbit/s", " Gbit/s"}};
	double base = unit == PERF_BYTES ? 1024 : 1000;
	unsigned int power = 0;

	/* Sizes stay exact unless they are large, so that two of a sweep never look alike. */
	while (power < 3 && names[unit][power + 1] && fabs(value) >= base - 0.5 &&
	       (unit != PERF_BYTES || fmod(value, base) == 0 || value >= 1e7)) {
		value /= base;
		power++;
	}
	snprintf(text, PERF_TEXT, "%.*g%s", fabs(value) >= 999.5 ? (int)fmin(log10(fabs(value) + 0.5) + 1, 15) : 3,
		 value, names[unit][power]);
	return text;
}

const char *perf_format_field(const json_t *object, const char *name, char text[PERF_TEXT])
{
	const json_t *value = json_object_get(object, name);
	size_t len = 0;

	if (json_is_number(value))
		return perf_format(perf_unit_of(name), json_number_value(value), text);
	for (size_t i = 0; i < json_array_size(value) && len < PERF_TEXT; i++)
		len += (size_t)snprintf(text + len, PERF_TEXT - len, "%s%.0f", i ? "," : "",
					json_number_value(json_array_get(value, i)));
	return len ? text : to_ascii(json_string_value(value) ?: json_is_array(value) ? "any" : "-", text, PERF_TEXT);
}

json_t *perf_flatten(const json_t *result)
{
	json_t *flat = json_object(), *value, *part;
	const char *name, *part_name;
	char path[128];

	json_object_foreach((json_t *)result, name, value) {
		if (!json_is_object(value) && !json_is_array(value))
			json_object_set(flat, name, value);
		json_object_foreach(value, part_name, part)
			if (json_is_number(part) &&
			    snprintf(path, sizeof path, "%s.%s", name, part_name) < (int)sizeof path)
				json_object_set(flat, path, part);
	}
	return flat;
}

static bool has_same(const json_t *a, const json_t *b, const char *name)
{
	return real_field(a, name) == real_field(b, name);
}

json_t *perf_point_find(const json_t *points, const json_t *flat)
{
	for (size_t i = 0; i < json_array_size(points); i++) {
		const json_t *first = json_array_get(json_array_get(points, i), 0);

		if (strcmp(text_field(first, "test"), text_field(flat, "test")) == 0 &&
		    has_same(first, flat, "size_bytes") && has_same(first, flat, "offered_per_second"))
			return json_array_get(points, i);
	}
	return NULL;
}

json_t *perf_points(const json_t *results)
{
	json_t *points = json_array();

	for (size_t i = 0; i < json_array_size(results); i++) {
		json_t *flat = perf_flatten(json_array_get(results, i)), *point = perf_point_find(points, flat);

		if (point)
			json_array_append_new(point, flat);
		else
			json_array_append_new(points, json_pack("[o]", flat));
	}
	return points;
}

static int compare(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

struct perf_spread perf_spread_of(const json_t *point, const char *name)
{
	double *values = calloc(json_array_size(point) + 1, sizeof *values);
	struct perf_spread spread = {0};
	size_t count = 0;

	for (size_t i = 0; values && i < json_array_size(point); i++)
		if (json_is_number(json_object_get(json_array_get(point, i), name)))
			values[count++] = json_number_value(json_object_get(json_array_get(point, i), name));
	if (count) {
		qsort(values, count, sizeof *values, compare);
		spread = (struct perf_spread){count, values[0], values[count / 2] / 2 + values[(count - 1) / 2] / 2,
					      values[count - 1]};
	}
	free(values);
	return spread;
}

double perf_median(const json_t *point, const char *name)
{
	return perf_spread_of(point, name).median;
}

/* The highest rate that is delivered without much queueing. NULL if the size has no curve. */
static json_t *knee_of(const json_t *points, double size_bytes)
{
	double lowest_ns = INFINITY, highest = 0, knee = 0, knee_ns = 0;
	unsigned int count = 0;
	json_t *point;
	size_t i;

	json_array_foreach(points, i, point)
		if (perf_median(point, "size_bytes") == size_bytes)
			lowest_ns = fmin(lowest_ns, perf_median(point, "round_trip_ns.p50"));
	json_array_foreach(points, i, point) {
		double offered = perf_median(point, "offered_per_second"), ns = perf_median(point, "round_trip_ns.p50");

		if (perf_median(point, "size_bytes") != size_bytes)
			continue;
		count++;
		highest = fmax(highest, offered);
		if (offered > knee && perf_median(point, "per_second") >= KNEE_THROUGHPUT * offered &&
		    ns <= KNEE_LATENCY * lowest_ns) {
			knee = offered;
			knee_ns = ns;
		}
	}
	return count < 2 ? NULL
			 : json_pack("{s:I, s:I, s:f, s:b}", "size_bytes", (json_int_t)size_bytes, "offered_per_second",
				     (json_int_t)knee, "median_ns", knee_ns, "saturated", knee < highest);
}

json_t *perf_knees(const json_t *points)
{
	json_t *knees = json_array(), *point;
	double last_bytes = -1;
	size_t i;

	json_array_foreach(points, i, point) {
		double size_bytes = perf_median(point, "size_bytes");

		if (size_bytes != last_bytes)
			json_array_append_new(knees, knee_of(points, size_bytes)); /* NULL adds nothing */
		last_bytes = size_bytes;
	}
	return knees;
}

void perf_knee_print(FILE *file, const json_t *knee)
{
	char size[PERF_TEXT], rate[PERF_TEXT], latency[PERF_TEXT];

	perf_format(PERF_BYTES, (double)perf_json_count(knee, "size_bytes"), size);
	perf_format(PERF_PER_SECOND, (double)perf_json_count(knee, "offered_per_second"), rate);
	perf_format(PERF_NS, real_field(knee, "median_ns"), latency);
	if (!perf_json_count(knee, "offered_per_second"))
		fprintf(file, "%s: the knee is below the lowest rate; try lower ones\n", size);
	else if (flag_field(knee, "saturated"))
		fprintf(file, "%s: the knee is at %s, with a median round trip of %s\n", size, rate, latency);
	else
		fprintf(file, "%s: no knee up to %s; try higher rates\n", size, rate);
}
