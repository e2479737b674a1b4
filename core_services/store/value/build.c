/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Values that own their memory: a struct weft_value with its encoding behind it. What is built passes the check that foreign
 * bytes pass, so one place says what a value is.
 */
#include "value/encoding.h"

#include <stdlib.h>
#include <weft/errors.h>

static int allocate(size_t len_bytes, struct weft_value **out)
{
	if (len_bytes > WEFT_VALUE_BYTES_MAX)
		return weft_set_error(WEFT_EMSGSIZE, "a value of %zu bytes is longer than 1 GiB", len_bytes);
	*out = malloc(sizeof **out + len_bytes);
	return *out ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for a value of %zu bytes", len_bytes);
}

/* Takes value, whose encoding has been written. */
static int finish(struct weft_value *value, size_t len_bytes, struct weft_value **out)
{
	int rc = weft_value_decode(value + 1, len_bytes, value);

	if (rc < 0)
		free(value);
	else
		*out = value;
	return rc;
}

int weft_value_copy(const struct weft_value *value, struct weft_value **out)
{
	size_t len = weft_value_encode(value, NULL, 0);
	struct weft_value *copy = NULL;
	int rc = allocate(len, &copy);

	if (!copy)
		return rc;
	weft_value_encode(value, copy + 1, len);
	return finish(copy, len, out);
}

int weft__value_build(enum weft_value_type type, value_field_fn *field_at, const void *source, size_t count,
		      struct weft_value **out)
{
	size_t at = count * VALUE_OFFSET_BYTES, len = at;
	struct weft_value *value = NULL;
	char *body;
	int rc;

	for (size_t i = 0; i < count; i++) {
		struct weft_field field = field_at(source, i);

		len += (field.key ? strlen(field.key) + 1 : 0) + weft_value_encode(&field.value, NULL, 0);
	}
	rc = allocate(1 + len, &value);
	if (!value)
		return rc;
	body = (char *)(value + 1);
	*body++ = (char)type;
	for (size_t i = 0; i < count; i++) {
		struct weft_field field = field_at(source, i);
		uint32_t offset = htole32((uint32_t)at);

		memcpy(body + i * VALUE_OFFSET_BYTES, &offset, sizeof offset);
		if (field.key)
			at = (size_t)(stpcpy(body + at, field.key) + 1 - body);
		at += weft_value_encode(&field.value, body + at, len - at);
	}
	return finish(value, 1 + len, out);
}

static struct weft_field of_values(const void *values, size_t index)
{
	return (struct weft_field){.value = ((const struct weft_value *)values)[index]};
}

int weft_value_list(const struct weft_value *items, size_t count, struct weft_value **out)
{
	return weft__value_build(WEFT_VALUE_LIST, of_values, items, count, out);
}

static struct weft_field of_fields(const void *fields, size_t index)
{
	return ((const struct weft_field *)fields)[index];
}

static int by_key(const void *a, const void *b)
{
	return strcmp(((const struct weft_field *)a)->key, ((const struct weft_field *)b)->key);
}

int weft_value_map(const struct weft_field *fields, size_t count, struct weft_value **out)
{
	struct weft_field *sorted = calloc(count ? count : 1, sizeof *sorted);
	int rc = 0;

	if (!sorted)
		return weft_set_error(WEFT_ENOMEM, "no memory for a map of %zu keys", count);
	for (size_t i = 0; i < count; i++)
		sorted[i] = fields[i];
	qsort(sorted, count, sizeof *sorted, by_key);
	for (size_t i = 1; i < count && rc == 0; i++)
		if (by_key(&sorted[i - 1], &sorted[i]) == 0)
			rc = weft_set_error(WEFT_EINVAL, "a map cannot have the key '%.100s' twice", sorted[i].key);
	if (rc == 0)
		rc = weft__value_build(WEFT_VALUE_MAP, of_fields, sorted, count, out);
	free(sorted);
	return rc;
}

void weft_value_free(struct weft_value **value)
{
	free(*value);
	*value = NULL;
}
