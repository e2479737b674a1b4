/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Peer comparison: a value is an outlier if it is above its threshold and a multiple of the median. What all hosts suffer alike is
 * therefore nobody's fault.
 */
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <weft_internal/adaptive/health.h>

#define PEERS_MIN 3
#define DEGRADED_FACTOR 3.0
#define ELEVATED_FACTOR 2.0
#define WILSON_Z 2.0
#define DELAY_PACKETS_MIN 8 /* with fewer, the smoothed round trip is out of date */
#define MEMORY_HORIZON_S 1800.0
#define MEMORY_PLENTY 0.2

const struct health_signal_info weft__health_signals[HEALTH_SIGNALS] = {
	[HEALTH_LOSS] = {"packet loss", "ratio", 0.02},
	[HEALTH_DELAY] = {"added latency", "s", 0.02},
	[HEALTH_SYNC] = {"disk sync time", "s", 0.02},
	[HEALTH_MEMORY] = {"memory growth", "ratio", 0.5},
};

struct health_values {
	double of[HEALTH_SIGNALS];
	double least_loss; /* that the number of packets supports */
};

static int by_value(const void *a, const void *b)
{
	return (*(const double *)a > *(const double *)b) - (*(const double *)a < *(const double *)b);
}

static int by_ends(const void *a, const void *b)
{
	const struct health_link *one = a, *other = b;

	if (one->from != other->from)
		return one->from < other->from ? -1 : 1;
	return (one->to > other->to) - (one->to < other->to);
}

static double lower_median(double *values, size_t count)
{
	qsort(values, count, sizeof *values, by_value);
	return values[(count - 1) / 2];
}

/* The lower bound of the Wilson score interval keeps one loss on a quiet link from counting. */
static void set_loss(struct health_values *values, double sent, double lost)
{
	double z2 = WILSON_Z * WILSON_Z;

	if (sent < 1)
		return;
	lost = lost < 1 ? 0 : fmin(lost, sent); /* a fraction is what decay has left of old losses */
	values->of[HEALTH_LOSS] = lost / sent;
	values->least_loss = (lost + z2 / 2 - WILSON_Z * sqrt(lost * (sent - lost) / sent + z2 / 4)) / (sent + z2);
}

/* Leaves one entry for both directions, and returns how many there are. */
static size_t merge_directions(struct health_link *links, size_t count)
{
	size_t kept = 0;

	for (struct health_link *link = links; link < links + count; link++)
		if (link->from > link->to)
			*link = (struct health_link){link->to, link->from, link->sent, link->lost, link->delay_s};
	if (count)
		qsort(links, count, sizeof *links, by_ends);
	for (size_t i = 0; i < count; i++) {
		if (!kept || by_ends(&links[kept - 1], &links[i]) != 0) {
			links[kept++] = links[i];
			continue;
		}
		links[kept - 1].sent += links[i].sent;
		links[kept - 1].lost += links[i].lost;
		links[kept - 1].delay_s = fmax(links[kept - 1].delay_s, links[i].delay_s);
	}
	for (size_t i = 0; i < kept; i++)
		if (links[i].sent < DELAY_PACKETS_MIN)
			links[i].delay_s = 0;
	return kept;
}

/* One bad link may be the other end's fault, so the worst is left out of the loss, and the delay is a median. */
static void add_links(struct health_values *values, size_t host, const struct health_link *links, size_t link_count,
		      double *scratch)
{
	const struct health_link *worst = NULL;
	double sent = 0, lost = 0;
	size_t count = 0;

	for (const struct health_link *link = links; link < links + link_count; link++) {
		if (link->from != host && link->to != host)
			continue;
		sent += link->sent;
		lost += link->lost;
		scratch[count++] = link->delay_s;
		if (!worst || link->lost > worst->lost)
			worst = link;
	}
	if (count < 2)
		return;
	set_loss(values, sent - worst->sent, lost - worst->lost);
	values->of[HEALTH_DELAY] = lower_median(scratch, count);
}

/* Adds a finding for the worst signal, if any. Comparisons with NAN are false. */
static void compare(struct health_report *report, const char *host, const char *peer,
		    const struct health_values *values, const double *baselines)
{
	struct health_finding worst = {0};

	for (enum health_signal signal = 0; signal < HEALTH_SIGNALS; signal++) {
		double value = values->of[signal], least = signal == HEALTH_LOSS ? values->least_loss : value;
		double threshold = weft__health_signals[signal].threshold;
		bool is_degraded = least > threshold && least > DEGRADED_FACTOR * baselines[signal];

		if (value > threshold / 2 && value > ELEVATED_FACTOR * baselines[signal] &&
		    (!worst.host || is_degraded > worst.is_degraded))
			worst = (struct health_finding){host, peer, signal, value, baselines[signal], is_degraded};
	}
	if (worst.host && report->finding_count < HEALTH_FINDINGS_MAX) {
		report->findings[report->finding_count++] = worst;
		return;
	}
	for (size_t i = report->finding_count; worst.is_degraded && i-- > 0;) {
		if (!report->findings[i].is_degraded) {
			report->findings[i] = worst;
			return;
		}
	}
}

/* A link is compared with the other links of its ends, so that a bad host is not also reported as many bad links. */
static void compare_link(struct health_report *report, const struct health_link *link,
			 const struct health_values *of_hosts)
{
	const char *from = report->hosts[link->from].name, *to = report->hosts[link->to].name;
	struct health_values values = {{NAN, link->delay_s, NAN, NAN}, NAN};
	double baselines[HEALTH_SIGNALS];
	bool is_sorted = strcmp(from, to) < 0;

	set_loss(&values, link->sent, link->lost);
	for (enum health_signal signal = 0; signal < HEALTH_SIGNALS; signal++)
		baselines[signal] = isnan(report->medians[signal])
					    ? NAN
					    : fmax(report->medians[signal], fmax(of_hosts[link->from].of[signal],
										 of_hosts[link->to].of[signal]));
	compare(report, is_sorted ? from : to, is_sorted ? to : from, &values, baselines);
}

bool weft__health_assess(const struct health_host *hosts, size_t host_count, struct health_link *links,
			 size_t link_count, struct health_report *out)
{
	struct health_values *values = calloc(host_count + 1, sizeof *values);
	double *scratch = calloc(host_count + 1, sizeof *scratch);

	if (!values || !scratch) {
		free(values);
		free(scratch);
		return false;
	}
	*out = (struct health_report){.hosts = hosts, .host_count = host_count};
	link_count = merge_directions(links, link_count);
	for (size_t i = 0; i < host_count; i++) {
		values[i] = (struct health_values){{NAN, NAN, hosts[i].sync_s, hosts[i].memory_growth}, NAN};
		add_links(&values[i], i, links, link_count, scratch);
	}
	for (enum health_signal signal = 0; signal < HEALTH_SIGNALS; signal++) {
		size_t count = 0;

		for (size_t i = 0; i < host_count; i++)
			if (!isnan(values[i].of[signal]))
				scratch[count++] = values[i].of[signal];
		out->medians[signal] = count >= PEERS_MIN ? lower_median(scratch, count) : NAN;
	}
	for (size_t i = 0; i < host_count; i++)
		compare(out, hosts[i].name, "", &values[i], out->medians);
	for (size_t i = 0; i < link_count; i++)
		compare_link(out, &links[i], values);
	free(values);
	free(scratch);
	return true;
}

double weft__health_memory_growth(double *average_bytes, double available_bytes, double total_bytes, double elapsed_s)
{
	double weight = *average_bytes > 0 ? 1 - exp(-elapsed_s / MEMORY_HORIZON_S) : 1;

	*average_bytes += weight * (available_bytes - *average_bytes);
	if (available_bytes > MEMORY_PLENTY * total_bytes || available_bytes >= *average_bytes)
		return 0;
	return 1 - available_bytes / *average_bytes;
}
