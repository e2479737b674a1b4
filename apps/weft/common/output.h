/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tables, times and escaping, so that all commands print them alike.
 */
#ifndef COMMON_OUTPUT_H
#define COMMON_OUTPUT_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/* Fields of an object: "" and 0 where one is missing or of another type. */
static inline const char *text_field(const json_t *object, const char *key)
{
	return json_string_value(json_object_get(object, key)) ?: "";
}

static inline json_int_t integer_field(const json_t *object, const char *key)
{
	return json_integer_value(json_object_get(object, key));
}

static inline double real_field(const json_t *object, const char *key)
{
	return json_number_value(json_object_get(object, key));
}

static inline bool flag_field(const json_t *object, const char *key)
{
	return json_is_true(json_object_get(object, key));
}

/* Takes json, and prints it with jansson's flags and a newline. NULL ends the command. */
void dump_json(json_t *json, size_t flags);
#define print_json_line(json) dump_json(json, JSON_COMPACT | JSON_ENCODE_ANY | JSON_ENSURE_ASCII)
/* JSON strings are UTF-8, so other bytes go under hex_key, in hexadecimal. */
void set_bytes(json_t *object, const char *key, const char *hex_key, const void *data, size_t len_bytes);

/* Control characters and bytes that are not UTF-8 become \xNN, so that a program's text cannot drive the terminal. */
enum escaping {
	ESCAPE_TEXT,
	ESCAPE_LINES,  /* keeps tabs and newlines */
	ESCAPE_HEX,    /* reversible: a backslash is \x5c; bytes from 0x80 are escaped only on a terminal */
	ESCAPE_C,      /* reversible: \\ and \n */
	ESCAPE_QUOTED, /* reversible: \\ and \" */
};

/* Returns the number of characters. With stream NULL it only counts them. */
size_t print_escaped(FILE *stream, const void *data, size_t len_bytes, enum escaping how);
/* Where a byte must be one column: each character but printable ASCII becomes '?'. Returns out, which may be text. */
const char *to_ascii(const char *text, char *out, size_t size_bytes);
/* Prints label as it is, and text escaped. */
void print_field(const char *label, const char *text);

#define SIZE_TEXT_BYTES 32
/* As "48 KiB", rounded down. Units above MiB are used only where they are exact. Returns text. */
const char *format_size(uint64_t size_bytes, char text[SIZE_TEXT_BYTES]);

#define TIME_TEXT_BYTES 40
uint64_t wall_now_ns(void);
/* RFC 3339 in UTC, with 0 to 9 decimals. Returns text. */
const char *format_time(int64_t time_s, uint64_t plus_ns, int decimals, char text[TIME_TEXT_BYTES]);
/* The result lasts until the end of the enclosing block. */
#define TIME_TEXT(time_ns, decimals) format_time(0, (uint64_t)(time_ns), decimals, (char[TIME_TEXT_BYTES]){0})
#define TIME_OF_DAY_TEXT(time_ns) (TIME_TEXT(time_ns, 0) + sizeof "2030-01-31")

/* A table is an array of arrays of cells. Tabs separate the headings; a leading > aligns a column to the right. */
json_t *table_new(const char *headings);
/* Tabs in format, but not in the arguments, separate the cells. An empty cell prints as "-". */
void table_row(json_t *table, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Takes the table, and prints it escaped and aligned if it has at least min_rows rows besides the headings. */
void table_write(FILE *stream, json_t *table, size_t min_rows);
#define table_print(table, min_rows) table_write(stdout, table, min_rows)
/* For rows that print as they come: one for each cell in widths, negative to align to the left. format is as for table_row. */
void print_columns(const int *widths, const char *format, ...) __attribute__((format(printf, 2, 3)));
void print_cells(FILE *stream, const int *widths, const json_t *row, bool is_heading);
/* Takes the object, and prints a line for each field. */
void print_object(json_t *object);

#endif
