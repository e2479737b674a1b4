/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tables whose rows are JSON objects.
 */
#include <stdlib.h>
#include <string.h>
#include <weft_internal/overview.h>

#define TEXT_MAX_BYTES 300

double row_number(const json_t *row, const char *field)
{
	return json_number_value(json_object_get(row, field));
}

const char *row_text(const json_t *row, const char *field)
{
	return json_string_value(json_object_get(row, field)) ?: "";
}

/* An integer is shorter on the wire, and is what a count should be in JSON. */
static void row_set(json_t *row, const char *field, double value)
{
	bool is_integer = value > -1e15 && value < 1e15 && value == (double)(json_int_t)value;

	json_object_set_new(row, field, is_integer ? json_integer((json_int_t)value) : json_real(value));
}

void row_add(json_t *row, const char *field, double amount)
{
	row_set(row, field, row_number(row, field) + amount);
}

void row_raise(json_t *row, const char *field, double at_least)
{
	if (at_least >= row_number(row, field))
		row_set(row, field, at_least);
}

json_t *row_find(json_t *rows, const char *key)
{
	if (!json_object_get(rows, key))
		json_object_set_new(rows, key, json_object());
	return json_object_get(rows, key);
}

struct ranked_row {
	json_t *row;
	double rank;
	const char *host, *name;
};

static int compare_rows(const void *left, const void *right)
{
	const struct ranked_row *a = left, *b = right;

	return (a->rank < b->rank) - (a->rank > b->rank) ?: strverscmp(a->host, b->host) ?: strverscmp(a->name, b->name);
}

json_t *rows_sorted(json_t *rows, double (*rank)(const json_t *row), size_t limit)
{
	struct ranked_row *order = calloc(json_array_size(rows) + json_object_size(rows) + 1, sizeof *order);
	json_t *sorted = json_array(), *row;
	size_t count = 0, i;
	const char *key;

	if (!order) {
		json_decref(rows);
		return sorted;
	}
	json_array_foreach(rows, i, row)
		order[count++].row = row;
	json_object_foreach(rows, key, row)
		order[count++].row = row;
	for (i = 0; i < count; i++) {
		row = order[i].row;
		order[i] = (struct ranked_row){row, rank ? rank(row) : 0, row_text(row, "host"), row_text(row, "name")};
	}
	qsort(order, count, sizeof *order, compare_rows);
	for (i = 0; i < count && i < limit; i++)
		json_array_append(sorted, order[i].row);
	free(order);
	json_decref(rows);
	return sorted;
}

json_t *text_json(const void *bytes, size_t len_bytes)
{
	const unsigned char *from = bytes;
	char text[TEXT_MAX_BYTES] = "";
	size_t len = len_bytes < TEXT_MAX_BYTES ? len_bytes : TEXT_MAX_BYTES;
	json_t *json;

	while (len < len_bytes && len && (from[len] & 0xc0) == 0x80) /* not inside a character */
		len--;
	for (size_t i = 0; i < len; i++)
		text[i] = (char)(from[i] ?: '?');
	json = json_stringn(text, len);
	for (size_t i = 0; !json && i < len; i++)
		if (from[i] & 0x80)
			text[i] = '?';
	return json ?: json_stringn(text, len);
}
