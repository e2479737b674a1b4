/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pairs ranks up in rounds, turns the figures of the pairs into those of links and hosts, and marks the slow ones.
 */
#include "perf/job.h"

#include "common/packet_loss.h"

#include <stdlib.h>

#define SLOW_FACTOR 2

struct analysis {
	struct perf_figures *group; /* scratch space, with room for all pairs */
	double *values;
};

/* A round-robin tournament has an odd number of rounds. */
unsigned int perf_round_count(unsigned int size)
{
	return (size - 1) | 1;
}

/* The circle method: over all rounds, each rank meets each other once. */
unsigned int perf_partner(unsigned int rank, unsigned int size, unsigned int index, unsigned int rounds)
{
	uint64_t circle = perf_round_count(size), round = index * circle / rounds,
		 peer = (round + circle - rank) % circle;

	if (rank == circle)
		return (unsigned int)(round * ((circle + 1) / 2) % circle);
	return (unsigned int)(peer == rank ? circle : peer);
}

static int compare_ends(const void *left, const void *right)
{
	const struct perf_figures *l = left, *r = right;

	return l->a != r->a ? (l->a > r->a) - (l->a < r->a) : (l->b > r->b) - (l->b < r->b);
}

static int compare_values(const void *left, const void *right)
{
	const double *l = left, *r = right;

	return (*l > *r) - (*l < *r);
}

/* The figures that lie this fraction of the way from the best to the worst. */
static struct perf_figures quantile(struct analysis *analysis, const struct perf_figures *pairs, size_t count,
				    double fraction)
{
	size_t at = (size_t)(fraction * (double)(count - 1));
	struct perf_figures result = {.a = pairs->a, .b = pairs->b};

	for (size_t i = 0; i < count; i++)
		analysis->values[i] = pairs[i].round_trip_ns;
	qsort(analysis->values, count, sizeof(double), compare_values);
	result.round_trip_ns = analysis->values[at];
	for (size_t i = 0; i < count; i++)
		if (pairs[i].round_trip_ns <= result.round_trip_ns && pairs[i].noise_percent > result.noise_percent)
			result.noise_percent = pairs[i].noise_percent;
	for (size_t i = 0; i < count; i++)
		analysis->values[i] = pairs[i].bytes_per_second;
	qsort(analysis->values, count, sizeof(double), compare_values);
	result.bytes_per_second = analysis->values[count - 1 - at];
	for (size_t i = 0; i < count; i++)
		analysis->values[i] = pairs[i].lost_percent;
	qsort(analysis->values, count, sizeof(double), compare_values);
	result.lost_percent = (float)analysis->values[at];
	return result;
}

/* Replaces all entries that have the same ends with their quantile. Returns the new count. */
static size_t merge(struct analysis *analysis, struct perf_figures *pairs, size_t count, double fraction)
{
	size_t merged = 0;

	qsort(pairs, count, sizeof *pairs, compare_ends);
	for (size_t first = 0, end = 0; first < count; first = end) {
		while (end < count && compare_ends(&pairs[first], &pairs[end]) == 0)
			end++;
		pairs[merged++] = quantile(analysis, pairs + first, end - first, fraction);
	}
	return merged;
}

static bool is_lossy(const struct perf_figures *pair)
{
	return (double)pair->lost_percent > LOSS_WARN_PERCENT;
}

const char *perf_job_symptom(const struct perf_job_report *report, const struct perf_figures *pair,
			     const struct perf_summary *summary)
{
	double margin_ns = pair->noise_percent ? report->noisy_margin_ns : report->margin_ns;
	const struct perf_figures *reference = report->is_against_best ? &summary->best : &summary->typical;

	if (is_lossy(pair))
		return "loss";
	if (pair->bytes_per_second < reference->bytes_per_second / SLOW_FACTOR)
		return "throughput";
	return pair->round_trip_ns > reference->round_trip_ns * SLOW_FACTOR + margin_ns ? "latency" : NULL;
}

/* Typical is the best quartile and not the median, because in a small job most links touch the slow host. */
static void summarize(struct analysis *analysis, struct perf_job_report *report, bool within_hosts)
{
	struct perf_summary *summary = within_hosts ? &report->within_hosts : &report->between_hosts;

	for (size_t i = 0; i < report->link_count; i++)
		if ((report->links[i].a == report->links[i].b) == within_hosts)
			analysis->group[summary->count++] = report->links[i];
	if (!summary->count)
		return;
	summary->best = quantile(analysis, analysis->group, summary->count, 0);
	summary->typical = quantile(analysis, analysis->group, summary->count, 0.25);
	summary->median = quantile(analysis, analysis->group, summary->count, 0.5);
	summary->worst = quantile(analysis, analysis->group, summary->count, 1);
	for (size_t i = 0; i < report->link_count; i++)
		if ((report->links[i].a == report->links[i].b) == within_hosts)
			report->links[i].is_slow = perf_job_symptom(report, &report->links[i], summary);
}

/* A host is slow if even its better links are. With a single link, either end may be at fault. */
static void judge_host(struct analysis *analysis, struct perf_job_report *report, unsigned int host)
{
	size_t count = 0;

	for (size_t i = 0; i < report->link_count; i++)
		if ((report->links[i].a == host) != (report->links[i].b == host))
			analysis->group[count++] = report->links[i];
	if (count)
		report->hosts[host] = quantile(analysis, analysis->group, count, 0.25);
	if (count && report->is_against_best) { /* one fast link clears a host, even if most of its peers are slow */
		float lost_percent = report->hosts[host].lost_percent;

		report->hosts[host] = quantile(analysis, analysis->group, count, 0);
		report->hosts[host].lost_percent = lost_percent;
	}
	report->hosts[host].is_slow = count > 1 &&
				      perf_job_symptom(report, &report->hosts[host], &report->between_hosts);
}

static bool explains(const struct perf_figures *host, const struct perf_figures *link)
{
	return host->is_slow && (is_lossy(host) || !is_lossy(link));
}

static void analyze(struct analysis *analysis, struct perf_job_report *report)
{
	for (unsigned int rank = 0; report->job && rank < weft_job_size(report->job); rank++)
		report->host_names[weft_job_host_of(report->job, rank)] = weft_job_host_name(report->job, rank);
	report->pair_count = merge(analysis, report->pairs, report->pair_count, 1); /* the worse direction */
	for (size_t i = 0; i < report->pair_count; i++) {
		unsigned int a = report->job ? weft_job_host_of(report->job, report->pairs[i].a) : report->pairs[i].a;
		unsigned int b = report->job ? weft_job_host_of(report->job, report->pairs[i].b) : report->pairs[i].b;

		report->links[i] = report->pairs[i];
		report->links[i].a = a < b ? a : b;
		report->links[i].b = a < b ? b : a;
	}
	report->link_count = merge(analysis, report->links, report->pair_count, 0.5);
	summarize(analysis, report, true);
	summarize(analysis, report, false);
	for (unsigned int host = 0; host < report->host_count; host++)
		judge_host(analysis, report, host);
	for (size_t i = 0; i < report->link_count; i++) {
		struct perf_figures *link = &report->links[i];

		if (link->a != link->b &&
		    (explains(&report->hosts[link->a], link) || explains(&report->hosts[link->b], link)))
			link->is_slow = false;
	}
}

int perf_job_analyze(struct perf_job_report *report)
{
	struct analysis analysis = {calloc(report->pair_count, sizeof *analysis.group),
				    calloc(report->pair_count, sizeof *analysis.values)};
	int rc = 0;

	report->links = calloc(report->pair_count, sizeof *report->links);
	report->hosts = calloc(report->host_count, sizeof *report->hosts);
	report->host_names = calloc(report->host_count, sizeof *report->host_names);
	if (analysis.group && analysis.values && report->links && report->hosts && report->host_names)
		analyze(&analysis, report);
	else
		rc = weft_set_error(WEFT_ENOMEM, "no memory for %zu results; lower --count", report->pair_count);
	free(analysis.values);
	free(analysis.group);
	return rc;
}

void perf_job_report_free(struct perf_job_report *report)
{
	free(report->host_names);
	free(report->hosts);
	free(report->links);
}
