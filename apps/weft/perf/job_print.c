/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The results of `weft perf job`, as JSON or as text.
 */
#include "perf/job.h"

#include "common/output.h"

#include <stdio.h>

static const int widths[] = {-26, 9, 9, 9};

static void append(json_t *object, const char *array, const char *key, json_t *value, const struct perf_figures *pair)
{
	json_array_append_new(json_object_get(object, array),
			      json_pack("{s:o, s:f, s:f}", key, value, "round_trip_ns", pair->round_trip_ns,
					"bytes_per_second", pair->bytes_per_second));
}

static void print_json(const struct perf_job_report *report)
{
	const char **names = report->host_names;
	json_t *object = json_pack("{s:O, s:s, s:s, s:i, s:I, s:f, s:f, s:f, s:f, s:[], s:[], s:[], s:[], s:[]}",
				   "noisy_hosts", report->noisy_hosts, "test", "job", "launcher",
				   weft_job_launcher(report->job), "ranks", (int)weft_job_size(report->job),
				   "size_bytes", (json_int_t)report->opts->len_bytes, "barrier_ns", report->barrier_ns,
				   "allreduce_ns", report->allreduce_ns, "all_to_all_ns", report->all_to_all_ns,
				   "all_to_all_bytes_per_second", report->all_to_all_bytes_per_second, "hosts",
				   "slow_hosts", "slow_links", "links", "pairs");

	for (unsigned int host = 0; host < weft_job_host_count(report->job); host++) {
		json_array_append_new(json_object_get(object, "hosts"), json_string(names[host]));
		if (report->hosts[host].is_slow)
			append(object, "slow_hosts", "host", json_string(names[host]), &report->hosts[host]);
	}
	for (const struct perf_figures *link = report->links; link < report->links + report->link_count; link++) {
		append(object, "links", "hosts", json_pack("[s, s]", names[link->a], names[link->b]), link);
		if (link->is_slow)
			append(object, "slow_links", "hosts", json_pack("[s, s]", names[link->a], names[link->b]),
			       link);
	}
	for (const struct perf_figures *pair = report->pairs; pair < report->pairs + report->pair_count; pair++)
		append(object, "pairs", "ranks", json_pack("[i, i]", (int)pair->a, (int)pair->b), pair);
	dump_json(object, JSON_INDENT(2) | JSON_REAL_PRECISION(6));
}

static void print_summary(const char *name, const struct perf_summary *summary)
{
	if (!summary->count)
		return;
	print_columns(widths, "  %s\tbest\tmedian\tworst", name);
	print_columns(widths, "    round trip, us\t%.2f\t%.2f\t%.2f", summary->best.round_trip_ns / 1e3,
		      summary->median.round_trip_ns / 1e3, summary->worst.round_trip_ns / 1e3);
	print_columns(widths, "    bandwidth, MB/s\t%.1f\t%.1f\t%.1f", summary->best.bytes_per_second / 1e6,
		      summary->median.bytes_per_second / 1e6, summary->worst.bytes_per_second / 1e6);
}

static void print_figures(const struct perf_figures *pair, const struct perf_summary *summary)
{
	printf(": %.2f us and %.1f MB/s; typical are %.2f us and %.1f MB/s\n", pair->round_trip_ns / 1e3,
	       pair->bytes_per_second / 1e6, summary->typical.round_trip_ns / 1e3,
	       summary->typical.bytes_per_second / 1e6);
}

static void print_slow(const struct perf_job_report *report)
{
	const char **names = report->host_names;
	bool found = false;

	for (unsigned int host = 0; host < weft_job_host_count(report->job); host++) {
		if (!report->hosts[host].is_slow)
			continue;
		printf("  slow host %s", names[host]);
		print_figures(&report->hosts[host], &report->between_hosts);
		found = true;
	}
	for (const struct perf_figures *link = report->links; link < report->links + report->link_count; link++) {
		if (!link->is_slow)
			continue;
		if (link->a == link->b)
			printf("  slow shared memory on %s", names[link->a]);
		else
			printf("  slow link between %s and %s", names[link->a], names[link->b]);
		print_figures(link, link->a == link->b ? &report->within_hosts : &report->between_hosts);
		found = true;
	}
	if (!found)
		puts(report->between_hosts.count > 1 ? "  no slow host or link"
						     : "  finding a slow host or link takes three hosts or more");
}

void perf_job_print(const struct perf_job_report *report)
{
	unsigned int hosts = weft_job_host_count(report->job);

	if (report->opts->json) {
		print_json(report);
		return;
	}
	perf_noise_warn(stdout, report->noisy_hosts);
	printf("weft perf job: %u ranks on %u host%s, %zu pair%s, messages of %d and %zu bytes\n",
	       weft_job_size(report->job), hosts, hosts == 1 ? "" : "s", report->pair_count,
	       report->pair_count == 1 ? "" : "s", PERF_JOB_SMALL_BYTES, report->opts->len_bytes);
	print_summary("links within a host", &report->within_hosts);
	print_summary("links between hosts", &report->between_hosts);
	puts("  all ranks");
	print_columns(widths, "    barrier, us\t%.2f", report->barrier_ns / 1e3);
	print_columns(widths, "    allreduce, us\t%.2f", report->allreduce_ns / 1e3);
	print_columns(widths, "    all-to-all, us\t%.2f", report->all_to_all_ns / 1e3);
	print_columns(widths, "    all-to-all, MB/s\t%.1f", report->all_to_all_bytes_per_second / 1e6);
	print_slow(report);
}
