/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft analyze`: runs weftd's anomaly detection and forecasts on a recorded series.
 */
#include "analysis.h"
#include "common/cluster.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <weft/config_yaml.h>

#define FILE_BYTES_MAX (256 << 20)
#define HOUR_S 3600
#define DAY_S 86400

enum {
	KEY_JSON = 0x200,
	KEY_SAMPLES,
	KEY_HORIZON,
	KEY_LIMIT,
	KEY_THRESHOLD,
	KEY_TIME_COLUMN,
	KEY_SEPARATOR,
	KEY_DECIMAL,
	KEY_DATE_ORDER,
	KEY_TIME_UNIT,
	KEY_DUPLICATES
};

struct analyze_command {
	const char *file, *svg;
	char limit_unit[CELL_UNIT_BYTES];
	bool json, lists_samples;
	struct csv_options csv;
	struct series_analysis analysis;
};

/* The position of word, from 1, among choices with ", " between them. */
static int choose(const char *option, const char *word, const char *choices)
{
	const char *at = choices;

	for (int position = 1; *at; position++) {
		size_t len = strcspn(at, ",");

		if (strlen(word) == len && strncmp(at, word, len) == 0)
			return position;
		at += len + strspn(at + len, ", ");
	}
	usage_error("%s: '%.40s' is not one of %s", option, word, choices);
}

static double parse_positive(const char *option, const char *text)
{
	char *end;
	double value = strtod(text, &end);

	if (*end || !(value > 0 && isfinite(value)))
		usage_error("%s: '%.40s' is not a number above 0", option, text);
	return value;
}

static error_t parse_format(int key, const char *arg, struct csv_options *csv)
{
	if (key == 'c')
		csv->column = arg;
	else if (key == KEY_TIME_COLUMN)
		csv->time_column = arg;
	else if (key == KEY_SEPARATOR)
		csv->separator = ",;\t| "[choose("--separator", arg, "comma, semicolon, tab, pipe, space") - 1];
	else if (key == KEY_DECIMAL)
		csv->decimal = ".,"[choose("--decimal", arg, "point, comma") - 1];
	else if (key == KEY_DATE_ORDER)
		csv->date_order = (enum date_order)choose("--date-order", arg, "dmy, mdy, ymd");
	else if (key == KEY_TIME_UNIT)
		csv->time_unit = (enum time_unit)choose("--time-unit", arg, "s, ms, us, ns, excel");
	else if (key == KEY_DUPLICATES)
		csv->averages_duplicates = true;
	else
		return ARGP_ERR_UNKNOWN;
	return 0;
}

static error_t parse(int key, char *arg, struct argp_state *state)
{
	struct analyze_command *command = state->input;

	switch (key) {
	case KEY_SAMPLES:
		command->lists_samples = command->json = true;
		return 0;
	case KEY_JSON:
		command->json = true;
		return 0;
	case 'o':
		command->svg = arg;
		return 0;
	case KEY_HORIZON:
		command->analysis.horizon_s = (double)parse_duration("--horizon", arg) / 1e9;
		if (command->analysis.horizon_s < 1)
			usage_error("--horizon must be at least 1s");
		return 0;
	case KEY_LIMIT:
		if (strchr(arg, ',') || !cell_number(arg, '.', &command->analysis.limit, command->limit_unit) ||
		    command->analysis.limit <= 0)
			command->analysis.limit = parse_positive("--limit", arg);
		return 0;
	case KEY_THRESHOLD:
		command->analysis.threshold = parse_positive("--threshold", arg);
		return 0;
	case ARGP_KEY_ARG:
		if (command->file)
			usage_error("unexpected argument '%s'", arg);
		command->file = arg;
		return 0;
	case ARGP_KEY_NO_ARGS:
		usage_error("which file? Name a CSV file of times and values, or - for standard input");
	default:
		return parse_format(key, arg, &command->csv);
	}
}

static int read_file(struct analyze_command *command)
{
	struct weft_yaml file = {0};
	int rc = read_whole_file(command->file, FILE_BYTES_MAX, &file);

	rc = rc ?: csv_read(file.text, file.len_bytes, &command->csv, &command->analysis.series);
	free((char *)file.text);
	return rc;
}

static int by_value(const void *left, const void *right)
{
	return (*(const double *)left > *(const double *)right) - (*(const double *)left < *(const double *)right);
}

/* The median of up to 1,001 intervals spread over the series. */
static double usual_interval(const struct csv_series *series)
{
	double intervals_s[1001];
	size_t count = 0;

	for (size_t i = 1; i < series->count; i += series->count / 1000 + 1)
		intervals_s[count++] = series->samples[i].time_s - series->samples[i - 1].time_s;
	qsort(intervals_s, count, sizeof *intervals_s, by_value);
	return count ? intervals_s[(count - 1) / 2] : HOUR_S;
}

static int analyze(struct series_analysis *analysis)
{
	const struct csv_series *series = &analysis->series;
	struct anomaly_detector detector;
	struct forecast forecast;
	double stretch;

	analysis->results = calloc(series->count, sizeof *analysis->results);
	if (!analysis->results)
		return weft_set_error(WEFT_ENOMEM, "no memory for the results");
	analysis->interval_s = usual_interval(series);
	analysis->horizon_s = fmax(analysis->horizon_s > 0 ? analysis->horizon_s : HOUR_S, analysis->interval_s);
	/* The longest trend line has too few samples unless they are at most a day apart. */
	stretch = fmax(1, analysis->interval_s / DAY_S);
	weft__anomaly_init(&detector, fmax(HOUR_S, analysis->interval_s));
	weft__forecast_init(&forecast, analysis->horizon_s);
	for (size_t i = 0; i < series->count; i++) {
		const struct csv_sample *at = &series->samples[i];

		weft__anomaly_add(&detector, at->time_s, at->value, analysis->threshold, &analysis->results[i].anomaly);
		weft__forecast_add(&forecast, at->time_s, at->value);
		analysis->results[i].forecast = weft__forecast_predict(&forecast, analysis->horizon_s);
		weft__limit_add(&analysis->limit_watch, at->time_s / stretch, at->value, analysis->limit);
	}
	analysis->limit_watch.remaining_s *= stretch;
	analysis->error = forecast.error;
	analysis->forecast_count = (size_t)fmin(round(analysis->horizon_s / analysis->interval_s), FORECAST_POINTS_MAX);
	for (size_t i = 0; i < analysis->forecast_count; i++) {
		double ahead_s = analysis->horizon_s * (double)(i + 1) / (double)analysis->forecast_count;

		analysis->forecast[i] = (struct csv_sample){forecast.time_s + ahead_s,
							    weft__forecast_predict(&forecast, ahead_s)};
	}
	return 0;
}

static json_t *json_time(double time_s)
{
	char text[TIME_TEXT_BYTES];

	return json_string(time_to_text(time_s, text));
}

/* Each anomaly with its first and last unusual sample, and the one with the highest score. */
static json_t *list_anomalies(const struct series_analysis *analysis)
{
	const struct sample_result *results = analysis->results;
	const struct csv_sample *samples = analysis->series.samples;
	json_t *list = json_array();

	for (size_t first = 0; first < analysis->series.count; first++) {
		size_t peak = first, last = first;

		if (results[first].anomaly.change != ANOMALY_BEGAN)
			continue;
		for (size_t i = first; i < analysis->series.count && results[i].anomaly.change != ANOMALY_ENDED; i++) {
			last = results[i].anomaly.score > analysis->threshold ? i : last;
			peak = results[i].anomaly.score > results[peak].anomaly.score ? i : peak;
		}
		json_array_append_new(list,
				      json_pack("{so so so ss ss sf sf sf}", "start", json_time(samples[first].time_s),
						"end", json_time(samples[last].time_s), "peak",
						json_time(samples[peak].time_s), "kind", results[peak].anomaly.kind,
						"direction", results[peak].anomaly.is_high ? "high" : "low", "value",
						samples[peak].value, "expected", results[peak].anomaly.expected,
						"score", results[peak].anomaly.score));
	}
	return list;
}

static json_t *report(const struct series_analysis *analysis, bool lists_samples)
{
	const struct csv_series *series = &analysis->series;
	const struct limit_watch *watch = &analysis->limit_watch;
	json_t *forecast = json_array(), *samples = lists_samples ? json_array() : NULL, *limit = NULL;
	double end_s = series->samples[series->count - 1].time_s;

	for (const struct csv_sample *at = analysis->forecast; at < analysis->forecast + analysis->forecast_count; at++)
		json_array_append_new(forecast,
				      json_pack("{so sf}", "time", json_time(at->time_s), "value", at->value));
	for (size_t i = 0; samples && i < series->count; i++)
		json_array_append_new(samples,
				      json_pack("{sf sf sf so*}", "unix_time", series->samples[i].time_s, "value",
						series->samples[i].value, "score", analysis->results[i].anomaly.score,
						"forecast", json_real(analysis->results[i].forecast)));
	if (analysis->limit > 0)
		limit = json_pack("{sf sb so?}", "value", analysis->limit, "warning", watch->is_warning, "reached",
				  isfinite(watch->remaining_s) ? json_time(end_s + watch->remaining_s) : NULL);
	return json_pack("{ss ss sI sI sI sI so so sf so sf so so? so* so*}", "column", series->name, "unit",
			 series->unit, "count", (json_int_t)series->count, "missing", (json_int_t)series->missing,
			 "duplicates", (json_int_t)series->duplicates, "ignored", (json_int_t)series->ignored, "start",
			 json_time(series->samples[0].time_s), "end", json_time(end_s), "interval_s",
			 analysis->interval_s, "anomalies", list_anomalies(analysis), "horizon_s", analysis->horizon_s,
			 "forecast", forecast, "forecast_error", json_real(analysis->error), "limit", limit, "samples",
			 samples);
}

static void print_report(const struct series_analysis *analysis, const json_t *result)
{
	const json_t *anomalies = json_object_get(result, "anomalies"), *limit = json_object_get(result, "limit");
	const struct csv_sample *last = &analysis->forecast[analysis->forecast_count - 1];
	const struct csv_series *series = &analysis->series;
	json_t *table = table_new("ANOMALY FROM\tTO\tKIND\t>VALUE\t>EXPECTED\t>SCORE");
	char time[TIME_TEXT_BYTES];

	printf("%s: %zu samples, one every %g s, from %s to %s\n", series->name, series->count, analysis->interval_s,
	       text_field(result, "start"), text_field(result, "end"));
	if (*series->unit)
		printf("Values are in %s.\n", series->unit);
	if (series->missing + series->duplicates + series->ignored > 0)
		printf("Rows without a value: %zu. Duplicate times, averaged: %zu. Rows ignored after the data: %zu.\n",
		       series->missing, series->duplicates, series->ignored);
	putchar('\n');
	plot_text(analysis, stdout);
	if (series->count <= ANOMALY_WARM_UP)
		printf("\nAnomaly detection needs more than %d samples.\n", ANOMALY_WARM_UP);
	else if (json_array_size(anomalies) == 0)
		puts("\nNo anomalies.");
	else
		putchar('\n');
	for (size_t i = 0; i < json_array_size(anomalies); i++) {
		const json_t *at = json_array_get(anomalies, i);

		table_row(table, "%s\t%s\t%s %s\t%.5g\t%.5g\t%.2f", text_field(at, "start"), text_field(at, "end"),
			  text_field(at, "direction"), text_field(at, "kind"), real_field(at, "value"),
			  real_field(at, "expected"), real_field(at, "score"));
	}
	table_print(table, 1);
	printf("\nForecast for %s: %.6g", time_to_text(last->time_s, time), last->value);
	if (isnan(analysis->error))
		puts(" (the last value: the series is too short for more)");
	else
		printf(" (recent forecasts were off by %.3g on average)\n", analysis->error);
	if (limit && series->samples[series->count - 1].value >= analysis->limit)
		printf("The series has already reached the limit of %g.\n", analysis->limit);
	else if (*text_field(limit, "reached"))
		printf("The limit of %g is reached at %s.\n", analysis->limit, text_field(limit, "reached"));
	else if (limit)
		printf("No steady trend reaches the limit of %g soon%s.\n", analysis->limit,
		       analysis->limit_watch.is_warning ? ", but the series is or was just close to it" : "");
}

static int write_svg(const struct series_analysis *analysis, const char *path)
{
	FILE *file = fopen(path, "we");

	if (file) {
		bool has_failed;

		plot_svg(analysis, file);
		has_failed = ferror(file);
		if (fclose(file) == 0 && !has_failed)
			return 0;
	}
	return weft_set_error(WEFT_EINVAL, "cannot write %s: %s", path, strerror(errno));
}

int command_analyze(int argc, char **argv)
{
	static const struct argp_option options[] = {
		{"horizon", KEY_HORIZON, "TIME", 0, "how far ahead to forecast (default: 1h)", 0},
		{"limit", KEY_LIMIT, "VALUE", 0, "predict when the series will rise to VALUE", 0},
		{"threshold", KEY_THRESHOLD, "SCORE", 0, "the score above which a sample is an anomaly (default: 0.2)",
		 0},
		{"output", 'o', "FILE", OPTION_EXACT, "also write the plot to FILE", 0},
		{"svg", 0, "FILE", OPTION_ALIAS, NULL, 0},
		{"json", KEY_JSON, NULL, 0, "print JSON", 0},
		{"samples", KEY_SAMPLES, NULL, 0, "print JSON with each sample's score and forecast", 0},
		{"column", 'c', "COLUMN", 0, "the column of values, by name or number", 0},
		{"time-column", KEY_TIME_COLUMN, "COLUMN", 0, "the column of times", 0},
		{"separator", KEY_SEPARATOR, "NAME", 0, "comma, semicolon, tab, pipe or space", 0},
		{"decimal", KEY_DECIMAL, "MARK", 0, "point or comma", 0},
		{"date-order", KEY_DATE_ORDER, "ORDER", 0, "dmy, mdy or ymd", 0},
		{"time-unit", KEY_TIME_UNIT, "UNIT", 0, "of times that are numbers: s, ms, us, ns or excel", 0},
		{"average-duplicates", KEY_DUPLICATES, NULL, 0, "average rows with the same time, however many", 0},
		{0},
	};
	static const struct argp argp = {
		options, parse, "FILE",
		.doc = "Finds anomalies in a CSV file of times and values, forecasts it and plots it. FILE - is standard "
		       "input.\vExit status: 0 analyzed, with or without anomalies; 1 the file is unreadable or ambiguous; "
		       "2 usage error."};
	struct analyze_command command = {.analysis.threshold = ANOMALY_THRESHOLD};
	int rc;

	parse_arguments(&argp, argc, argv, &command);
	rc = read_file(&command);
	if (rc == 0 && *command.limit_unit &&
	    (command.analysis.limit *= cell_unit_factor(command.limit_unit, command.analysis.series.unit)) == 0)
		usage_error("--limit: '%s' cannot be converted to the file's unit", command.limit_unit);
	rc = rc ?: analyze(&command.analysis);
	if (rc == 0 && command.svg)
		rc = write_svg(&command.analysis, command.svg);
	if (rc == 0) {
		json_t *result = report(&command.analysis, command.lists_samples);

		if (command.json) {
			print_json_line(result);
		} else {
			print_report(&command.analysis, result);
			json_decref(result);
		}
	}
	free(command.analysis.results);
	free(command.analysis.series.samples);
	return rc < 0 ? command_fail() : 0;
}
