/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a time series from CSV as spreadsheets and monitoring tools write it (docs/observe/anomalies.md). No I/O.
 */
#ifndef ANALYZE_CSV_H
#define ANALYZE_CSV_H

#include <stdbool.h>
#include <stddef.h>

#define CELL_UNIT_BYTES 16

enum date_order { DATE_DETECT, DATE_DMY, DATE_MDY, DATE_YMD };
enum time_unit { TIME_DETECT, TIME_S, TIME_MS, TIME_US, TIME_NS, TIME_EXCEL };

/* What is zero is detected. */
struct csv_options {
	const char *column, *time_column; /* a name, or a number from 1 */
	char separator, decimal;
	enum date_order date_order;
	enum time_unit time_unit;
	bool averages_duplicates; /* even if many rows share their time with another value */
};

struct csv_sample {
	double time_s, value; /* since 1970, UTC */
};

struct csv_series {
	struct csv_sample *samples; /* at least one, by rising time; the caller frees them */
	size_t count;
	size_t missing, duplicates, ignored; /* rows without a value, with another row's time, and after the data */
	char name[64];                       /* of the column, as printable UTF-8 */
	char unit[CELL_UNIT_BYTES];          /* of all samples, likewise: the smallest in the file */
};

/* Borrows data. -WEFT_EINVAL, with the line and the option that settles it; -WEFT_ENOMEM. */
int csv_read(const void *data, size_t len_bytes, const struct csv_options *options, struct csv_series *out);

/* ---- table.c ---- */

struct csv_row {
	size_t line, count; /* without empty cells at the end */
	char **cells;
};

struct csv_table {
	char *text, **cells;
	struct csv_row *rows; /* without empty ones and comments */
	size_t count;
	char separator;
};

/* Decodes and splits. separator 0: detect it. The caller frees the table, also after an error. */
int csv_table_read(const void *data, size_t len_bytes, char separator, struct csv_table *table);
void csv_table_free(struct csv_table *table);

/* ---- sadf.c ---- */

/* A reboot or a comment, which may come before the header. */
bool sadf_is_note(const struct csv_row *row);
bool sadf_is_header(const struct csv_row *row);
/* The name of the column that tells CPUs or devices apart, or NULL. */
const char *sadf_device_column(const struct csv_row *header);
/* Keeps only the report that has the column, or else the first. Leaves other tables alone. -WEFT_EINVAL. */
int sadf_select_report(struct csv_table *table, const char *column);

/* ---- cell.c ---- */

/* A date with an optional time and zone. DATE_DETECT accepts any order, and so only tells whether it is a date. */
bool cell_date(const char *text, enum date_order order, double *time_s);
/* Whether anybody writes dates of this form in this order: nobody puts the month first in 01.02.2024. */
bool cell_order_is_usual(const char *text, enum date_order order);
bool cell_is_time_of_day(const char *text);
/* unit gets what stands around the number, such as "%". A multiplier such as K is applied to the value instead. */
bool cell_number(const char *text, char decimal, double *value, char unit[CELL_UNIT_BYTES]);
/* What turns a value in one unit into the other: 1000 from ms to us. 0: they measure different things. */
double cell_unit_factor(const char *from, const char *to);
bool cell_is_number(const char *text);
bool cell_is_missing(const char *text);

#endif
