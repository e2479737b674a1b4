/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Scalars, and reading lists and maps where they lie.
 */
#include "value/encoding.h"

#include <math.h>

struct weft_value weft_value_integer(int64_t integer)
{
	return (struct weft_value){.type = WEFT_VALUE_INTEGER, .integer = integer};
}

struct weft_value weft_value_float(double real)
{
	return (struct weft_value){.type = WEFT_VALUE_FLOAT, .real = real};
}

struct weft_value weft_value_boolean(bool boolean)
{
	return (struct weft_value){.type = WEFT_VALUE_BOOLEAN, .boolean = boolean};
}

struct weft_value weft_value_string(const char *string)
{
	return (struct weft_value){.type = WEFT_VALUE_STRING, .len_bytes = strlen(string), .string = string};
}

struct weft_value weft_value_bytes(const void *bytes, size_t len_bytes)
{
	return (struct weft_value){.type = WEFT_VALUE_BYTES, .len_bytes = len_bytes, .bytes = bytes};
}

size_t weft_value_count(const struct weft_value *value)
{
	return value_has_items(value) && value->len_bytes ? value_offset(value->bytes, 0) / VALUE_OFFSET_BYTES : 0;
}

static const char *item_at(const struct weft_value *value, size_t index)
{
	return (const char *)value->bytes + value_offset(value->bytes, index);
}

struct weft_value weft_value_at(const struct weft_value *value, size_t index)
{
	size_t count = weft_value_count(value);
	const char *item, *end;

	if (index >= count)
		return (struct weft_value){0};
	item = item_at(value, index);
	end = index + 1 < count ? item_at(value, index + 1) : (const char *)value->bytes + value->len_bytes;
	if (value->type == WEFT_VALUE_MAP)
		item += strlen(item) + 1;
	return weft__value_read(item, (size_t)(end - item));
}

const char *weft_value_key(const struct weft_value *map, size_t index)
{
	return map->type == WEFT_VALUE_MAP && index < weft_value_count(map) ? item_at(map, index) : NULL;
}

struct weft_value weft__value_find(const struct weft_value *map, const char *key, size_t len)
{
	size_t low = 0, high = map->type == WEFT_VALUE_MAP ? weft_value_count(map) : 0;

	while (low < high) {
		size_t middle = low + (high - low) / 2;
		const char *there = item_at(map, middle);
		int order = strncmp(there, key, len);

		if (order == 0 && strnlen(there, len + 1) == len)
			return weft_value_at(map, middle);
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return (struct weft_value){0};
}

struct weft_value weft_value_find(const struct weft_value *map, const char *key)
{
	return weft__value_find(map, key, strlen(key));
}

bool weft_value_equal(const struct weft_value *a, const struct weft_value *b)
{
	if (a->type != b->type)
		return false;
	switch (a->type) {
	case WEFT_VALUE_INTEGER:
		return a->integer == b->integer;
	case WEFT_VALUE_FLOAT:
		return a->integer == b->integer || (isnan(a->real) && isnan(b->real));
	case WEFT_VALUE_BOOLEAN:
		return a->boolean == b->boolean;
	default:
		return a->len_bytes == b->len_bytes && (!a->len_bytes || memcmp(a->bytes, b->bytes, a->len_bytes) == 0);
	}
}

const char *weft_value_type_name(enum weft_value_type type)
{
	static const char *const names[] = {"none", "integer", "float", "boolean", "string", "bytes", "list", "map"};

	return names[(unsigned int)type <= WEFT_VALUE_MAP ? type : WEFT_VALUE_NONE];
}
