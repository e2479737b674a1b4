/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sentence of a flaw.
 */
#include "value/flaw.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <weft/nearest.h>

#define LISTED_MAX 12

bool weft__flaw(struct flaw *flaw, const char *format, ...)
{
	va_list args;

	*flaw = (struct flaw){.code = WEFT_EINVAL};
	va_start(args, format);
	vsnprintf(flaw->what, sizeof flaw->what, format, args);
	va_end(args);
	return false;
}

bool weft__flaw_add(struct flaw *flaw, const char *format, ...)
{
	size_t len = strlen(flaw->what);
	va_list args;

	va_start(args, format);
	vsnprintf(flaw->what + len, sizeof flaw->what - len, format, args);
	va_end(args);
	return false;
}

bool weft__flaw_no_memory(struct flaw *flaw)
{
	*flaw = (struct flaw){.code = WEFT_ENOMEM, .what = "out of memory"};
	return false;
}

bool weft__flaw_at_path(struct flaw *flaw, const char *path, size_t len)
{
	char longer[sizeof flaw->path];

	if (len &&
	    snprintf(longer, sizeof longer, "%.*s%s%s", (int)len, path, flaw->path[0] ? "/" : "", flaw->path) > 0)
		strcpy(flaw->path, longer);
	return false;
}

bool weft__flaw_at_key(struct flaw *flaw, const char *key)
{
	return weft__flaw_at_path(flaw, key, strlen(key));
}

bool weft__flaw_at_index(struct flaw *flaw, size_t index)
{
	char key[24];

	snprintf(key, sizeof key, "%zu", index);
	return weft__flaw_at_key(flaw, key);
}

bool weft__flaw_unknown(struct flaw *flaw, const char *kind, const char *word, const char *const *known, size_t count)
{
	const char *near = weft_nearest(word, known, (unsigned int)count);

	weft__flaw(flaw, "unknown %s '%.60s'", kind, word);
	if (near)
		return weft__flaw_add(flaw, "; the nearest known one is '%s'", near);
	for (size_t i = 0; i < count && i < LISTED_MAX; i++)
		weft__flaw_add(flaw, "%s%s", i ? ", " : "; known are ", known[i]);
	return weft__flaw_add(flaw, "%s", count > LISTED_MAX ? " and more" : "");
}

bool weft__flaw_unless_ok(struct flaw *flaw, int rc)
{
	if (rc == 0)
		return true;
	weft__flaw(flaw, "%s", weft_last_error());
	flaw->code = -rc;
	return false;
}

const char *weft__flaw_format(const struct flaw *flaw, const char *file, char message[FLAW_MESSAGE_BYTES])
{
	char place[200] = "";

	if (file && flaw->line)
		snprintf(place, sizeof place, "%.180s:%u: ", file, flaw->line);
	else if (file)
		snprintf(place, sizeof place, "%.180s: ", file);
	snprintf(message, FLAW_MESSAGE_BYTES, "%s%.160s%s%s", place, flaw->path, flaw->path[0] ? ": " : "", flaw->what);
	return message;
}

int weft__flaw_report(const struct flaw *flaw, const char *file)
{
	char message[FLAW_MESSAGE_BYTES];

	return weft_set_error(flaw->code, "%s", weft__flaw_format(flaw, file, message));
}
