/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Numbers and booleans from text and to text.
 */
#include "value/scalar.h"

#include <errno.h>
#include <float.h>
#include <inttypes.h>
#include <locale.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DIGITS "0123456789"

/* A program may have set a locale with a decimal comma. The "C" locale is static in libc: this neither allocates nor fails. */
static locale_t enter_c_locale(void)
{
	return uselocale(newlocale(LC_ALL_MASK, "C", (locale_t)0));
}

static void leave_c_locale(locale_t before)
{
	freelocale(uselocale(before));
}

static bool is_spelled(const char *text, const char *lower, const char *capital, const char *upper)
{
	return strcmp(text, lower) == 0 || strcmp(text, capital) == 0 || strcmp(text, upper) == 0;
}

static bool consists_of(const char *text, const char *letters)
{
	return text[0] && !text[strspn(text, letters)];
}

static const char *after_sign(const char *text)
{
	return text + (text[0] == '-' || text[0] == '+');
}

/* 0 if it is no integer. */
static int base_of(const char *text)
{
	if (strncmp(text, "0x", 2) == 0 && consists_of(text + 2, DIGITS "abcdefABCDEF"))
		return 16;
	if (strncmp(text, "0o", 2) == 0 && consists_of(text + 2, "01234567"))
		return 8;
	return consists_of(after_sign(text), DIGITS) ? 10 : 0;
}

static bool is_decimal(const char *text)
{
	const char *at = after_sign(text);
	size_t whole = strspn(at, DIGITS), fraction = 0;

	at += whole;
	if (*at == '.') {
		fraction = strspn(at + 1, DIGITS);
		at += 1 + fraction;
	}
	if (!whole && !fraction)
		return false;
	return *at == 'e' || *at == 'E' ? consists_of(after_sign(at + 1), DIGITS) : !*at;
}

static bool is_infinity(const char *text)
{
	return is_spelled(after_sign(text), ".inf", ".Inf", ".INF");
}

enum weft_value_type weft__scalar_type(const char *text)
{
	if (!text[0] || strcmp(text, "~") == 0 || is_spelled(text, "null", "Null", "NULL"))
		return WEFT_VALUE_NONE;
	if (is_spelled(text, "true", "True", "TRUE") || is_spelled(text, "false", "False", "FALSE"))
		return WEFT_VALUE_BOOLEAN;
	if (base_of(text))
		return WEFT_VALUE_INTEGER;
	if (is_decimal(text) || is_infinity(text) || is_spelled(text, ".nan", ".NaN", ".NAN"))
		return WEFT_VALUE_FLOAT;
	return WEFT_VALUE_STRING;
}

static bool parse_integer(const char *text, struct weft_value *out, struct flaw *flaw)
{
	const char *digits = after_sign(text);
	int base = base_of(text);

	if (base == 10 && digits[0] == '0' && digits[1])
		return weft__flaw(
			flaw, "%.40s is octal in YAML 1.1 and decimal in 1.2: drop the 0, begin with 0o, or quote it",
			text);
	errno = 0;
	*out = weft_value_integer(strtoll(base == 10 ? text : text + 2, NULL, base));
	return !errno ||
	       weft__flaw(flaw, "%.40s does not fit a signed integer of 64 bits; quote it if it is text", text);
}

static bool parse_float(const char *text, struct weft_value *out, struct flaw *flaw)
{
	locale_t before;

	if (!is_decimal(text)) {
		*out = weft_value_float(!is_infinity(text) ? NAN : text[0] == '-' ? -INFINITY : INFINITY);
		return true;
	}
	before = enter_c_locale();
	*out = weft_value_float(strtod(text, NULL));
	leave_c_locale(before);
	return !isinf(out->real) ||
	       weft__flaw(flaw, "%.40s does not fit a float of 64 bits; quote it if it is text", text);
}

bool weft__scalar_parse(char *text, enum weft_value_type type, struct weft_value *out, struct flaw *flaw)
{
	if (type == WEFT_VALUE_NONE)
		return weft__flaw(
			flaw,
			"has no value, and there is no null: give it one (\"\", [] and {} are empty), or leave it out");
	if (type == WEFT_VALUE_STRING) {
		*out = weft_value_string(text);
		return true;
	}
	if (type == WEFT_VALUE_BYTES) {
		*out = weft_value_bytes(text, 0);
		return weft__base64_decode(text, &out->len_bytes) || weft__flaw(flaw, "!!binary must be base64");
	}
	if (type != weft__scalar_type(text) && !(type == WEFT_VALUE_FLOAT && is_decimal(text)))
		return weft__flaw(flaw, "'%.40s' is not a valid %s", text, weft_value_type_name(type));
	if (type == WEFT_VALUE_BOOLEAN) {
		*out = weft_value_boolean(text[0] == 't' || text[0] == 'T');
		return true;
	}
	return type == WEFT_VALUE_INTEGER ? parse_integer(text, out, flaw) : parse_float(text, out, flaw);
}

/* With no more digits than it takes, and always with a point, without which YAML 1.1 knows no float. */
static const char *format_finite(double real, char text[SCALAR_TEXT_BYTES])
{
	locale_t before = enter_c_locale();
	char *point;

	for (int digits = DBL_DIG; digits <= DBL_DECIMAL_DIG; digits++) {
		snprintf(text, SCALAR_TEXT_BYTES, "%.*g", digits, real);
		if (strtod(text, NULL) == real)
			break;
	}
	leave_c_locale(before);
	point = text + strcspn(text, ".e");
	if (*point != '.') {
		memmove(point + 2, point, strlen(point) + 1);
		point[0] = '.';
		point[1] = '0';
	}
	return text;
}

const char *weft__scalar_format(const struct weft_value *value, char text[SCALAR_TEXT_BYTES])
{
	switch (value->type) {
	case WEFT_VALUE_INTEGER:
		snprintf(text, SCALAR_TEXT_BYTES, "%" PRId64, value->integer);
		return text;
	case WEFT_VALUE_FLOAT:
		if (isfinite(value->real))
			return format_finite(value->real, text);
		return isnan(value->real) ? ".nan" : value->real < 0 ? "-.inf" : ".inf";
	case WEFT_VALUE_BOOLEAN:
		return value->boolean ? "true" : "false";
	case WEFT_VALUE_STRING:
		snprintf(text, SCALAR_TEXT_BYTES, "'%.40s%s'", value->string, value->len_bytes > 40 ? "..." : "");
		return text;
	case WEFT_VALUE_LIST:
		return "a list";
	case WEFT_VALUE_MAP:
		return "a map";
	default:
		return weft_value_type_name(value->type);
	}
}
