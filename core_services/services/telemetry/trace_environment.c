/* SPDX-License-Identifier: Apache-2.0 */
/*
 * OpenTelemetry's environment variables. They may be meant for another SDK, so a bad value never fails the program.
 */
#include "telemetry/trace_export.h"

#include <ctype.h>
#include <inttypes.h>
#include <locale.h>
#include <stdlib.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/parse.h>
#include <weft/sampler.h>

#define DEFAULT_RATIO 0.01

static const char *variable(const char *prefix, const char *name)
{
	char whole[64];
	const char *text;

	snprintf(whole, sizeof whole, "%s%s", prefix, name);
	text = secure_getenv(whole);
	return text && *text ? text : NULL;
}

const char *weft__otel_text(const char *name)
{
	if (strncmp(name, "OTLP_", 5) == 0)
		return variable("OTEL_EXPORTER_OTLP_TRACES_", name + 5) ?: variable("OTEL_EXPORTER_", name);
	return variable("OTEL_", name);
}

bool weft__otel_is(const char *name, const char *value)
{
	return strcasecmp(weft__otel_text(name) ?: "", value) == 0;
}

uint64_t weft__otel_number(const char *name, uint64_t min, uint64_t max, uint64_t otherwise)
{
	const char *text = weft__otel_text(name);

	if (text && weft_parse_number(text, min, max, &otherwise) < 0)
		weft_log(WEFT_LOG_WARN, "trace", "OTEL_%s%s is ignored: expected a number from %" PRIu64 " to %" PRIu64,
			 strncmp(name, "OTLP_", 5) == 0 ? "EXPORTER_" : "", name, min, max);
	return otherwise;
}

static int add_pair(void *pairs, char *key)
{
	char *end = key + strcspn(key, "= \t"), *from = end + strspn(end, " \t"), *to = end + 1;

	if (end == key || *from++ != '=')
		return -1;
	*end = '\0';
	for (from += strspn(from, " \t"); *from; to++) {
		*to = *from++;
		if (*to == '%' && isxdigit((uint8_t)from[0]) && isxdigit((uint8_t)from[1])) {
			*to = (char)strtol((char[]){from[0], from[1], 0}, NULL, 16);
			from += 2;
		}
	}
	*to = '\0';
	return json_object_set_new(pairs, key, json_string(end + 1));
}

json_t *weft__otel_pairs(const char *text)
{
	json_t *pairs = json_object();

	if (weft_parse_list(text, ',', add_pair, pairs) == 0)
		return pairs;
	json_decref(pairs);
	return NULL;
}

bool weft__otel_wants_collector(void)
{
	const char *exporters = weft__otel_text("TRACES_EXPORTER");

	if (exporters && !strcasestr(exporters, "otlp") && strcasecmp(exporters, "none") != 0)
		weft_log(WEFT_LOG_WARN, "trace", "OTEL_TRACES_EXPORTER: only otlp and none are supported");
	return !weft__otel_is("SDK_DISABLED", "true") &&
	       (exporters ? strcasestr(exporters, "otlp") : weft__otel_text("OTLP_ENDPOINT"));
}

/* Negative if it is invalid. The program's locale may have a decimal comma. */
static double parse_ratio(const char *text)
{
	locale_t locale = newlocale(LC_ALL_MASK, "C", NULL);
	double ratio;
	char *end;

	if (!locale)
		return -1;
	ratio = strtod_l(text, &end, locale);
	freelocale(locale);
	return end > text && !end[strspn(end, " \t\r\n")] && ratio <= 1 ? ratio : -1;
}

static double sampler_ratio(bool has_destination)
{
	const char *sampler = weft__otel_text("TRACES_SAMPLER") ?: "";
	const char *root = strncasecmp(sampler, "parentbased_", 12) == 0 ? sampler + 12 : sampler;
	double ratio = parse_ratio(weft__otel_text("TRACES_SAMPLER_ARG") ?: "1");

	if (!has_destination && weft__otel_is("SDK_DISABLED", "true"))
		return -1;
	if (strcasecmp(root, "always_off") == 0)
		ratio = 0;
	else if (strcasecmp(root, "always_on") == 0)
		ratio = 1;
	else if (strcasecmp(root, "traceidratio") != 0)
		ratio = -1;
	weft_sampler_ignore_parent(ratio >= 0 && root == sampler);
	if (ratio >= 0)
		return ratio;
	if (*sampler)
		weft_log(WEFT_LOG_WARN, "trace",
			 "OTEL_TRACES_SAMPLER is ignored: it is unknown, or its ratio is not from 0 to 1");
	return DEFAULT_RATIO;
}

int weft__trace_find_ratio(double *ratio, bool has_destination)
{
	const char *text = variable("", "WEFT_TRACE_SAMPLE");

	if (!(*ratio < 0))
		return *ratio <= 1 ? 0 : weft_set_error(WEFT_EINVAL, "sample_ratio %g: it must be from 0 to 1", *ratio);
	*ratio = text ? parse_ratio(text) : sampler_ratio(has_destination);
	if (text && *ratio < 0)
		return weft_set_error(WEFT_EINVAL, "WEFT_TRACE_SAMPLE must be a number from 0 to 1, such as 0.01");
	return 0;
}
