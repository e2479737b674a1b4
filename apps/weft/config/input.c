/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Values and documents from the command line and from files.
 */
#include "config/config.h"

#include <stdlib.h>
#include <string.h>

int config_read_file(const char *file, struct weft_yaml *out)
{
	return file ? read_whole_file(file, WEFT_VALUE_BYTES_MAX, out) : 0;
}

void config_free_file(struct weft_yaml *file)
{
	free((char *)file->text);
	file->text = NULL;
}

static struct {
	FILE *stream;
	char *text;
	size_t len;
} notes;

void config_note(const char *path, const char *message, void *user)
{
	(void)path;
	(void)user;
	if (!notes.stream)
		notes.stream = open_memstream(&notes.text, &notes.len);
	fprintf(notes.stream ? notes.stream : stderr, "%s\n", message);
}

void config_end_notes(const char *speaker, bool print)
{
	if (notes.stream && fclose(notes.stream) == 0 && print)
		for (char *rest = notes.text; rest && *rest;)
			fprintf(stderr, "%s: %s\n", speaker, strsep(&rest, "\n"));
	free(notes.text);
	memset(&notes, 0, sizeof notes);
}

/* Only what is plainly meant so: as YAML, "room #4" would lose its end and "note: late" would be a map. */
static bool is_yaml(const char *word)
{
	static const char of_scalars[] = "+-.0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

	if (strspn(word, "[{\"'") || strncmp(word, "!!", 2) == 0)
		return true;
	return !word[strspn(word, of_scalars)] && word[strspn(word, "+-.")];
}

static int read_value(const struct weft_yaml *source, enum weft_value_type verbatim, struct weft_value **out)
{
	struct weft_value value = {.type = verbatim, .len_bytes = source->len_bytes, .string = source->text};

	if (verbatim)
		return weft_value_copy(&value, out);
	return weft_value_from_yaml_notes(source->text, source->len_bytes, source->name, NULL, config_note, NULL, out);
}

static int read_word(const char *word, enum weft_value_type verbatim, struct weft_value **out)
{
	struct weft_yaml source = {.text = word, .len_bytes = strlen(word)};
	char why[256];
	int rc;

	if (verbatim || !is_yaml(word))
		return read_value(&source, verbatim ? verbatim : WEFT_VALUE_STRING, out);
	rc = read_value(&source, WEFT_VALUE_NONE, out);
	if (rc != -WEFT_EINVAL)
		return rc;
	snprintf(why, sizeof why, "%s", weft_last_error());
	return weft_set_error(rc, "'%.40s': %s (--string takes a value as it stands)", word, why);
}

int config_read_value(const struct config *config, const char *word, struct weft_value **out)
{
	struct weft_yaml file = {0};
	int rc;

	if (word)
		return read_word(word, config->verbatim, out);
	rc = config_read_file(config->file, &file);
	if (rc == 0)
		rc = read_value(&file, config->verbatim, out);
	config_free_file(&file);
	return rc;
}
