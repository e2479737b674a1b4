/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists of sizes and rates: items between commas, each a value, FIRST..LAST (doubling) or FIRST..LAST+STEP.
 */
#include "common/command.h"
#include "perf/sweep.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <weft/parse.h>

struct perf_list_reader {
	struct perf_list *list;
	int (*parse)(const char *text, uint64_t *out);
};

static int parse_size(const char *text, uint64_t *out)
{
	return weft_parse_size(text, 0, 1 << 30, out);
}

/* Unlike sizes, rates count in powers of 1000. */
static int parse_rate(const char *text, uint64_t *out)
{
	static const char prefixes[] = "kmg";
	const char *prefix;
	char *end;
	double rate = strtod(text, &end);

	end += strspn(end, " ");
	prefix = *end ? strchr(prefixes, tolower((unsigned char)*end)) : NULL;
	if (prefix) {
		rate *= pow(1000, (double)(prefix - prefixes + 1));
		end++;
	}
	if (!isdigit((unsigned char)*text) || (*end && strcmp(end, "/s") != 0))
		return weft_set_error(WEFT_EINVAL,
				      "\"%.40s\" is not a number of messages per second, such as 500, 20k or 1.5M",
				      text);
	if (rate < 1 || rate > PERF_RATE_MAX || fabs(rate - round(rate)) > 1e-6)
		return weft_set_error(WEFT_EINVAL, "\"%.40s\" is not a whole number from 1 to 1G messages per second",
				      text);
	*out = (uint64_t)round(rate);
	return 0;
}

static int add(struct perf_list *list, uint64_t value)
{
	for (unsigned int i = 0; i < list->count; i++)
		if (list->values[i] == value)
			return 0;
	if (list->count == PERF_LIST_MAX)
		return weft_set_error(WEFT_EINVAL, "a sweep has at most %d values", PERF_LIST_MAX);
	list->values[list->count++] = value;
	return 0;
}

static int add_item(void *user, char *item)
{
	const struct perf_list_reader *reader = user;
	char *dots = strstr(item, ".."), *plus = dots ? strchr(dots, '+') : NULL;
	uint64_t value = 0, last = 0, step = 0;
	int rc;

	if (reader->list->count && item[0] == '0' && isdigit((unsigned char)item[1]))
		return weft_set_error(WEFT_EINVAL, "commas separate the values of a sweep: write numbers without them");
	if (!dots)
		return reader->parse(item, &value) ?: add(reader->list, value);
	*dots = 0;
	if (plus)
		*plus = 0;
	rc = reader->parse(item, &value) ?: reader->parse(dots + 2, &last) ?: plus ? reader->parse(plus + 1, &step) : 0;
	if (rc == 0 && (value > last || (plus && !step)))
		return weft_set_error(WEFT_EINVAL, "a range must rise, as in 1K..64K or 1000..5000+500");
	for (; rc == 0 && value < last; value += step ?: value ?: 1)
		rc = add(reader->list, value);
	return rc ?: add(reader->list, last);
}

static void read_list(struct perf_list_reader *reader, const char *option, const char *text)
{
	reader->list->count = 0;
	if (weft_parse_list(text, ',', add_item, reader) < 0)
		usage_error("%s: %s", option, weft_last_error());
	if (!reader->list->count)
		usage_error("%s is empty", option);
}

void perf_list_sizes(struct perf_list *list, const char *text)
{
	read_list(&(struct perf_list_reader){list, parse_size}, "--size", text);
}

void perf_list_rates(struct perf_list *list, const char *text)
{
	read_list(&(struct perf_list_reader){list, parse_rate}, "--rate", text);
}
