/* SPDX-License-Identifier: Apache-2.0 */
#include "host/settings_text.h"

#include <ctype.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#define BOM "\ufeff"

static const char *next_line(const char *line)
{
	line += strcspn(line, "\r\n");
	line += *line == '\r';
	return line + (*line == '\n');
}

static bool has_key_of(const char *lines, const char *line)
{
	const char *key = line + strspn(line, " \"'");
	size_t len = strcspn(key, ":\"' \t\r\n");

	for (; *lines; lines = next_line(lines))
		if (strncmp(lines, key, len) == 0 && lines[len] == ':')
			return true;
	return false;
}

char *settings_text_merge(const char *old, const char *lines)
{
	const char *newline = strstr(old, "\r\n") ? "\r\n" : "\n";
	bool is_replaced = false;
	int key_indent = -1;
	size_t size_bytes;
	char *copy = NULL;
	FILE *stream = open_memstream(&copy, &size_bytes);

	if (!stream)
		return NULL;
	old += strncmp(old, BOM, strlen(BOM)) == 0 ? strlen(BOM) : 0;
	for (; *old; old = next_line(old)) {
		int indent = (int)strspn(old, " ");
		unsigned char first = (unsigned char)old[indent];

		/* Other lines continue a value, or are comments. */
		if ((isalpha(first) || first == '"' || first == '\'') && (key_indent < 0 || indent == key_indent)) {
			key_indent = indent;
			is_replaced = has_key_of(lines, old) || has_key_of("founders:", old);
		}
		if ((!is_replaced || first == '#') && strncmp(old, "...", 3) != 0) /* "..." would end the document */
			fprintf(stream, "%.*s%s", (int)strcspn(old, "\r\n"), old, newline);
	}
	for (; *lines; lines = next_line(lines))
		fprintf(stream, "%*s%.*s%s", MAX(key_indent, 0), "", (int)strcspn(lines, "\n"), lines, newline);
	return fclose(stream) == 0 ? copy : NULL;
}

char *settings_text_replace(const char *text, const char *from, const char *to)
{
	size_t len = strlen(from), size_bytes;
	char *copy = NULL;
	FILE *stream = open_memstream(&copy, &size_bytes);

	for (const char *at = text; stream && *at;) {
		bool is_match = strncmp(at, from, len) == 0 && !isdigit((unsigned char)at[len]) &&
				(at == text || !isdigit((unsigned char)at[-1]));

		fwrite(is_match ? to : at, 1, is_match ? strlen(to) : 1, stream);
		at += is_match ? len : 1;
	}
	return stream && fclose(stream) == 0 ? copy : NULL;
}
