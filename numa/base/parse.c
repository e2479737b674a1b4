/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Numbers, sizes, durations and lists. Quantities are summed as long double, which holds every uint64_t exactly.
 */
#include <errno.h>
#include <inttypes.h>
#include <locale.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/parse.h>

#define SPACE " \t\n\v\f\r"
#define DIGITS "0123456789"
#define KIB UINT64_C(1024)
#define SECOND_NS UINT64_C(1000000000)

/* Tables of units end with a NULL name. Messages use the last unit that divides a value. */
struct unit {
	const char *name;
	uint64_t factor;
};

/* clang-format off */
static const struct unit size_units[] = {
	{"B", 1},
	{"KB", 1000},          {"K", KIB},       {"Ki", KIB},       {"KiB", KIB},
	{"MB", 1000000},       {"M", KIB << 10}, {"Mi", KIB << 10}, {"MiB", KIB << 10},
	{"GB", 1000000000},    {"G", KIB << 20}, {"Gi", KIB << 20}, {"GiB", KIB << 20},
	{"TB", 1000000000000}, {"T", KIB << 30}, {"Ti", KIB << 30}, {"TiB", KIB << 30},
	{NULL, 0},
};

static const struct unit duration_units[] = {
	{"ns", 1}, {"\u00b5s", 1000}, {"\u03bcs", 1000}, {"us", 1000}, {"ms", 1000000},
	{"sec", SECOND_NS}, {"s", SECOND_NS}, {"min", 60 * SECOND_NS}, {"m", 60 * SECOND_NS},
	{"h", 3600 * SECOND_NS}, {"d", 86400 * SECOND_NS},
	{NULL, 0},
};
/* clang-format on */

static const char *skip_space(const char *text)
{
	return text + strspn(text, SPACE);
}

static const char *skip_space_and_plus(const char *text)
{
	text = skip_space(text);
	return text + (*text == '+');
}

/* Not tolower, which depends on the locale. */
static int lower(int letter)
{
	return letter >= 'A' && letter <= 'Z' ? letter - 'A' + 'a' : letter;
}

/* Reads a number without a sign, and advances past it and the space after it. */
static bool read_real(const char **text, long double *out)
{
	locale_t c_locale;
	char *end;

	if (!strspn(*text + (**text == '.'), DIGITS))
		return false;
	c_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
	if (!c_locale)
		return false;
	*out = strtold_l(*text, &end, c_locale);
	freelocale(c_locale);
	*text = skip_space(end);
	return true;
}

/* Reads a unit, and advances past it and the space after it. Returns its factor, or 0 if it is unknown. */
static uint64_t read_unit(const char **text, const struct unit *units, bool any_case)
{
	const char *word = *text;
	size_t len = strcspn(word, DIGITS SPACE);

	*text = skip_space(word + len);
	for (; units->name; units++) {
		size_t i = 0;

		while (i < len && (any_case ? lower(word[i]) == lower(units->name[i]) : word[i] == units->name[i]))
			i++;
		if (i == len && !units->name[i])
			return units->factor;
	}
	return 0;
}

static const char *format(uint64_t value, const struct unit *units, char text[static 32])
{
	struct unit best = {"", 1};

	for (; value && units->name; units++)
		if (value % units->factor == 0)
			best = *units;
	snprintf(text, 32, "%" PRIu64 "%s", value / best.factor, best.name);
	return text;
}

static int round_into_range(const char *text, long double value, const struct unit *units, uint64_t min, uint64_t max,
			    uint64_t *out)
{
	bool fits = value < 0x1p64L - 0.5L;
	uint64_t whole = fits ? (uint64_t)value : 0;
	char limit[32];

	whole += fits && value - (long double)whole >= 0.5L;
	if (!fits || whole > max)
		return weft_set_error(WEFT_EINVAL, "\"%.40s\" is too large: the maximum is %s", text,
				      format(max, units, limit));
	if (whole < min)
		return weft_set_error(WEFT_EINVAL, "\"%.40s\" is too small: the minimum is %s", text,
				      format(min, units, limit));
	*out = whole;
	return 0;
}

int weft_parse_number(const char *text, uint64_t min, uint64_t max, uint64_t *out)
{
	const char *digits = skip_space(text);
	size_t len = strspn(digits, DIGITS);
	uint64_t number;

	if (!len || *skip_space(digits + len))
		return weft_set_error(WEFT_EINVAL, "\"%.40s\" is not a whole number", text);
	errno = 0;
	number = strtoull(digits, NULL, 10);
	if (errno || number < min || number > max)
		return weft_set_error(WEFT_EINVAL, "\"%.40s\" is not a whole number from %" PRIu64 " to %" PRIu64, text,
				      min, max);
	*out = number;
	return 0;
}

int weft_parse_size(const char *text, uint64_t min_bytes, uint64_t max_bytes, uint64_t *out_bytes)
{
	const char *at = skip_space_and_plus(text);
	long double number = 0;
	uint64_t factor = 0;

	if (read_real(&at, &number))
		factor = *at ? read_unit(&at, size_units, true) : 1;
	/* In hexadecimal, the B of 0x1B would be a digit. */
	if (!factor || *at || strpbrk(text, "xX"))
		return weft_set_error(WEFT_EINVAL, "\"%.40s\" is not a size such as 4096, 64K, 512MiB, 1.5G or 1GB",
				      text);
	/* A forgotten unit, or a separator of thousands. */
	if (factor == 1 && strchr(text, '.'))
		return weft_set_error(WEFT_EINVAL,
				      "\"%.40s\" is not a whole number of bytes; a fraction needs a unit, as in 1.5G",
				      text);
	return round_into_range(text, number * (long double)factor, size_units, min_bytes, max_bytes, out_bytes);
}

int weft_parse_duration(const char *text, uint64_t default_unit_ns, uint64_t min_ns, uint64_t max_ns, uint64_t *out_ns)
{
	const char *at = skip_space_and_plus(text);
	long double number, sum_ns = 0;

	for (bool first = true; read_real(&at, &number); first = false) {
		bool alone = first && !*at;
		uint64_t factor = alone ? default_unit_ns : read_unit(&at, duration_units, false);

		if (!factor && !(alone && number == 0))
			break;
		sum_ns += number * (long double)factor;
		if (!*at)
			return round_into_range(text, sum_ns, duration_units, min_ns, max_ns, out_ns);
	}
	return weft_set_error(WEFT_EINVAL, "\"%.40s\" is not a duration such as 250ms, 1.5s, 1m30s or 2h", text);
}

int weft_parse_list(const char *text, char separator, int (*on_item)(void *arg, char *item), void *arg)
{
	const char separators[] = {separator, '\0'};
	char *copy = strdup(text ? text : ""), *rest = copy;
	int rc = 0;

	if (!copy)
		return weft_set_error(WEFT_ENOMEM, "no memory to read the list \"%.40s\"", text ? text : "");
	while (rc == 0 && rest) {
		char *item = strsep(&rest, separators);
		size_t len;

		item += strspn(item, SPACE);
		for (len = strlen(item); len && strchr(SPACE, item[len - 1]);)
			item[--len] = '\0';
		if (len)
			rc = on_item(arg, item);
	}
	free(copy);
	return rc;
}
