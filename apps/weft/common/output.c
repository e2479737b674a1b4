/* SPDX-License-Identifier: Apache-2.0 */
#include "common/output.h"

#include "common/command.h"

#include <assert.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS 1000000000
#define COLUMNS_MAX 16
#define WIDTH_MAX 64 /* a longer cell shifts only its own row */

static void need_memory(bool has_it)
{
	if (!has_it)
		exit(command_error("no memory for the output"));
}

void dump_json(json_t *json, size_t flags)
{
	if (!json)
		exit(flush_output(command_error(
			"the answer cannot be encoded as JSON: no memory, or a text in it is not UTF-8")));
	json_dumpf(json, stdout, flags);
	putchar('\n');
	json_decref(json);
}

void set_bytes(json_t *object, const char *key, const char *hex_key, const void *data, size_t len_bytes)
{
	json_t *text = json_stringn(data, len_bytes);
	char *hex = text ? NULL : malloc(2 * len_bytes + 1);

	for (size_t i = 0; hex && i < 2 * len_bytes; i++)
		hex[i] = "0123456789abcdef"[((const unsigned char *)data)[i / 2] >> (i % 2 ? 0 : 4) & 15];
	json_object_set_new(object, text ? key : hex_key, text ?: json_stringn(hex, 2 * len_bytes));
	free(hex);
}

/* Other scripts stay readable, but not the controls among them: C1, and those that break lines or change the direction. */
static bool is_unicode_control(const unsigned char *at)
{
	return (at[0] == 0xc2 && at[1] < 0xa0) || (at[0] == 0xe2 && at[1] == 0x80 && at[2] >= 0xa8 && at[2] <= 0xae) ||
	       (at[0] == 0xe2 && at[1] == 0x81 && at[2] >= 0xa6 && at[2] <= 0xa9);
}

/* The length of the character, or 0 if it is not printable UTF-8. */
static size_t printable_bytes(const unsigned char *at, size_t left_bytes)
{
	size_t len = 2U + (*at >= 0xe0) + (*at >= 0xf0);
	json_t *utf8;

	if (*at < 0x80)
		return *at >= ' ' && *at != 0x7f;
	utf8 = json_stringn((const char *)at, MIN(len, left_bytes));
	len = utf8 && !is_unicode_control(at) ? len : 0;
	json_decref(utf8);
	return len;
}

size_t print_escaped(FILE *stream, const void *data, size_t len_bytes, enum escaping how)
{
	bool keeps_binary = how == ESCAPE_HEX && stream && !isatty(fileno(stream));
	size_t width = 0;

	for (size_t i = 0, len; i < len_bytes; i += MAX(len, 1)) {
		const unsigned char *at = (const unsigned char *)data + i;
		char text[8] = "";
		bool is_kept = (how == ESCAPE_LINES && (*at == '\t' || *at == '\n')) || (keeps_binary && *at >= 0x80);

		len = is_kept ? 1 : printable_bytes(at, len_bytes - i);
		if (how >= ESCAPE_C && (*at == '\\' || *at == (how == ESCAPE_C ? '\n' : '"')))
			snprintf(text, sizeof text, "\\%c", *at == '\n' ? 'n' : *at);
		else if (!len || (how == ESCAPE_HEX && *at == '\\'))
			snprintf(text, sizeof text, "\\x%02x", *at);
		else
			memcpy(text, at, len);
		width += len > 1 ? 1 : strlen(text);
		if (stream)
			fputs_unlocked(text, stream);
	}
	return width;
}

const char *to_ascii(const char *text, char *out, size_t size_bytes)
{
	size_t len = 0;

	for (; *text && len + 1 < size_bytes; text++)
		if ((*text & 0xc0) != 0x80)
			out[len++] = (char)(*text >= ' ' && *text <= '~' ? *text : '?');
	out[len] = 0;
	return out;
}

void print_field(const char *label, const char *text)
{
	fputs(label, stdout);
	print_escaped(stdout, text, strlen(text), ESCAPE_TEXT);
}

uint64_t wall_now_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

const char *format_time(int64_t time_s, uint64_t plus_ns, int decimals, char text[TIME_TEXT_BYTES])
{
	time_t seconds = time_s + (int64_t)(plus_ns / SECOND_NS);
	size_t len = strftime(text, TIME_TEXT_BYTES, "%FT%T", gmtime_r(&seconds, &(struct tm){0}));

	snprintf(text + len, TIME_TEXT_BYTES - len, ".%09u", (unsigned int)(plus_ns % SECOND_NS));
	strcpy(text + len + (decimals ? decimals + 1 : 0), "Z");
	return text;
}

const char *format_size(uint64_t size_bytes, char text[SIZE_TEXT_BYTES])
{
	static const char *const units[] = {"", " KiB", " MiB", " GiB", " TiB"};
	unsigned int unit = 0;

	for (; unit < 4 && size_bytes >= 1024 && (size_bytes % 1024 == 0 || unit < 2); unit++)
		size_bytes /= 1024;
	snprintf(text, SIZE_TEXT_BYTES, "%llu%s", (unsigned long long)size_bytes, units[unit]);
	return text;
}

json_t *table_new(const char *headings)
{
	json_t *table = json_pack("[[]]");

	for (char *rest = strdupa(headings); rest;)
		need_memory(json_array_append_new(json_array_get(table, 0), json_string(strsep(&rest, "\t"))) == 0);
	return table;
}

__attribute__((format(printf, 1, 0))) static json_t *format_row(const char *format, va_list all)
{
	char *prefix = strdupa(format), *end = prefix, *text;
	json_t *row = json_array();

	/* Formatting up to each tab shows where a cell ends, whatever the arguments contain. */
	for (int start = 0, len; strsep(&end, "\t"); start = len + 1) {
		va_list args;

		va_copy(args, all);
		len = vasprintf(&text, prefix, args);
		va_end(args);
		need_memory(len >= 0 && json_array_append_new(row, json_string_nocheck(text + start)) == 0);
		free(text);
		if (end)
			end[-1] = '\t';
	}
	return row;
}

void table_row(json_t *table, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	need_memory(json_array_append_new(table, format_row(format, args)) == 0);
	va_end(args);
}

static size_t print_cell(FILE *stream, const json_t *value, bool is_heading)
{
	const char *text = json_string_length(value) ? json_string_value(value) : "-";
	size_t width = 0;
	char number[24];

	for (size_t i = 0; i < json_array_size(value); i++) {
		width += print_escaped(stream, ",", i > 0, ESCAPE_TEXT);
		width += print_cell(stream, json_array_get(value, i), false);
	}
	if (json_is_boolean(value))
		text = json_is_true(value) ? "yes" : "no";
	if (json_is_integer(value) && snprintf(number, sizeof number, "%lld", json_integer_value(value)) > 0)
		text = number;
	text += is_heading && *text == '>';
	return width ?: print_escaped(stream, text, strlen(text), ESCAPE_TEXT);
}

void print_cells(FILE *stream, const int *widths, const json_t *row, bool is_heading)
{
	const json_t *cell;
	int gap = 0;
	size_t i;

	json_array_foreach(row, i, cell) {
		int padding = MAX(abs(widths[i]) - (int)print_cell(NULL, cell, is_heading), 0);

		fprintf(stream, "%*s", gap + (widths[i] > 0) * padding, "");
		print_cell(stream, cell, is_heading);
		gap = 2 + (widths[i] < 0) * padding;
	}
	fputc('\n', stream);
}

void print_columns(const int *widths, const char *format, ...)
{
	va_list args;
	json_t *row;

	va_start(args, format);
	row = format_row(format, args);
	va_end(args);
	print_cells(stdout, widths, row, false);
	json_decref(row);
}

void table_write(FILE *stream, json_t *table, size_t min_rows)
{
	const json_t *headings = json_array_get(table, 0), *row, *cell;
	int widths[COLUMNS_MAX] = {0};
	size_t i, j;

	json_array_foreach(table, i, row) {
		assert(json_array_size(row) == json_array_size(headings) && json_array_size(row) <= COLUMNS_MAX);
		json_array_foreach(row, j, cell) {
			size_t width = print_cell(NULL, cell, i == 0);

			widths[j] = MAX(widths[j], (int)MIN(width, WIDTH_MAX));
		}
	}
	json_array_foreach(headings, j, cell)
		widths[j] *= *json_string_value(cell) == '>' ? 1 : -1;
	for (i = 0; json_array_size(table) > min_rows && (row = json_array_get(table, i)); i++)
		print_cells(stream, widths, row, i == 0);
	json_decref(table);
}

void print_object(json_t *object)
{
	const char *key;
	json_t *value;
	int width = 0;

	json_object_foreach(object, key, value)
		width = MAX(width, (int)strlen(key));
	json_object_foreach(object, key, value) {
		printf("%-*s  ", width, key);
		print_cell(stdout, value, false);
		putchar('\n');
	}
	json_decref(object);
}
