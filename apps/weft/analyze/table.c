/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From the bytes of a CSV file to its cells: encoding, line ends, the separator and quotes.
 */
#include "csv.h"

#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>

#define SEPARATORS "\t;|, "   /* the first wins a tie: the later ones also occur within cells */
#define DETECTION_BYTES 65536 /* at the start of the file */

/* Keeps ASCII and replaces each UTF-16 code unit by its UTF-8. Gives the length. */
static size_t from_utf16(const unsigned char *data, size_t len_bytes, bool is_big_endian, char *out)
{
	size_t len = 0;

	for (size_t i = 0; i + 1 < len_bytes; i += 2) {
		unsigned int code = (unsigned int)data[i + !is_big_endian] << 8 | data[i + is_big_endian];

		if (code >= 0x800) {
			out[len++] = (char)(0xe0 | code >> 12);
			out[len++] = (char)(0x80 | (code >> 6 & 0x3f));
		} else if (code >= 0x80) {
			out[len++] = (char)(0xc0 | code >> 6);
		}
		out[len++] = (char)(code < 0x80 ? code : 0x80 | (code & 0x3f));
	}
	return len;
}

/* Makes line ends, spaces and minus signs plain ASCII, and drops byte order marks. */
static void normalize(char *text)
{
	static const char *const pairs[][2] = {
		{"\r\n", "\n"},        {"\r", "\n"},          {"\xef\xbb\xbf", ""},  {"\xc2\xa0", " "},    {"\x1a", ""},
		{"\xe2\x80\xaf", " "}, {"\xe2\x88\x92", "-"}, {"\xe2\x80\x99", "'"}, {"\xe2\x80\x8b", ""},
	};
	const size_t count = sizeof pairs / sizeof *pairs;
	char *to = text;

	for (const char *at = text; *at;) {
		size_t i = 0;

		while (i < count && (*at != *pairs[i][0] || strncmp(at, pairs[i][0], strlen(pairs[i][0])) != 0))
			i++;
		if (i == count) {
			/* After ASCII, this byte is the no-break space of Windows-1252. */
			*to = *at == '\xa0' && to > text && (unsigned char)to[-1] < 0x80 ? (char)' ' : *at;
			to++, at++;
			continue;
		}
		at += strlen(pairs[i][0]);
		if (*pairs[i][1])
			*to++ = *pairs[i][1];
	}
	*to = 0;
}

static int decode(const unsigned char *data, size_t len_bytes, char **out)
{
	bool is_big_endian = len_bytes >= 2 && (data[0] == 0 || (data[0] == 0xfe && data[1] == 0xff));
	bool is_little_endian = len_bytes >= 2 && (data[1] == 0 || (data[0] == 0xff && data[1] == 0xfe));
	char *text = calloc(len_bytes / 2 * 3 + 2, 1);

	*out = text;
	if (!text)
		return weft_set_error(WEFT_ENOMEM, "no memory for the file");
	if (is_big_endian || is_little_endian)
		len_bytes = from_utf16(data, len_bytes, is_big_endian, text);
	else if (len_bytes > 0)
		memcpy(text, data, len_bytes);
	if (strlen(text) != len_bytes)
		return weft_set_error(WEFT_EINVAL, "this is not a text file: unpack it, or save it as CSV");
	normalize(text);
	return 0;
}

/* Unquotes and trims the cell at *next in place. Gives the character that ended it, or '"' if a quote is not closed. */
static char split_cell(char **next, char separator, size_t *line, char **cell)
{
	char *at = *next + strspn(*next, separator == '\t' ? " " : " \t"), *to, end;
	bool is_quoted;

	at += at[0] == '=' && at[1] == '"'; /* how spreadsheets are made to keep text as it is */
	is_quoted = *at == '"';
	at += is_quoted;
	*cell = to = at;
	for (; *at && (is_quoted || (*at != separator && *at != '\n')); at++) {
		*line += *at == '\n';
		if (is_quoted && *at == '"' && at[1] != '"') {
			is_quoted = false;
			continue;
		}
		at += is_quoted && *at == '"';
		*to++ = *at;
	}
	end = *at;
	*next = at + (end != 0);
	while (to > *cell && (to[-1] == ' ' || to[-1] == '\t'))
		to--;
	*to = 0;
	*cell += strspn(*cell, " '");
	return is_quoted ? (char)'"' : end;
}

static int split(const char *text, size_t len_bytes, char separator, struct csv_table *table)
{
	size_t lines = 1, separators = 0, line = 1;
	char *next, **cells, end = 0;

	for (size_t i = 0; i < len_bytes; i++) {
		lines += text[i] == '\n';
		separators += text[i] == separator;
	}
	*table = (struct csv_table){.text = strndup(text, len_bytes),
				    .cells = calloc(lines + separators, sizeof *table->cells),
				    .rows = calloc(lines, sizeof *table->rows),
				    .separator = separator};
	if (!table->text || !table->cells || !table->rows)
		return weft_set_error(WEFT_ENOMEM, "no memory for the file");
	for (next = table->text, cells = table->cells; *next; line++) {
		struct csv_row row = {.line = line, .cells = cells};

		do {
			end = split_cell(&next, separator, &line, cells++);
			if (*cells[-1])
				row.count = (size_t)(cells - row.cells);
		} while (end == separator);
		if (end == '"')
			return weft_set_error(WEFT_EINVAL, "line %zu: a quote is not closed", row.line);
		if (row.count > 0 && !sadf_is_note(&row) &&
		    (row.cells[0][0] != '#' || table->count == 0 || sadf_is_header(&row)))
			table->rows[table->count++] = row;
	}
	return 0;
}

/* The number of rows that have a number and, in another cell, a date or number. */
static size_t count_data_rows(const struct csv_table *table)
{
	size_t count = 0;
	double time_s;

	for (const struct csv_row *row = table->rows; row < table->rows + table->count; row++) {
		size_t numbers = 0, dates = 0;

		for (size_t i = 0; i < row->count; i++) {
			numbers += cell_is_number(row->cells[i]);
			dates += cell_date(row->cells[i], DATE_DETECT, &time_s);
		}
		count += numbers > 0 && numbers + dates > 1;
	}
	return count;
}

static char detect_separator(const char *text)
{
	const char *declared = text + (*text == '"');
	size_t best_rows = 0;
	char best = ',';

	if (strncmp(declared, "sep=", 4) == 0 && declared[4] && strchr(SEPARATORS, declared[4]))
		return declared[4];
	for (const char *separator = SEPARATORS; *separator; separator++) {
		struct csv_table table;
		size_t rows;

		(void)split(text, strnlen(text, DETECTION_BYTES), *separator,
			    &table); /* the rows before an error count */
		rows = count_data_rows(&table);
		csv_table_free(&table);
		if (rows > 2 * best_rows) {
			best_rows = rows;
			best = *separator;
		}
	}
	return best;
}

int csv_table_read(const void *data, size_t len_bytes, char separator, struct csv_table *table)
{
	char *text;
	int rc = decode(data, len_bytes, &text);

	*table = (struct csv_table){0};
	if (rc == 0 && !separator)
		separator = detect_separator(text);
	if (rc == 0)
		rc = split(text, strlen(text), separator, table);
	free(text);
	return rc;
}

void csv_table_free(struct csv_table *table)
{
	free(table->text);
	free((void *)table->cells);
	free(table->rows);
}
