/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The encoding of values. Whoever holds one knows its length. It is one byte of enum weft_value_type, and a body:
 *
 *   integer, float   8 bytes; the only NaN is VALUE_NAN
 *   boolean          0 or 1
 *   string           UTF-8 and a NUL
 *   bytes            themselves
 *   list             for each item 4 bytes that say where in the body it begins; then the items, with no gap
 *   map              the same, and each item has its key and a NUL in front; keys ascend
 *
 * Numbers are little-endian, and nothing is aligned. Where the first item begins tells how many there are.
 */
#ifndef WEFT_VALUE_ENCODING_H
#define WEFT_VALUE_ENCODING_H

#include <endian.h>
#include <string.h>
#include <weft/value.h>

#define VALUE_NAN UINT64_C(0x7ff8000000000000)
#define VALUE_OFFSET_BYTES sizeof(uint32_t)

/* Reads, in constant time, what weft_value_decode has accepted before. */
struct weft_value weft__value_read(const void *data, size_t len_bytes);
/* The other half of weft_value_decode. -WEFT_EINVAL. */
int weft__value_check(const void *data, size_t len_bytes);
/* weft_value_find for a key with no NUL behind it. */
struct weft_value weft__value_find(const struct weft_value *map, const char *key, size_t len);
/* UTF-8 without a NUL. */
bool weft__value_is_text(const void *text, size_t len_bytes);

/* A list, of fields without keys, or a map, of fields whose keys ascend. As weft_value_list. */
typedef struct weft_field value_field_fn(const void *source, size_t index);
int weft__value_build(enum weft_value_type type, value_field_fn *field_at, const void *source, size_t count,
		      struct weft_value **out);

static inline bool value_has_items(const struct weft_value *value)
{
	return value->type == WEFT_VALUE_LIST || value->type == WEFT_VALUE_MAP;
}

static inline size_t value_offset(const uint8_t *body, size_t index)
{
	uint32_t offset;

	memcpy(&offset, body + index * VALUE_OFFSET_BYTES, sizeof offset);
	return le32toh(offset);
}

#endif
