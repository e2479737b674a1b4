/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From a table to a series: finds the header and the columns, and settles each column's format from all of its cells.
 */
#include "csv.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define COLUMNS_MAX 1024
#define DETECTION_ROWS 1000
#define EPOCH_MIN 1e8 /* 1973: a smaller number is not taken for a Unix time unless the options say so */
#define NONE ((size_t)-1)
#define refuse(...) weft_set_error(WEFT_EINVAL, __VA_ARGS__)

struct csv_reader {
	struct csv_options options;  /* with what has been detected */
	struct csv_row *first, *end; /* the data */
	const struct csv_row *header;
	size_t columns, time_column, value_column;
	bool has_dates, has_time_of_day; /* the latter: in the column after the date */
	char separator, time_text[128];
};

static const char *cell(const struct csv_row *row, size_t column)
{
	return row && column < row->count ? row->cells[column] : "";
}

/* For messages: a file may hold control characters, and text that is not UTF-8. The result lasts until the next call. */
static const char *printable(const char *text)
{
	static char out[64];
	size_t len = 0;

	while (*text && len < sizeof out - 4) {
		unsigned char lead = (unsigned char)text[0], next = (unsigned char)text[1];
		bool is_two = lead >= 0xc2 && lead < 0xe0 && next >= (lead == 0xc2 ? 0xa0 : 0x80) && next < 0xc0;
		bool is_three = lead > 0xe0 && lead < 0xed && (next & 0xc0) == 0x80 && (text[2] & 0xc0) == 0x80;
		size_t size = is_three ? 3 : 1 + is_two;

		memcpy(out + len, size > 1 || (lead >= ' ' && lead < 0x7f) ? text : "?", size);
		len += size;
		text += size;
	}
	out[len] = 0;
	return out;
}

static bool is_date(const char *text)
{
	double time_s;

	return cell_date(text, DATE_DETECT, &time_s);
}

static bool is_epoch(const char *text)
{
	return cell_is_number(text) && strtod(text, NULL) >= EPOCH_MIN;
}

static size_t count_cells(const struct csv_reader *reader, size_t column, bool (*test)(const char *))
{
	size_t count = 0;

	for (const struct csv_row *row = reader->first; row < reader->end && count < DETECTION_ROWS; row++)
		count += column < row->count && test(row->cells[column]);
	return count;
}

/* A column by its number, or by its name in one of the rows. */
static size_t find_column(const struct csv_reader *reader, const struct csv_row *from, const struct csv_row *to,
			  const char *name)
{
	char *end;
	size_t number = strtoul(name, &end, 10);

	for (const struct csv_row *row = from; row && row <= to; row++)
		for (size_t i = 0; i < row->count; i++)
			if (strcasecmp(row->cells[i], name) == 0)
				return i;
	return !*end && number >= 1 && number <= reader->columns ? number - 1 : NONE;
}

/*
 * InfluxDB's _time, which follows its annotations and the query's range; else the first column of dates; else the one
 * called time; else the first of Unix times; else the first.
 */
static size_t detect_time_column(const struct csv_reader *reader)
{
	size_t rows = (size_t)fmin((double)(reader->end - reader->first), DETECTION_ROWS), most = rows / 4;
	size_t best = find_column(reader, reader->first, reader->first + (size_t)fmin((double)rows - 1, 4), "_time");

	if (best != NONE)
		return best;
	for (size_t i = 0; i < reader->columns; i++) {
		size_t dates = count_cells(reader, i, is_date);

		if (dates > most + (best == NONE ? 0 : most)) {
			most = dates;
			best = i;
		}
	}
	if (best == NONE)
		best = find_column(reader, reader->first, reader->first, "timestamp");
	if (best == NONE)
		best = find_column(reader, reader->first, reader->first, "time");
	for (size_t i = 0; best == NONE && i < reader->columns; i++)
		if (count_cells(reader, i, is_epoch) > rows / 4)
			best = i;
	return best == NONE ? 0 : best;
}

static bool is_data(const struct csv_reader *reader, const struct csv_row *row)
{
	const char *time = cell(row, reader->time_column);
	bool has_value = false;

	if (reader->header && (reader->has_dates ? is_date(time) : cell_is_number(time)))
		return true;
	for (size_t i = 0; i < row->count; i++)
		has_value |= i != reader->time_column && cell_is_number(row->cells[i]);
	return has_value && (reader->has_dates ? strpbrk(time, "0123456789") && strpbrk(time, "-/.: T") &&
							 (is_date(time) || (*time >= '0' && *time <= '9'))
					       : cell_is_number(time));
}

static bool names_values(const struct csv_reader *reader, const struct csv_row *row)
{
	const char *name = reader->options.column ?: "value";

	return !cell_is_number(name) && find_column(reader, row, row, name) != NONE;
}

/* Narrows the rows to the data. The header is the row before it that names the values, or else the last with several cells. */
static int find_data(struct csv_reader *reader, struct csv_series *series)
{
	const char *name = reader->options.time_column;

	for (const struct csv_row *row = reader->first; row < reader->end; row++)
		reader->columns = row->count > reader->columns ? row->count : reader->columns;
	if (reader->columns == 0)
		return refuse("the file is empty");
	if (reader->columns > COLUMNS_MAX)
		return refuse("the file has more than %d columns: each sample must be a row", COLUMNS_MAX);
	reader->time_column = name ? find_column(reader, reader->first, reader->end - 1, name)
				   : detect_time_column(reader);
	if (reader->time_column == NONE)
		return refuse("--time-column: there is no column \"%s\"", printable(name));
	reader->has_dates = count_cells(reader, reader->time_column, is_date) >
			    count_cells(reader, reader->time_column, cell_is_number);
	for (; reader->first < reader->end && !is_data(reader, reader->first); reader->first++)
		if (reader->first->count > 1 && !(reader->header && names_values(reader, reader->header)))
			reader->header = reader->first;
	if (reader->first == reader->end)
		return refuse("no row has a time and a number, as in \"2024-03-01 14:05:00,1.5\"; the last begins with "
			      "\"%s\". See --separator and --time-column",
			      printable(cell(reader->end - 1, 0)));
	for (; !is_data(reader, reader->end - 1); reader->end--)
		series->ignored++;
	reader->has_time_of_day = reader->has_dates && !strchr(cell(reader->first, reader->time_column), ':') &&
				  cell_is_time_of_day(cell(reader->first, reader->time_column + 1));
	return 0;
}

static int find_value_column(struct csv_reader *reader)
{
	const char *name = reader->options.column;
	size_t found = 0, len = 0;
	char list[160] = "";

	reader->value_column = find_column(reader, reader->header, reader->header, name ?: "value");
	if (!name && reader->value_column == NONE)
		reader->value_column = find_column(reader, reader->header, reader->header, "_value");
	if (reader->value_column != NONE && reader->value_column != reader->time_column)
		return 0;
	for (size_t i = 0; i < reader->columns; i++) {
		if (i == reader->time_column || count_cells(reader, i, cell_is_number) == 0)
			continue;
		reader->value_column = i;
		if (len < sizeof list)
			len += (size_t)snprintf(list + len, sizeof list - len, "%s%zu \"%s\"", found ? ", " : "", i + 1,
						printable(cell(reader->header ?: reader->first, i)));
		found++;
	}
	if (name)
		return refuse("--column: \"%s\" is not one of the columns with numbers: %s", printable(name), list);
	if (found == 0)
		return refuse("no column besides the times has numbers");
	if (found > 1)
		return refuse("several columns have numbers: choose one with --column, by name or number: %s", list);
	return 0;
}

/* Several hosts seldom sample at the same instant, so repeated times alone do not reveal a file with several series. */
static int check_one_series(const struct csv_reader *reader)
{
	const char *const labels[] = {"host",       "hostname",
				      "# hostname", "instance",
				      "node",       "server",
				      "series",     "metric",
				      "_field",     sadf_device_column(reader->header)};

	for (size_t i = 0; i < sizeof labels / sizeof *labels && labels[i]; i++) {
		size_t column = find_column(reader, reader->header, reader->header, labels[i]);
		const char *first = cell(reader->first, column);

		if (column == NONE || column == reader->value_column || !*first)
			continue;
		for (const struct csv_row *row = reader->first; row < reader->end; row++)
			if (*cell(row, column) && strcmp(cell(row, column), first) != 0 && is_data(reader, row))
				return refuse("line %zu has another %s, \"%s\", so the file holds several series: "
					      "export one, or give --average-duplicates to merge them",
					      row->line, labels[i], printable(cell(row, column)));
	}
	return 0;
}

/* Joins a date and a time of day that have a column each. The result lasts until the next call. */
static const char *time_text(struct csv_reader *reader, const struct csv_row *row)
{
	const char *next = cell(row, reader->time_column + 2);
	bool has_suffix = strcasecmp(next, "am") == 0 || strcasecmp(next, "pm") == 0;

	if (!reader->has_time_of_day)
		return cell(row, reader->time_column);
	snprintf(reader->time_text, sizeof reader->time_text, "%.60s %.60s%.2s", cell(row, reader->time_column),
		 cell(row, reader->time_column + 1), has_suffix ? next : "");
	return reader->time_text;
}

/* An order is possible if it reads every date. Two that are possible and differ are ambiguous. */
static int detect_date_order(struct csv_reader *reader)
{
	static const char *const names[] = {"", "dmy", "mdy", "ymd"};
	enum date_order chosen = DATE_DETECT, furthest = DATE_DMY;
	const struct csv_row *furthest_row = reader->first;

	for (enum date_order order = DATE_DMY; order <= DATE_YMD; order++) {
		const struct csv_row *row, *differs = NULL;
		bool is_usual = false;

		for (row = reader->first; row < reader->end; row++) {
			const char *text = time_text(reader, row);
			double time_s, other_s;

			if (cell_date(text, order, &time_s))
				is_usual |= cell_order_is_usual(text, order);
			else if (is_date(text))
				break;
			else
				continue;
			if (chosen && !differs && cell_date(text, chosen, &other_s) && other_s != time_s)
				differs = row;
		}
		if (row > furthest_row) {
			furthest_row = row;
			furthest = order;
		}
		if (row < reader->end || !is_usual)
			continue;
		if (differs)
			return refuse("line %zu: the date \"%s\" is ambiguous: give --date-order=%s or --date-order=%s",
				      differs->line, printable(time_text(reader, differs)), names[chosen],
				      names[order]);
		chosen = order;
	}
	reader->options.date_order = chosen ?: furthest;
	return 0;
}

/* The first number that only one mark can read decides. 1.234 and 1,234 can be read with both. */
static int detect_decimal(struct csv_reader *reader)
{
	const struct csv_row *ambiguous = NULL;
	char unit[CELL_UNIT_BYTES];

	for (const struct csv_row *row = reader->first; row < reader->end; row++) {
		const char *text = cell(row, reader->value_column);
		double point = 0, comma = 0;
		bool has_point = cell_number(text, '.', &point, unit), has_comma = cell_number(text, ',', &comma, unit);

		if (has_point != has_comma) {
			reader->options.decimal = has_point ? '.' : ',';
			return 0;
		}
		if (has_point && point != comma && !ambiguous && (reader->separator != ',' || strchr(text, ',')))
			ambiguous = row;
	}
	if (ambiguous)
		return refuse("line %zu: the number \"%s\" is ambiguous: give --decimal=point or --decimal=comma",
			      ambiguous->line, printable(cell(ambiguous, reader->value_column)));
	reader->options.decimal = '.';
	return 0;
}

static int read_time(struct csv_reader *reader, const struct csv_row *row, double *time_s)
{
	static const double per_s[] = {[TIME_S] = 1, [TIME_MS] = 1e3, [TIME_US] = 1e6, [TIME_NS] = 1e9};
	const char *text = time_text(reader, row);
	enum time_unit unit = reader->options.time_unit;
	char suffix[CELL_UNIT_BYTES];
	double number;

	if (reader->has_dates && cell_date(text, reader->options.date_order, time_s))
		return 0;
	if (reader->has_dates ||
	    !(cell_number(text, '.', &number, suffix) || cell_number(text, ',', &number, suffix)) ||
	    (*suffix && strcmp(suffix, ":") != 0)) /* rrdtool ends its times with a colon */
		return refuse(
			"line %zu: \"%s\" is not a time like the others: write it as 2024-03-01T14:05:00+01:00, or "
			"see --date-order",
			row->line, printable(text));
	/* A spreadsheet shows long numbers as 1.71E+12, and saves them so. 20240301140500 is a date, and no Unix time. */
	if (!unit &&
	    (number < EPOCH_MIN || (strpbrk(text, "eE") && strlen(text) < 12) || (number > 1e13 && number < 1e14)))
		return refuse("line %zu: the time \"%s\" is ambiguous: give --time-unit=s, ms, us, ns or excel",
			      row->line, printable(text));
	if (!unit)
		unit = number < 1e11 ? TIME_S : number < 1e14 ? TIME_MS : number < 1e17 ? TIME_US : TIME_NS;
	*time_s = unit == TIME_EXCEL ? round((number - 25569) * 86400) : number / per_s[unit];
	if (*time_s < -3e9 || *time_s > 2e11)
		return refuse("line %zu: the time \"%s\" is out of range: see --time-unit", row->line, printable(text));
	return 0;
}

/* Where spaces separate the cells, a unit is a cell of its own. */
static bool read_value(const struct csv_reader *reader, const struct csv_row *row, double *value, char *unit)
{
	static const char *const known[] = {"", "s", "B", "B/s", "b/s"};
	const char *text = cell(row, reader->value_column), *next = cell(row, reader->value_column + 1);
	char joined[160];

	if (reader->separator == ' ' && !strpbrk(next, "0123456789") &&
	    (!reader->header || row->count - reader->has_time_of_day > reader->header->count)) {
		snprintf(joined, sizeof joined, "%.128s %.16s", text, next);
		for (size_t i = 0; i < sizeof known / sizeof *known; i++)
			if (cell_number(joined, reader->options.decimal, value, unit) &&
			    cell_unit_factor(unit, known[i]) > 0)
				return true;
	}
	return cell_number(text, reader->options.decimal, value, unit);
}

/* The smallest, so that the order of the rows does not matter. Zeros do not count: Grafana writes 0 s or 0 B among any. */
static void choose_unit(const struct csv_reader *reader, char smallest[CELL_UNIT_BYTES])
{
	char unit[CELL_UNIT_BYTES];
	bool is_first = true;
	double value;

	for (const struct csv_row *row = reader->first; row < reader->end; row++)
		if (read_value(reader, row, &value, unit) && value != 0 &&
		    (is_first || cell_unit_factor(smallest, unit) > 1)) {
			strcpy(smallest, unit);
			is_first = false;
		}
}

static int read_rows(struct csv_reader *reader, struct csv_series *series)
{
	char unit[CELL_UNIT_BYTES], common_unit[CELL_UNIT_BYTES] = "";

	choose_unit(reader, common_unit);
	strcpy(series->unit, printable(common_unit));
	if (*common_unit == '\xb5')
		*series->unit = 'u';
	for (const struct csv_row *row = reader->first; row < reader->end; row++) {
		const char *text = cell(row, reader->value_column);
		struct csv_sample *sample = &series->samples[series->count];
		int rc;

		if (reader->header && !is_data(reader, row) && *text &&
		    strcmp(text, cell(reader->header, reader->value_column)) == 0)
			continue; /* files that were joined repeat their header */
		if (cell_is_missing(text)) {
			series->missing++;
			continue;
		}
		if (reader->header && reader->separator == ',' && row->count > reader->header->count &&
		    cell_is_number(cell(row, reader->value_column + 1)))
			return refuse("line %zu has more cells than the header: put numbers with commas in quotes",
				      row->line);
		rc = read_time(reader, row, &sample->time_s);
		if (rc < 0)
			return rc;
		if (!read_value(reader, row, &sample->value, unit))
			return refuse("line %zu: \"%s\" is not a number with a decimal %s: see --decimal and --column",
				      row->line, printable(text), reader->options.decimal == '.' ? "point" : "comma");
		if (sample->value != 0 && cell_unit_factor(unit, common_unit) == 0)
			return refuse(
				"line %zu: \"%s\" cannot be converted to the unit of the other rows: export unformatted values",
				row->line, printable(text));
		sample->value *= cell_unit_factor(unit, common_unit);
		if (fabs(sample->value) > 1e100)
			return refuse("line %zu: \"%s\" is out of range", row->line, printable(text));
		series->count++;
	}
	return series->count ? 0 : refuse("column %zu has no numbers: see --column", reader->value_column + 1);
}

static int by_time(const void *left, const void *right)
{
	const struct csv_sample *a = left, *b = right;

	return (a->time_s > b->time_s) - (a->time_s < b->time_s);
}

/* Sorts, and replaces samples with the same time by their mean. */
static int merge_duplicates(const struct csv_reader *reader, struct csv_series *series)
{
	size_t kept = 0, conflicts = 0;

	qsort(series->samples, series->count, sizeof *series->samples, by_time);
	for (size_t i = 0, end; i < series->count; i = end) {
		struct csv_sample mean = series->samples[i];

		for (end = i + 1; end < series->count && series->samples[end].time_s == mean.time_s; end++) {
			conflicts += series->samples[end].value != series->samples[i].value;
			mean.value += (series->samples[end].value - mean.value) / (double)(end - i + 1);
		}
		series->samples[kept++] = mean;
	}
	if (conflicts > series->count / 4 && !reader->options.averages_duplicates)
		return refuse("%zu of %zu rows repeat a time with another value, so the file may hold several series: "
			      "export one, or give --average-duplicates",
			      conflicts, series->count);
	series->duplicates = series->count - kept;
	series->count = kept;
	return 0;
}

static int read_table(const struct csv_table *table, const struct csv_options *options, struct csv_series *series)
{
	struct csv_reader reader = {.options = *options,
				    .first = table->rows,
				    .end = table->rows + table->count,
				    .separator = table->separator};
	int rc = find_data(&reader, series) ?: find_value_column(&reader);

	if (rc == 0 && !options->averages_duplicates)
		rc = check_one_series(&reader);
	if (rc == 0 && reader.has_dates && !options->date_order)
		rc = detect_date_order(&reader);
	if (rc == 0 && !options->decimal)
		rc = detect_decimal(&reader);
	if (rc < 0)
		return rc;
	strcpy(series->name,
	       printable(*cell(reader.header, reader.value_column) ? cell(reader.header, reader.value_column)
								   : "value"));
	series->samples = calloc(table->count + 1, sizeof *series->samples);
	if (!series->samples)
		return weft_set_error(WEFT_ENOMEM, "no memory for the samples");
	return read_rows(&reader, series) ?: merge_duplicates(&reader, series);
}

int csv_read(const void *data, size_t len_bytes, const struct csv_options *options, struct csv_series *out)
{
	struct csv_series series = {0};
	struct csv_table table;
	int rc = csv_table_read(data, len_bytes, options->separator, &table) ?: sadf_select_report(&table, options->column) ?: read_table(&table, options, &series);

	csv_table_free(&table);
	if (rc < 0)
		free(series.samples);
	else
		*out = series;
	return rc;
}
