/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prepares text for libyaml, which refuses or misreads some valid JSON: surrogate pairs, some raw characters, long keys, a
 * line break before a colon, and tabs around the document.
 *
 * Only the parser knows whether "\ud83d" is an escape or six literal characters. So MARK takes the place of such a backslash,
 * and the scalar is restored once its style is known. A raw character becomes MARK, 'x' and four hexadecimal digits.
 */
#include "value/source.h"

#include <ctype.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MARK "\ufdd0" /* a noncharacter, which Unicode reserves for internal use */
#define MARK_BYTES (sizeof MARK - 1)
#define BOM "\ufeff"
#define HEX "0123456789abcdefABCDEF"
#define JSON_SPACE " \t\r\n"
#define INVALID_BYTE '\xff' /* libyaml reports it, with its position */

static bool starts_with(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0;
}

static bool is_surrogate_pair(uint32_t high, uint32_t low)
{
	return high >> 10 == 0xd800 >> 10 && low >> 10 == 0xdc00 >> 10;
}

static uint32_t join_surrogates(uint32_t high, uint32_t low)
{
	return 0x10000 + ((high & 0x3ff) << 10 | (low & 0x3ff));
}

/* Returns the end of what it wrote. */
static char *put_utf8(char *to, uint32_t code)
{
	static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
	int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);

	*to++ = (char)(leads[more] | code >> 6 * more);
	while (more--)
		*to++ = (char)(0x80 | (code >> 6 * more & 0x3f));
	return to;
}

/* ---- encodings ---- */

struct encoding {
	size_t unit_bytes;
	bool big_endian;
};

/* By the byte order mark, or by the zero bytes of an ASCII first character: YAML 1.2, section 5.2. */
static struct encoding detect_encoding(const uint8_t *bytes, size_t len_bytes)
{
	bool big = len_bytes >= 2 && (!bytes[0] || (bytes[0] == 0xfe && bytes[1] == 0xff));
	bool little = len_bytes >= 2 && (!bytes[1] || (bytes[0] == 0xff && bytes[1] == 0xfe));

	if (!big && !little)
		return (struct encoding){1, false};
	return (struct encoding){len_bytes >= 4 && !bytes[big ? 1 : 2] && !bytes[big ? 0 : 3] ? 4 : 2, big};
}

static uint32_t read_unit(const uint8_t *bytes, struct encoding encoding)
{
	uint32_t unit = 0;

	for (size_t i = 0; i < encoding.unit_bytes; i++)
		unit = unit << 8 | bytes[encoding.big_endian ? i : encoding.unit_bytes - 1 - i];
	return unit;
}

/* Not iconv(3), whose modules small containers lack. Gives a string in which a NUL of the input is an invalid byte. */
static char *to_utf8(const uint8_t *bytes, size_t len_bytes)
{
	struct encoding encoding = detect_encoding(bytes, len_bytes);
	size_t step = encoding.unit_bytes, at = 0;
	char *text = malloc((step == 1 ? len_bytes : 2 * len_bytes) + 2), *to = text;

	if (!text)
		return NULL;
	if (step == 1 && len_bytes && !memchr(bytes, 0, len_bytes)) {
		at = len_bytes;
		to = mempcpy(to, bytes, len_bytes);
	}
	for (; at + step <= len_bytes; at += step) {
		uint32_t code = read_unit(bytes + at, encoding);

		if (step == 2 && at + 4 <= len_bytes && is_surrogate_pair(code, read_unit(bytes + at + 2, encoding))) {
			at += 2;
			code = join_surrogates(code, read_unit(bytes + at, encoding));
		}
		if (!code || code > 0x10ffff)
			*to++ = INVALID_BYTE;
		else if (step == 1)
			*to++ = (char)code;
		else
			to = put_utf8(to, code);
	}
	if (at < len_bytes)
		*to++ = INVALID_BYTE;
	*to = '\0';
	return text;
}

/* ---- characters ---- */

/* The value of prefix and four hexadecimal digits, or 0. */
static uint32_t read_escape(const char *text, const char *prefix)
{
	char digits[5] = "";

	if (!starts_with(text, prefix))
		return 0;
	text += strlen(prefix);
	memcpy(digits, text, strnlen(text, 4));
	return strspn(digits, HEX) == 4 ? (uint32_t)strtoul(digits, NULL, 16) : 0;
}

/* The character that two escapes stand for, or 0. */
static uint32_t read_escaped_pair(const char *text, const char *prefix)
{
	uint32_t high = read_escape(text, prefix), low = high ? read_escape(text + strlen(prefix) + 4, prefix) : 0;

	return is_surrogate_pair(high, low) ? join_surrogates(high, low) : 0;
}

/* MARK itself, and what JSON allows in a string but libyaml refuses or takes for a line break. */
static bool needs_hiding(uint32_t code)
{
	return (code >= 0x7f && code <= 0x9f) || code == 0x2028 || code == 0x2029 || code == 0xfdd0 || code == 0xfffe ||
	       code == 0xffff;
}

/* Copies one character or escape, and returns how many bytes it had. */
static size_t copy_character(const char *text, FILE *to)
{
	const uint8_t *bytes = (const uint8_t *)text;
	uint32_t code = bytes[0] < 0x80 ? bytes[0] : 0;
	size_t len = 1;

	if (*text == '\r') {
		fputc_unlocked('\n', to);
		return text[1] == '\n' ? 2 : 1;
	}
	if (*text == '\\' && read_escaped_pair(text, "\\u")) {
		fprintf(to, MARK "%.5s" MARK "%.5s", text + 1, text + 7);
		return 12;
	}
	if (*text == '\\' && (text[1] == '\\' || text[1] == '"')) {
		len = 2;
	} else if (bytes[0] == 0xc2 && bytes[1] >> 6 == 2) {
		code = bytes[1];
		len = 2;
	} else if (bytes[0] > 0xe0 && bytes[0] <= 0xef && bytes[1] >> 6 == 2 && bytes[2] >> 6 == 2) {
		code = (bytes[0] & 0xfU) << 12 | (bytes[1] & 0x3fU) << 6 | (bytes[2] & 0x3fU);
		len = 3;
	}
	if (needs_hiding(code))
		fprintf(to, MARK "x%04x", code);
	else
		fwrite_unlocked(text, 1, len, to);
	return len;
}

void weft__source_restore(char *scalar, bool double_quoted)
{
	char *to = strstr(scalar, MARK);
	const char *from = to;

	if (!to)
		return;
	while (*from) {
		uint32_t raw = read_escape(from, MARK "x"), pair = read_escaped_pair(from, MARK "u");

		if (needs_hiding(raw)) {
			to = put_utf8(to, raw);
			from += MARK_BYTES + 5;
		} else if (pair && double_quoted) {
			to = put_utf8(to, pair);
			from += 2 * (MARK_BYTES + 5);
		} else if (read_escape(from, MARK "u")) {
			*to++ = '\\';
			from += MARK_BYTES;
		} else {
			*to++ = *from++;
		}
	}
	*to = '\0';
}

/* ---- JSON ---- */

/* Just past the closing quote, or NULL. */
static const char *string_end(const char *quote)
{
	for (const char *at = quote + 1; *at; at += at[0] == '\\' && at[1] ? 2 : 1)
		if (*at == '"')
			return at + 1;
	return NULL;
}

/* Copies as long as the text is a JSON object or array, and returns the rest. "? " makes a key explicit, so of any length. */
static const char *copy_json(const char *at, FILE *to)
{
	char last = '\0'; /* of the previous token */

	for (size_t depth = 0; *at;) {
		const char *end = at + 1;

		if (strchr(JSON_SPACE, *at)) {
			at += copy_character(*at == '\t' && !depth ? " " : at, to);
			continue;
		}
		if (*at == '{' || *at == '[')
			depth++;
		else if (depth && (*at == '}' || *at == ']'))
			depth--;
		else if (depth && *at == '"' && strchr("{[,:", last))
			end = string_end(at);
		else if (!depth || (*at == ':' ? last != '"' : !strchr(",+-.0123456789Eaeflnrstu", *at)))
			end = NULL;
		if (!end)
			break;
		if (*at == '"' && (last == '{' || last == ',') && end[strspn(end, JSON_SPACE)] == ':')
			fputs("? ", to);
		for (last = *at; at < end;)
			at += copy_character(at, to);
	}
	return at;
}

/* Whether a comment is what has ended the JSON. In YAML such as [//host/share] it is a plain scalar. */
static bool ends_at_comment(const char *text, const char *end)
{
	const char *first = text + strspn(text, JSON_SPACE);

	if (!weft__source_is_comment(text, (size_t)(end - text)))
		return false;
	if (first == end)
		return end[2] == ' ' || strstr(end, "\n{");
	return end[2] == ' ' || *first == '{' || memchr(text, ':', (size_t)(end - text));
}

static void copy_text(const char *text, FILE *to, size_t *comment_bytes)
{
	const char *at = copy_json(text, to);

	*comment_bytes = ends_at_comment(text, at) ? (size_t)ftell(to) : SIZE_MAX;
	while (*at) {
		size_t len = 0;

		/* Most of a large document is runs of bytes that need no rewriting. */
		while (at[len] && (uint8_t)at[len] < 0x7f && at[len] != '\\' && at[len] != '\r')
			len++;
		fwrite_unlocked(at, 1, len, to);
		at += len ?: copy_character(at, to);
	}
}

bool weft__source_prepare(const char *text, size_t len_bytes, struct source *out)
{
	char *utf8 = to_utf8((const uint8_t *)text, len_bytes);
	struct source source = {0};
	FILE *to = utf8 ? open_memstream(&source.text, &source.len_bytes) : NULL;
	bool ok = to;

	if (to) {
		copy_text(utf8 + (starts_with(utf8, BOM) ? strlen(BOM) : 0), to, &source.comment_bytes);
		ok = !ferror(to);
		ok = fclose(to) == 0 && ok && source.text;
	}
	free(utf8);
	if (ok)
		*out = source;
	else
		free(source.text);
	return ok;
}

/* ---- mistakes ---- */

const char *weft__source_false_space(const char *text, size_t len_bytes)
{
	static const char *const spaces[][2] = {
		{"\u00a0", "no-break space (U+00A0)"},   {"\u202f", "narrow no-break space (U+202F)"},
		{"\u2003", "em space (U+2003)"},         {"\u2002", "en space (U+2002)"},
		{"\u200b", "zero-width space (U+200B)"}, {"\u3000", "ideographic space (U+3000)"},
		{BOM, "byte order mark (U+FEFF)"},
	};

	for (size_t at = 0; at < len_bytes; at++)
		for (size_t i = 0; (uint8_t)text[at] >= 0xc2 && i < sizeof spaces / sizeof *spaces; i++) {
			size_t end = at + strlen(spaces[i][0]);

			if (starts_with(text + at, spaces[i][0]) &&
			    (!at || text[at - 1] == ':' || (at == 1 && *text == '-') || end == len_bytes ||
			     text[end] == '#'))
				return spaces[i][1];
		}
	return NULL;
}

bool weft__source_is_comment(const char *text, size_t at)
{
	return (starts_with(text + at, "//") || starts_with(text + at, "/*")) &&
	       (!at || strchr(JSON_SPACE ",{}[]\"0123456789", text[at - 1]) || text[at + 2] == ' ');
}

/* The length of the number, boolean or null at the start of text; 0 if there is none. */
static size_t json_literal(const char *text)
{
	if (starts_with(text, "true") || starts_with(text, "null"))
		return 4;
	if (starts_with(text, "false"))
		return 5;
	return isdigit((uint8_t)text[*text == '-']) ? strspn(text, "0123456789+-.eE") : 0;
}

bool weft__source_is_two_values(const char *text)
{
	const char *end = text + json_literal(text), *next = end + strspn(end, JSON_SPACE ";");
	size_t len = json_literal(next);

	return end > text && (*next == '"' || (next > end && len && (!next[len] || next[len] == ' ')));
}

bool weft__source_is_json(const struct source *source)
{
	const char *start = source->text + strspn(source->text, JSON_SPACE);

	return *start == '{' && start[1 + strspn(start + 1, JSON_SPACE "?")] == '"';
}
