/* SPDX-License-Identifier: Apache-2.0 */
#include "config_event.h"

#include <jansson.h>
#include <string.h>
#include <sys/param.h>

#define PUT_LITERAL(at, text) ((char *)memcpy(at, text, sizeof(text) - 1) + sizeof(text) - 1)

static char *put_number(char *at, uint64_t number)
{
	char digits[20], *first = digits + sizeof digits;

	do
		*--first = (char)('0' + number % 10);
	while (number /= 10);
	return mempcpy(at, first, (size_t)(digits + sizeof digits - first));
}

/* Of text that is not UTF-8, only ASCII is kept. */
static char *put_escaped(char *at, const char *text, size_t len)
{
	json_t *json = json_stringn(text, len);
	char ascii[CONFIG_EVENT_TEXT_MAX];
	size_t written;

	if (!json) {
		for (size_t i = 0; i < len; i++)
			ascii[i] = (char)(text[i] & 0x80 ? '?' : text[i]);
		json = json_stringn(ascii, len);
	}
	written = json_dumpb(json, at, 6 * len + 2, JSON_ENCODE_ANY);
	json_decref(json);
	return written ? at + written : PUT_LITERAL(at, "null");
}

/* Whether it is ASCII that JSON takes as it is. Eight bytes at a time: each term sets the top bit of a byte that is not. */
static bool is_plain(const char *text, size_t len)
{
	const uint64_t ones = UINT64_MAX / 255;
	uint64_t found = 0;

	for (size_t i = 0; i < len; i += sizeof found) {
		uint64_t word = 'a' * ones;

		if (len >= sizeof word)
			memcpy(&word, text + MIN(i, len - sizeof word), sizeof word);
		else
			memcpy(&word, text, len);
		found |= word | (word - ' ' * ones) | ((word ^ '"' * ones) - ones) | ((word ^ '\\' * ones) - ones);
	}
	return !(found & 0x80 * ones);
}

static char *put_string(char *at, const char *text)
{
	size_t len = strnlen(text, CONFIG_EVENT_TEXT_MAX);

	if (!is_plain(text, len))
		return put_escaped(at, text, len);
	*at++ = '"';
	at = mempcpy(at, text, len);
	*at++ = '"';
	return at;
}

char *config_event_begin(char *at, const struct weft_member_change *change)
{
	at = put_number(PUT_LITERAL(at, "{\"revision\":"), change->revision);
	at = put_string(PUT_LITERAL(at, ",\"key\":"), change->key);
	at = change->is_deleted ? PUT_LITERAL(at, ",\"deleted\":true") : PUT_LITERAL(at, ",\"deleted\":false");
	if (change->program)
		at = put_string(PUT_LITERAL(at, ",\"program\":"), change->program);
	return change->member ? put_number(PUT_LITERAL(at, ",\"uid\":"), change->uid) : at;
}

char *config_event_end(char *at, uint64_t key_count)
{
	return PUT_LITERAL(put_number(PUT_LITERAL(at, ",\"key_count\":"), key_count), "}\0");
}
