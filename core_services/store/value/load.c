/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A text or a file to a value that fits a schema.
 */
#include "value/document.h"
#include "value/rule.h"

#include <errno.h>

int weft_value_from_yaml_notes(const char *text, size_t len_bytes, const char *name, const struct weft_value *schema,
			       weft_yaml_note_fn *on_note, void *user, struct weft_value **out)
{
	struct weft_value *value = NULL;
	struct flaw flaw;
	struct reader reader = {&flaw, name, on_note, .user = user};

	if (schema && !weft__rule_check(schema, false, &flaw))
		return weft__flaw_report(&flaw, "schema");
	if (!weft__document_read(&reader, text, len_bytes, &value) ||
	    (schema && !weft__schema_fits(schema, value, &flaw))) {
		weft_value_free(&value);
		return weft__document_blame(text, len_bytes, name, &flaw);
	}
	*out = value;
	return 0;
}

int weft_value_from_yaml(const char *text, size_t len_bytes, const char *name, const struct weft_value *schema,
			 struct weft_value **out)
{
	return weft_value_from_yaml_notes(text, len_bytes, name, schema, NULL, NULL, out);
}

/* It may be a pipe, whose length nobody knows. Returns an errno value; *text is to be freed either way. */
static int read_all(FILE *stream, char **text, size_t *len)
{
	for (size_t room = 4096; room <= WEFT_VALUE_BYTES_MAX; room *= 2) {
		char *longer = realloc(*text, room);

		if (!longer)
			return ENOMEM;
		*text = longer;
		*len += fread(longer + *len, 1, room - *len, stream);
		if (*len < room)
			return ferror(stream) ? errno : 0;
	}
	return EMSGSIZE;
}

int weft_value_from_file(const char *file, const struct weft_value *schema, struct weft_value **out)
{
	FILE *stream = fopen(file, "re");
	char *text = NULL;
	size_t len = 0;
	int rc = stream ? read_all(stream, &text, &len) : errno;

	if (stream)
		fclose(stream);
	if (rc)
		rc = weft_set_error(weft_error_from_errno(rc), "%s cannot be read: %s", file, strerror(rc));
	else
		rc = weft_value_from_yaml(text, len, file, schema, out);
	free(text);
	return rc;
}
