/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Settings from YAML. A schema that is made of the table refuses keys and shapes which are not known.
 */
#include "settings.h"

#include "access/rules.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <weft/log.h>
#include <weft/value.h>

#define FILE_MAX_BYTES 65536
#define TEXT_BYTES 8192
#define WORD "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.,:=/+-[]"

static const char *shape_of(enum setting_id id)
{
	enum setting_kind kind = setting_table[id].kind;

	if (kind == KIND_LIST)
		return "type: [list, string, integer], items: {type: [string, integer]}";
	if (id == SETTING_HTTP)
		return "type: [string, integer]";
	return kind == KIND_TEXT || kind == KIND_CHOICE ? "type: string" : "type: [number, string]";
}

static int make_schema(struct weft_value **out)
{
	char text[SETTING_COUNT * 128], *end = stpcpy(text, "type: map\nproperties:\n");

	for (enum setting_id id = 0; id < SETTING_COUNT; id++)
		end += sprintf(end, "  %s: {%s}\n", setting_table[id].key, shape_of(id));
	return weft_value_from_yaml(text, (size_t)(end - text), NULL, NULL, out);
}

/* As an option would have it. False: it is too long. */
static bool write_as_text(const struct weft_value *value, char text[TEXT_BYTES])
{
	bool is_list = value->type == WEFT_VALUE_LIST;
	size_t count = is_list ? weft_value_count(value) : 1, len = 0;

	*text = 0;
	for (size_t i = 0; i < count && len < TEXT_BYTES; i++) {
		struct weft_value item = is_list ? weft_value_at(value, i) : *value;

		if (item.type == WEFT_VALUE_INTEGER)
			len += (size_t)snprintf(text + len, TEXT_BYTES - len, "%s%" PRId64, i ? "," : "", item.integer);
		else if (item.type == WEFT_VALUE_FLOAT)
			len += (size_t)snprintf(text + len, TEXT_BYTES - len, "%.15g", item.real);
		else
			len += (size_t)snprintf(text + len, TEXT_BYTES - len, "%s%s", i ? "," : "", item.string);
	}
	return len < TEXT_BYTES;
}

static void on_note(const char *path, const char *message, void *user)
{
	(void)path;
	(void)user;
	/* At start-up there is no log yet. */
	if (weft_log_enabled(WEFT_LOG_ERROR))
		weft_log(WEFT_LOG_WARN, "fallback", "%s", message);
	else
		fprintf(stderr, "weftd: %s\n", message);
}

/* Whether YAML would refuse or change a word that the option takes as it is: 007, 1.10, true, member: or [::1]:9470. */
static bool needs_quotes(const char *line, const char *word, size_t len)
{
	const char *end = word + len, *rest = end + strspn(end, " \t"), *bracket = memchr(word, ']', len);
	size_t key_len = strcspn(line, ":");
	enum setting_id id = 0;

	while (id < SETTING_COUNT &&
	       (strncmp(line, setting_table[id].key, key_len) != 0 || setting_table[id].key[key_len]))
		id++;
	if (id == SETTING_COUNT || !len || end[-1] == ',' || !strchr(rest > end ? "#\r\n" : "\r\n", *rest))
		return false;
	rest += strspn(rest, " \t\r\n");
	if (*rest && *rest != '#' && rest[-1] == ' ') /* the value continues on the next line */
		return false;
	if (*word == '[')
		return bracket && bracket[1] == ':';
	if (setting_table[id].kind == KIND_TEXT)
		return len != 4 || strncasecmp(word, "null", 4) != 0;
	return end[-1] == ':' || (*word == '0' && strspn(word, "0123456789") == len);
}

/* Copies a string, with such values in quotes and the same line numbers. Returns the end of the copy. */
static char *quote_values(const char *line, char *to)
{
	line += strncmp(line, "\ufeff", 3) == 0 ? 3 : 0;
	for (const char *next; *line; line = next) {
		const char *gap = line + strspn(line, WORD), *word = gap + strspn(gap, " \t");
		size_t len = strspn(word, WORD);

		next = line + strcspn(line, "\r\n");
		next += *next != 0;
		if (gap > line && gap[-1] == ':' && needs_quotes(line, word, len)) {
			to += sprintf(to, "%.*s'%.*s'", (int)(word - line), line, (int)len, word);
			line = word + len;
		}
		to = mempcpy(to, line, (size_t)(next - line));
	}
	return to;
}

static int take_document(struct settings *settings, const char *file, const char *text, size_t len_bytes)
{
	struct weft_value *schema = NULL, *document = NULL;
	int rc = make_schema(&schema);

	if (rc == 0)
		rc = weft_value_from_yaml_notes(text, len_bytes, file, schema, on_note, NULL, &document);
	for (enum setting_id id = 0; rc == 0 && id < SETTING_COUNT; id++) {
		const char *key = setting_table[id].key;
		struct weft_value value = weft_value_find(document, key);
		char origin[320], written[TEXT_BYTES];

		if (value.type == WEFT_VALUE_NONE)
			continue;
		snprintf(origin, sizeof origin, "%.300s:%u", file, weft_value_yaml_line(text, len_bytes, key));
		if (write_as_text(&value, written))
			rc = settings_set(settings, id, written, origin);
		else
			rc = weft_set_error(WEFT_EINVAL, "%s: %s: longer than %d bytes", origin, key, TEXT_BYTES - 1);
	}
	weft_value_free(&document);
	weft_value_free(&schema);
	return rc;
}

int settings_take_yaml(struct settings *settings, const char *file, const char *text, size_t len_bytes)
{
	char *string = strndup(len_bytes ? text : "", len_bytes), *quoted = malloc(2 * len_bytes + 1);
	int rc;

	if (!string || !quoted)
		rc = weft_set_error(WEFT_ENOMEM, "no memory for the settings");
	else if (strlen(string) < len_bytes) /* UTF-16 or UTF-32 */
		rc = take_document(settings, file, text, len_bytes);
	else
		rc = take_document(settings, file, quoted, (size_t)(quote_values(string, quoted) - quoted));
	free(string);
	free(quoted);
	return rc;
}

/* Returns the length, or an error. */
static int read_file(const char *file, char text[FILE_MAX_BYTES + 1])
{
	FILE *stream = fopen(file, "re");
	int rc;

	if (!stream)
		return weft_set_error(weft_error_from_errno(errno), "%s cannot be read: %s", file, strerror(errno));
	rc = (int)fread(text, 1, FILE_MAX_BYTES + 1, stream);
	if (ferror(stream))
		rc = weft_set_error(WEFT_EIO, "%s cannot be read: %s", file, strerror(errno));
	else if (rc > FILE_MAX_BYTES)
		rc = weft_set_error(WEFT_EMSGSIZE, "%s is longer than %d bytes", file, FILE_MAX_BYTES);
	fclose(stream);
	return rc;
}

int settings_take_file(struct settings *settings, const char *file)
{
	char text[FILE_MAX_BYTES + 1];
	int len = read_file(file, text);

	return len < 0 ? len : settings_take_yaml(settings, file, text, (size_t)len);
}

int settings_read_rules(const struct settings *settings, struct weft_value **out)
{
	const char *file = settings->of[SETTING_RULES].text;
	char text[FILE_MAX_BYTES + 1];
	struct stat info;
	int rc;

	if (!file)
		return 0;
	if (stat(file, &info) == 0 && !S_ISREG(info.st_mode)) /* a pipe would hold up a reload */
		rc = weft_set_error(WEFT_EINVAL, "%s is not a regular file", file);
	else if ((rc = read_file(file, text)) >= 0)
		rc = rules_parse(file, text, (size_t)rc, out);
	return rc < 0 ? settings_blame(settings, SETTING_RULES, rc) : 0;
}
