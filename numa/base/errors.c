/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Error names and texts from the one table, and the sentence of each thread's last failure.
 */
#include <weft/errors.h>

#include "limits_private.h"
#include "log_private.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static _Thread_local char formatted[WEFT_ERROR_BYTES];
static _Thread_local const char *last_error = ""; /* `formatted`, or a static string */

struct error_row {
	int number;
	const char *name;
	const char *text;
};

static const struct error_row error_rows[] = {
#define ERROR_ROW(name, number, text) {number, "WEFT_" #name, text},
	WEFT_ERROR_TABLE(ERROR_ROW)
#undef ERROR_ROW
};

/* Of any number: it may have come from a peer. */
static const struct error_row *find_row(int code)
{
	for (size_t i = 0; i < sizeof error_rows / sizeof *error_rows; i++)
		if (error_rows[i].number == code || -error_rows[i].number == code)
			return &error_rows[i];
	return NULL;
}

const char *weft_error_name(int code)
{
	const struct error_row *row = find_row(code);

	return row ? row->name : "WEFT_E?";
}

const char *weft_error_text(int code)
{
	const struct error_row *row = find_row(code);

	return row ? row->text : "unknown error";
}

int weft_error_from_errno(int errno_value)
{
	if (errno_value == EWOULDBLOCK)
		errno_value = EAGAIN;
	return errno_value < 2000 && find_row(errno_value) ? errno_value : WEFT_EIO;
}

const char *weft_last_error(void)
{
	return last_error;
}

/* Sentences quote what others have said, and end on terminals. These obey U+0080 to U+009F too. */
static void mask_controls(char *text)
{
	for (unsigned char *at = (unsigned char *)text; *at; at++)
		if (*at < ' ' || *at == 0x7f)
			*at = '?';
		else if (at[0] == 0xc2 && at[1] >= 0x80 && at[1] <= 0x9f)
			at[0] = at[1] = '?';
}

static void store(const char *text)
{
	memcpy(formatted, text, strlen(text) + 1);
	last_error = formatted;
}

int weft_set_error(int code, const char *format, ...)
{
	char text[WEFT_ERROR_BYTES]; /* an argument may be the previous sentence */
	int saved = errno;
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof text, format, args);
	va_end(args);
	mask_controls(text);
	code = code < 0 ? code : -code;
	weft__limits_explain(-code, text, sizeof text);
	store(text);
	errno = saved;
	return code;
}

int weft_set_error_static(int code, const char *text)
{
	last_error = text ? text : weft_error_text(code);
	return code < 0 ? code : -code;
}

void weft_error_scope_begin(struct weft_error_scope *scope)
{
	size_t len = strnlen(last_error, sizeof scope->previous - 1);

	memcpy(scope->previous, last_error, len);
	scope->previous[len] = '\0';
	last_error = "";
}

int weft_error_scope_end(const struct weft_error_scope *scope, int result)
{
	if (result >= 0)
		store(scope->previous);
	else if (!*last_error)
		weft_set_error(result, "%s", weft_error_text(result));
	return result;
}

int weft_fail(const char *prefix)
{
	fflush(stderr); /* what the program has printed comes first */
	weft_log_print("%s%s: %s", weft__log_priority(WEFT_LOG_ERROR), prefix ? prefix : program_invocation_short_name,
		       last_error[0] ? last_error : "failed");
	weft_log_flush(LOG_LAST_LINES_NS);
	return 1;
}
