/* SPDX-License-Identifier: Apache-2.0 */
/* Writes replies in Erlang's external term format. */
#include "bridge.h"

#include <errno.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/value.h>

enum tag {
	NEW_FLOAT = 70,
	SMALL_TUPLE = 104,
	NIL = 106,
	LIST = 108,
	BINARY = 109,
	SMALL_BIG = 110,
	MAP = 116,
	SMALL_ATOM = 119,
	VERSION = 131,
};

static void put_big_endian(FILE *out, uint64_t number, int bytes)
{
	while (bytes--)
		fputc((int)(number >> 8 * bytes & 0xff), out);
}

static void put_header(FILE *out, enum tag tag, uint64_t number, int bytes)
{
	fputc(tag, out);
	put_big_endian(out, number, bytes);
}

static void put_atom(FILE *out, const char *name)
{
	put_header(out, SMALL_ATOM, strlen(name), 1);
	fputs(name, out);
}

static void put_binary(FILE *out, const void *data, size_t len_bytes)
{
	put_header(out, BINARY, len_bytes, 4);
	if (len_bytes)
		fwrite(data, 1, len_bytes, out);
}

static void put_string(FILE *out, const char *text)
{
	put_binary(out, text, strlen(text));
}

static void put_magnitude(FILE *out, uint64_t magnitude, bool is_negative)
{
	put_header(out, SMALL_BIG, sizeof magnitude, 1);
	fputc(is_negative, out);
	put_big_endian(out, __builtin_bswap64(magnitude), sizeof magnitude);
}

static void put_integer(FILE *out, int64_t number)
{
	put_magnitude(out, number < 0 ? -(uint64_t)number : (uint64_t)number, number < 0);
}

/* NOLINTNEXTLINE(misc-no-recursion): WEFT_VALUE_DEPTH_MAX bounds it. */
static void put_value(FILE *out, struct weft_value value)
{
	size_t count = weft_value_count(&value);
	uint64_t bits;

	if (value.type == WEFT_VALUE_INTEGER) {
		put_integer(out, value.integer);
	} else if (value.type == WEFT_VALUE_FLOAT && isfinite(value.real)) {
		memcpy(&bits, &value.real, sizeof bits);
		put_header(out, NEW_FLOAT, bits, sizeof bits);
	} else if (value.type == WEFT_VALUE_BOOLEAN) {
		put_atom(out, value.boolean ? "true" : "false");
	} else if (value.type == WEFT_VALUE_STRING || value.type == WEFT_VALUE_BYTES) {
		put_binary(out, value.bytes, value.len_bytes);
	} else if (value.type == WEFT_VALUE_LIST || value.type == WEFT_VALUE_MAP) {
		put_header(out, value.type == WEFT_VALUE_MAP ? MAP : LIST, count, 4);
		for (size_t i = 0; i < count; i++) {
			if (value.type == WEFT_VALUE_MAP)
				put_string(out, weft_value_key(&value, i));
			put_value(out, weft_value_at(&value, i));
		}
		if (value.type == WEFT_VALUE_LIST)
			fputc(NIL, out);
	} else {
		put_atom(out, "nil"); /* no value, or a float that Erlang does not have */
	}
}

void reply(void *id, const char *kind, const char *fields, ...)
{
	char *frame = NULL;
	size_t len_bytes = 0;
	FILE *out = allocated(open_memstream(&frame, &len_bytes));
	va_list args;
	bool is_row;

	fputc(VERSION, out);
	put_header(out, SMALL_TUPLE, 3, 1);
	put_magnitude(out, (uintptr_t)id, false);
	put_atom(out, kind);
	put_header(out, LIST, strlen(fields), 4);
	va_start(args, fields);
	for (; *fields; fields++) {
		if (*fields == 's') {
			put_string(out, va_arg(args, const char *));
		} else if (*fields == 'b') {
			const void *data = va_arg(args, const void *);

			put_binary(out, data, va_arg(args, size_t));
		} else if (*fields == 'u') {
			put_magnitude(out, va_arg(args, uint64_t), false);
		} else if (*fields == 'i') {
			put_integer(out, va_arg(args, int64_t));
		} else {
			put_value(out, *va_arg(args, const struct weft_value *));
		}
	}
	va_end(args);
	fputc(NIL, out);
	if (fclose(out) != 0)
		_exit(1);
	put_big_endian(stdout, len_bytes, 4);
	/* A status follows every row, and one write wakes the BEAM only once. */
	is_row = strcmp(kind, "row") == 0;
	/* A broken pipe means that the port is closed, which the end of the input reports too. */
	if ((fwrite(frame, 1, len_bytes, stdout) != len_bytes || (!is_row && fflush(stdout) != 0)) && errno != EPIPE)
		_exit(1);
	free(frame);
}

void reply_status(int status, void *id)
{
	if (status < 0)
		reply(id, "error", "ss", weft_error_name(status), weft_last_error());
	else
		reply(id, "ok", "");
}
