/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Values to bytes and back. Bytes that are not the one encoding of a value are refused, so equal values are equal bytes.
 */
#include "value/encoding.h"

#include <math.h>
#include <weft/errors.h>

size_t weft_value_encode(const struct weft_value *value, void *out, size_t size_bytes)
{
	const void *body = value->bytes;
	size_t len = value->len_bytes, nul = value->type == WEFT_VALUE_STRING;
	uint8_t *to = out;
	uint64_t word;

	if (value->type == WEFT_VALUE_INTEGER || value->type == WEFT_VALUE_FLOAT) {
		word = htole64(value->type == WEFT_VALUE_FLOAT && isnan(value->real) ? VALUE_NAN
										     : (uint64_t)value->integer);
		body = &word;
		len = sizeof word;
	} else if (value->type == WEFT_VALUE_BOOLEAN) {
		body = &value->boolean;
		len = 1;
	}
	if (len + nul < size_bytes) {
		to[0] = (uint8_t)value->type;
		if (len)
			memcpy(to + 1, body, len);
		if (nul)
			to[1 + len] = 0;
	}
	return 1 + len + nul;
}

/* In place: a copy of what was just written field by field has to wait until that is in the cache. */
static void read_into(const uint8_t *from, size_t len_bytes, struct weft_value *out)
{
	enum weft_value_type type = from[0];
	uint64_t word;

	*out = (struct weft_value){.type = type};
	if (type == WEFT_VALUE_INTEGER || type == WEFT_VALUE_FLOAT) {
		memcpy(&word, from + 1, sizeof word);
		out->integer = (int64_t)le64toh(word);
	} else if (type == WEFT_VALUE_BOOLEAN) {
		out->boolean = from[1];
	} else {
		out->bytes = from + 1;
		out->len_bytes = len_bytes - 1 - (type == WEFT_VALUE_STRING);
	}
}

struct weft_value weft__value_read(const void *data, size_t len_bytes)
{
	struct weft_value value;

	read_into(data, len_bytes, &value);
	return value;
}

/* The length of the character that text begins with; 0 for NUL, and for what RFC 3629 forbids. */
static size_t character_bytes(const uint8_t *text, size_t left)
{
	static const uint32_t least[] = {[2] = 0x80, [3] = 0x800, [4] = 0x10000};
	size_t len = text[0] >= 0xf0 ? 4 : text[0] >= 0xe0 ? 3 : 2;
	uint32_t code = text[0] & (0x7fu >> len);

	if (text[0] < 0x80)
		return text[0] != 0;
	if (text[0] < 0xc0 || text[0] > 0xf4 || len > left)
		return 0;
	for (size_t i = 1; i < len; i++) {
		if ((text[i] & 0xc0) != 0x80)
			return 0;
		code = code << 6 | (text[i] & 0x3f);
	}
	return code < least[len] || code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff) ? 0 : len;
}

/* Whether each of eight bytes is from 1 to 127. */
static bool is_ascii_word(const uint8_t *text)
{
	uint64_t word;

	memcpy(&word, text, sizeof word);
	return !((word | (word - UINT64_C(0x0101010101010101))) & UINT64_C(0x8080808080808080));
}

bool weft__value_is_text(const void *text, size_t len_bytes)
{
	const uint8_t *at = text;

	for (size_t step; len_bytes; at += step, len_bytes -= step) {
		step = len_bytes >= 8 && is_ascii_word(at) ? 8 : character_bytes(at, len_bytes);
		if (!step)
			return false;
	}
	return true;
}

/* These return what is wrong, or NULL. */
static const char *check(const uint8_t *data, size_t len, unsigned int depth);

static const char *check_field(const uint8_t *item, size_t len, const uint8_t *previous, unsigned int depth)
{
	size_t key_len = strnlen((const char *)item, len);

	if (key_len == len || !weft__value_is_text(item, key_len))
		return "a key is not UTF-8 with a NUL at its end";
	if (previous && strcmp((const char *)previous, (const char *)item) >= 0)
		return "the keys of a map do not ascend";
	return check(item + key_len + 1, len - key_len - 1, depth);
}

static const char *check_items(const uint8_t *body, size_t len, bool keyed, unsigned int depth)
{
	size_t begin = len >= VALUE_OFFSET_BYTES ? value_offset(body, 0) : 0, count = begin / VALUE_OFFSET_BYTES;
	const uint8_t *previous = NULL;
	const char *wrong = NULL;

	_Static_assert(WEFT_VALUE_DEPTH_MAX == 32, "the sentence names it");
	if (depth > WEFT_VALUE_DEPTH_MAX)
		return "lists and maps are nested more than 32 deep";
	if (len && (!count || begin % VALUE_OFFSET_BYTES || begin > len))
		return "a list or a map has no table of its items";
	for (size_t i = 0; i < count && !wrong; i++) {
		size_t end = i + 1 < count ? value_offset(body, i + 1) : len;

		if (end < begin || end > len)
			return "an item lies outside its list or map";
		wrong = keyed ? check_field(body + begin, end - begin, previous, depth)
			      : check(body + begin, end - begin, depth);
		previous = body + begin;
		begin = end;
	}
	return wrong;
}

static const char *check_number(const uint8_t *data, size_t len)
{
	struct weft_value number;

	if (len != 1 + sizeof(uint64_t))
		return "a number does not have 8 bytes";
	number = weft__value_read(data, len);
	if (number.type == WEFT_VALUE_FLOAT && isnan(number.real) && (uint64_t)number.integer != VALUE_NAN)
		return "a NaN has a sign or a payload";
	return NULL;
}

static const char *check(const uint8_t *data, size_t len, unsigned int depth)
{
	switch (len ? data[0] : WEFT_VALUE_NONE) {
	case WEFT_VALUE_INTEGER:
	case WEFT_VALUE_FLOAT:
		return check_number(data, len);
	case WEFT_VALUE_BOOLEAN:
		return len == 2 && data[1] <= 1 ? NULL : "a boolean is neither 0 nor 1";
	case WEFT_VALUE_STRING:
		if (len < 2 || data[len - 1] || !weft__value_is_text(data + 1, len - 2))
			return "a string is not UTF-8, or has a NUL inside; use bytes for that";
		return NULL;
	case WEFT_VALUE_BYTES:
		return NULL;
	case WEFT_VALUE_LIST:
	case WEFT_VALUE_MAP:
		return check_items(data + 1, len - 1, data[0] == WEFT_VALUE_MAP, depth + 1);
	default:
		return "its type, or that of an item, cannot be stored";
	}
}

int weft__value_check(const void *data, size_t len_bytes)
{
	const char *wrong = len_bytes > WEFT_VALUE_BYTES_MAX ? "it is longer than 1 GiB" : check(data, len_bytes, 0);

	return wrong ? weft_set_error(WEFT_EINVAL, "not a value: %s", wrong) : 0;
}

int weft_value_decode(const void *data, size_t len_bytes, struct weft_value *out)
{
	if (weft__value_check(data, len_bytes))
		return -WEFT_EINVAL;
	read_into(data, len_bytes, out);
	return 0;
}
