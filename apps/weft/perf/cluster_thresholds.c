/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The thresholds by which `weft perf cluster` accepts or rejects a link.
 */
#include "common/command.h"
#include "perf/cluster.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Reads a plain decimal number, and sets *unit to the rest. NAN: there is none. */
static double read_decimal(const char *text, const char **unit)
{
	char *end;
	double value = strtod(text, &end);

	*unit = text + strspn(text, "0123456789.");
	return end != text && end == *unit && isfinite(value) ? value : (double)NAN;
}

void perf_thresholds_set_rate(struct perf_thresholds *thresholds, const char *text)
{
	static const char prefixes[] = "kMGT";
	const char *unit;
	double value = read_decimal(text, &unit);
	const char *prefix = *unit ? strchr(prefixes, *unit) : NULL;

	if (value > 0 && value <= 100 && strcmp(unit, "%") == 0)
		thresholds->nic_percent = value;
	else if (value > 0 && prefix && (!unit[1] || strcmp(unit + 1, "bit/s") == 0))
		thresholds->bits_per_second = value * pow(1000, (double)(prefix - prefixes + 1));
	else
		usage_error(
			"--min-rate is '%.40s': write bits per second, such as 800M or 2.5G, or a share of the NIC's speed, such as 80%%",
			text);
}

void perf_thresholds_set_loss(struct perf_thresholds *thresholds, const char *text)
{
	const char *unit;

	thresholds->lost_percent = read_decimal(text, &unit);
	thresholds->has_loss = true;
	if (!(thresholds->lost_percent <= 100) || (*unit && strcmp(unit, "%") != 0))
		usage_error("--max-loss is '%.40s': write a percentage, such as 0.1%%", text);
}

static void check(json_t *missed, const json_t *link, const char *field, double min, double max)
{
	if (!json_object_get(link, field) || real_field(link, field) < min || real_field(link, field) > max)
		json_array_append_new(missed, json_string(field));
}

json_t *perf_thresholds_missed(const struct perf_thresholds *thresholds, const json_t *link)
{
	json_t *missed = json_array();

	if (thresholds->bits_per_second > 0)
		check(missed, link, "bits_per_second", thresholds->bits_per_second, HUGE_VAL);
	if (thresholds->nic_percent > 0)
		check(missed, link, "nic_percent", thresholds->nic_percent, HUGE_VAL);
	if (thresholds->round_trip_ns > 0)
		check(missed, link, "round_trip_ns", 0, thresholds->round_trip_ns);
	if (thresholds->has_loss)
		check(missed, link, "lost_percent", -HUGE_VAL, thresholds->lost_percent);
	return missed;
}
