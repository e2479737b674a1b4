/* SPDX-License-Identifier: Apache-2.0 */
#include "scale_rule.h"

#include <math.h>
#include <stdio.h>
#include <string.h>
#include <weft/errors.h>
#include <weft/parse.h>
#include <weft/service.h>

#define DAY_NS UINT64_C(86400000000000)
#define DEFAULT_NS UINT64_C(300000000000)

static int parse_count(const char *key, struct weft_value value, unsigned int *out)
{
	if (value.type != WEFT_VALUE_INTEGER || value.integer < 1 || value.integer > WEFT_SERVICE_COUNT_MAX)
		return weft_set_error(WEFT_EINVAL, "%s must be an integer from 1 to %d", key, WEFT_SERVICE_COUNT_MAX);
	*out = (unsigned int)value.integer;
	return 0;
}

static int parse_time(const char *key, struct weft_value value, uint64_t *out_ns)
{
	if (value.type != WEFT_VALUE_STRING || weft_parse_duration(value.string, 0, 0, DAY_NS, out_ns) < 0)
		return weft_set_error(WEFT_EINVAL, "%s must be a duration of at most a day, such as 5m", key);
	return 0;
}

static int parse_labels(struct weft_value value, struct weft_value *out)
{
	bool is_valid = value.type == WEFT_VALUE_MAP;

	for (size_t i = 0; i < weft_value_count(&value); i++)
		is_valid &= weft_value_at(&value, i).type == WEFT_VALUE_STRING;
	*out = value;
	return is_valid ? 0 : weft_set_error(WEFT_EINVAL, "labels must be a map of strings: quote numbers");
}

static int parse_field(const char *key, struct weft_value value, struct scale_config *out)
{
	if (strcmp(key, "metric") == 0) {
		if (value.type != WEFT_VALUE_STRING || !*value.string || strpbrk(value.string, "*?[,{"))
			return weft_set_error(WEFT_EINVAL, "metric must be the name of one metric");
		out->rule.metric = value.string;
		return 0;
	}
	if (strcmp(key, "target") == 0) {
		if (value.type == WEFT_VALUE_INTEGER)
			value = weft_value_float((double)value.integer);
		if (value.type != WEFT_VALUE_FLOAT || !isfinite(value.real) || value.real <= 0)
			return weft_set_error(WEFT_EINVAL, "target must be a number above 0");
		out->rule.target = value.real;
		return 0;
	}
	if (strcmp(key, "labels") == 0)
		return parse_labels(value, &out->labels);
	if (strcmp(key, "min") == 0)
		return parse_count(key, value, &out->rule.min);
	if (strcmp(key, "max") == 0)
		return parse_count(key, value, &out->rule.max);
	if (strcmp(key, "per_host") == 0)
		return parse_count(key, value, &out->per_host);
	if (strcmp(key, "lead_time") == 0)
		return parse_time(key, value, &out->rule.lead_ns);
	if (strcmp(key, "stabilization") == 0)
		return parse_time(key, value, &out->rule.stabilization_ns);
	return weft_set_error(
		WEFT_EINVAL,
		"unknown key %.40s: use metric, labels, target, min, max, lead_time, stabilization or per_host", key);
}

int scale_config_parse(const char *name, const struct weft_value *value, struct scale_config *out)
{
	size_t len = strcspn(name, "/");
	int rc = 0;

	*out = (struct scale_config){
		.rule = {.name = name, .min = 1, .lead_ns = DEFAULT_NS, .stabilization_ns = DEFAULT_NS}};
	if (!name[len] || len >= sizeof out->service || value->type != WEFT_VALUE_MAP)
		return weft_set_error(WEFT_EINVAL, "a rule must be a map with the name SERVICE/PROCESS");
	snprintf(out->service, sizeof out->service, "%.*s", (int)len, name);
	out->process = name + len + 1;
	for (size_t i = 0; rc == 0 && i < weft_value_count(value); i++)
		rc = parse_field(weft_value_key(value, i), weft_value_at(value, i), out);
	if (rc == 0 && (!out->rule.metric || out->rule.target == 0 || out->rule.max < out->rule.min))
		return weft_set_error(WEFT_EINVAL, "a rule needs metric, target and max, which is at least min");
	return rc;
}
