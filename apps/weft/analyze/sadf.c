/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The output of `sadf -d`: a report with its own header for each activity, repeated after each reboot.
 */
#include "csv.h"

#include <string.h>
#include <strings.h>
#include <weft/errors.h>

#define FIRST_FIELD 3 /* after the host, interval and time */

bool sadf_is_note(const struct csv_row *row)
{
	return row->count > FIRST_FIELD && strcmp(row->cells[1], "-1") == 0 &&
	       (strncmp(row->cells[FIRST_FIELD], "LINUX-RESTART", 13) == 0 ||
		strncmp(row->cells[FIRST_FIELD], "COM ", 4) == 0);
}

bool sadf_is_header(const struct csv_row *row)
{
	return row->count > FIRST_FIELD && strcmp(row->cells[0], "# hostname") == 0 &&
	       strcmp(row->cells[1], "interval") == 0;
}

const char *sadf_device_column(const struct csv_row *header)
{
	const char *name = header && sadf_is_header(header) ? header->cells[FIRST_FIELD] : "";

	return *name && !name[strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")] ? name : NULL;
}

static bool has_column(const struct csv_row *header, const char *column)
{
	for (size_t i = 0; column && i < header->count; i++)
		if (strcasecmp(header->cells[i], column) == 0)
			return true;
	return false;
}

static bool is_same(const struct csv_row *a, const struct csv_row *b)
{
	for (size_t i = 0; a->count == b->count && i < a->count; i++)
		if (strcmp(a->cells[i], b->cells[i]) != 0)
			return false;
	return a->count == b->count;
}

/* With -h, "[...]" stands for further CPUs or devices, whose cells shift the columns after it. */
static bool is_shifted(const struct csv_row *header, const struct csv_row *row, const char *column)
{
	for (size_t i = 0; column && i < header->count && strcasecmp(header->cells[i], column) != 0; i++)
		if (strstr(header->cells[i], "[...]"))
			return row->count > header->count && has_column(header, column);
	return false;
}

int sadf_select_report(struct csv_table *table, const char *column)
{
	struct csv_row *end = table->rows + table->count, chosen = {0};
	bool is_kept = true;

	for (const struct csv_row *row = table->rows; row < end; row++)
		if (sadf_is_header(row) && (!chosen.count || (!has_column(&chosen, column) && has_column(row, column))))
			chosen = *row;
	table->count = 0;
	for (const struct csv_row *row = table->rows; row < end; row++) {
		if (sadf_is_header(row))
			is_kept = is_same(row, &chosen);
		if (is_kept && is_shifted(&chosen, row, column))
			return weft_set_error(WEFT_EINVAL,
					      "line %zu has more cells than the header: run sadf without -h",
					      row->line);
		if (is_kept)
			table->rows[table->count++] = *row;
	}
	return 0;
}
