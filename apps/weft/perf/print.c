/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The figures of a test of `weft perf`, as JSON or as text.
 */
#include "perf/perf.h"

#include "common/output.h"
#include "floor.h"
#include "perf/traffic.h"
#include "timing.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

static json_t *percentiles(const struct weft_histogram *ns)
{
	json_t *sampled = json_array();

	for (size_t i = 0; i < FLOOR_SAMPLES; i++)
		json_array_append_new(sampled, json_pack("[f, I]", floor_sampled[i],
							 (json_int_t)weft_histogram_percentile(ns, floor_sampled[i])));
	return json_pack("{s:I, s:I, s:I, s:I, s:I, s:I, s:o}", "count", (json_int_t)weft_histogram_count(ns), "p50",
			 (json_int_t)weft_histogram_percentile(ns, 50), "p90",
			 (json_int_t)weft_histogram_percentile(ns, 90), "p99",
			 (json_int_t)weft_histogram_percentile(ns, 99), "p99_9",
			 (json_int_t)weft_histogram_percentile(ns, 99.9), "max", (json_int_t)weft_histogram_max(ns),
			 "sampled", sampled);
}

/* With --to, the address chooses the network, whatever --driver says. */
static const char *driver_of(const struct perf *perf)
{
	static char name[WEFT_NAME_MAX + 1];
	const char *to = strchr(perf->opts.networks.peers, '=');

	if (perf->opts.by_name)
		return "member";
	if (!to)
		return perf->opts.driver ? perf->opts.driver : "shm";
	to += 1 + strspn(to + 1, " \t\n");
	snprintf(name, sizeof name, "%.*s", (int)strcspn(to, ":"), to);
	return name;
}

json_t *perf_to_json(const struct perf *perf)
{
	json_t *report = json_pack("{s:s, s:I, s:I, s:I, s:b, s:f, s:f, s:s, s:s}", "test", perf->test->name,
				   "size_bytes", (json_int_t)perf->opts.len_bytes, "window",
				   (json_int_t)perf->opts.window, "count", (json_int_t)perf->opts.count, "touched",
				   (int)perf->opts.touch, "line_before_ns", perf->line_before_ns, "line_after_ns",
				   perf->line_after_ns, "state_before",
				   floor_state_name(floor_state_of(perf->line_before_ns)), "state_after",
				   floor_state_name(floor_state_of(perf->line_after_ns)));

	if (perf->opts.core_client >= 0)
		json_object_set_new(report, "cores",
				    json_pack("[i, i]", perf->opts.core_client, perf->opts.core_server));
	if (perf->opts.traffic && perf->opts.to_count && perf->test->transport->uses_weftd) {
		/* Our own network and security carry only the commands. */
		json_object_set_new(report, "driver", json_string("weftd"));
	} else {
		json_object_set_new(report, "driver", json_string(driver_of(perf)));
		json_object_set_new(report, "security",
				    json_string(perf->opts.by_name ? "cluster" : perf_network_security(&perf->opts)));
	}
	json_object_set_new(report, "spin", json_boolean(perf->opts.idle == WEFT_IDLE_SPIN));
	json_object_set_new(report, "duration_ns", json_integer((json_int_t)(perf->opts.seconds * 1e9 + 0.5)));
	if (weft_histogram_count(perf->result.latency_ns))
		json_object_set_new(report, "round_trip_ns", percentiles(perf->result.latency_ns));
	if (perf->floor_ns)
		json_object_set_new(report, "floor_round_trip_ns", percentiles(perf->floor_ns));
	for (unsigned int i = 0; i < perf->result.distribution_count; i++)
		json_object_set_new(report, perf->result.distributions[i].name,
				    percentiles(perf->result.distributions[i].ns));
	for (unsigned int i = 0; i < perf->result.figure_count; i++)
		json_object_set_new(report, perf->result.figures[i].name, json_real(perf->result.figures[i].value));
	if (perf->result.rate > 0) {
		json_object_set_new(report, "per_second", json_real(perf->result.rate));
		json_object_set_new(report, "bytes_per_second", json_real(perf->result.bytes_per_second));
	}
	if (perf->floor_rate.messages) {
		json_object_set_new(report, "floor_per_second", json_real(perf->floor_rate.messages_per_second));
		json_object_set_new(report, "floor_bytes_per_second", json_real(perf->floor_rate.bytes_per_second));
	}
	json_object_update(report, perf->result.details);
	if (perf->result.rate > 0)
		json_object_set_new(report, "bits_per_second", json_real(8 * perf->result.bytes_per_second));
	return report;
}

static const int widths[] = {-18, 7, 7, 7, 7, 9};

static void print_row(const char *name, const struct weft_histogram *ns)
{
	print_columns(widths, "  %s\t%llu\t%llu\t%llu\t%llu\t%llu", name,
		      (unsigned long long)weft_histogram_percentile(ns, 50),
		      (unsigned long long)weft_histogram_percentile(ns, 90),
		      (unsigned long long)weft_histogram_percentile(ns, 99),
		      (unsigned long long)weft_histogram_percentile(ns, 99.9),
		      (unsigned long long)weft_histogram_max(ns));
}

/* "first_message_ns" as "first message". */
static void print_named_row(const char *name, const struct weft_histogram *ns)
{
	char words[32];

	snprintf(words, sizeof words, "%.*s", (int)(strlen(name) - strlen("_ns")), name);
	for (char *at = words; (at = strchr(at, '_'));)
		*at = ' ';
	print_row(words, ns);
}

static void print_distributions(const struct perf *perf)
{
	bool has_round_trips = weft_histogram_count(perf->result.latency_ns) > 0;

	if (!has_round_trips && !perf->result.distribution_count)
		return;
	print_columns(widths, "  %s\tp50\tp90\tp99\tp99.9\tmax", has_round_trips ? "round trip/ns" : "ns");
	if (has_round_trips) {
		print_row("weft", perf->result.latency_ns);
		if (perf->floor_ns)
			print_row("floor", perf->floor_ns);
	}
	for (unsigned int i = 0; i < perf->result.distribution_count; i++)
		print_named_row(perf->result.distributions[i].name, perf->result.distributions[i].ns);
}

static void print_rate(const char *name, double per_second, double bytes_per_second)
{
	if (per_second >= 1e5)
		print_columns(widths, "  %s\t%.3f million a second, %.1f MB/s", name, per_second / 1e6,
			      bytes_per_second / 1e6);
	else
		print_columns(widths, "  %s\t%.0f a second, %.1f MB/s", name, per_second, bytes_per_second / 1e6);
}

void perf_print_text(const struct perf *perf)
{
	printf("weft perf %s:", perf->test->name);
	if (perf->test->default_len_bytes)
		printf(" %zu bytes", perf->opts.len_bytes);
	if (perf->test->default_window)
		printf(" window %u", perf->opts.window);
	if (perf->test->default_count)
		printf(" count %u", perf->opts.count);
	if (perf->opts.driver)
		printf(" over %s", driver_of(perf));
	if (*perf->opts.networks.peers)
		printf(" to %s", strchr(perf->opts.networks.peers, '=') + 1);
	if (json_object_get(perf->result.details, "cipher"))
		printf(" with %s", json_string_value(json_object_get(perf->result.details, "cipher")));
	if (perf->opts.core_client >= 0)
		printf(" cores %d,%d", perf->opts.core_client, perf->opts.core_server);
	printf(" payload %s\n", perf->opts.touch ? "written and read" : "not touched");
	printf("  one line back and forth: %.0f ns before, %.0f ns after (%s, %s)\n", perf->line_before_ns,
	       perf->line_after_ns, floor_state_name(floor_state_of(perf->line_before_ns)),
	       floor_state_name(floor_state_of(perf->line_after_ns)));
	print_distributions(perf);
	for (unsigned int i = 0; i < perf->result.figure_count; i++)
		printf("  %s %.6g\n", perf->result.figures[i].name, perf->result.figures[i].value);
	if (perf->result.rate > 0)
		print_rate("weft", perf->result.rate, perf->result.bytes_per_second);
	if (perf->floor_rate.messages)
		print_rate("floor", perf->floor_rate.messages_per_second, perf->floor_rate.bytes_per_second);
	if (perf->floor_timed_out)
		print_columns(widths, "  floor\ttimed out, because the cores are busy");
}
