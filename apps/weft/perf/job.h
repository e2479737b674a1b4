/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The results of `weft perf job`: job.c measures them, job_links.c finds what is slow, and job_print.c prints them.
 * `weft perf cluster` uses the same rounds and the same analysis.
 */
#ifndef PERF_JOB_H
#define PERF_JOB_H

#include "perf/perf.h"

#include <weft/job.h>

#define PERF_JOB_SMALL_BYTES 8

/* Between two ranks or two hosts, or of one host; a <= b. */
struct perf_figures {
	unsigned int a, b;
	double round_trip_ns, bytes_per_second;
	bool is_slow;
	uint8_t noise_percent; /* in a rank's first pair; older ranks send 0 */
	float lost_percent;    /* only `weft perf cluster` measures it */
};

struct perf_summary {
	size_t count; /* 0: there are no figures */
	struct perf_figures best, typical, median, worst;
};

struct perf_job_report {
	const struct weft_job *job; /* NULL: each rank is a host */
	unsigned int host_count;
	double margin_ns;       /* by which a round trip must also exceed the limit to be slow */
	double noisy_margin_ns; /* the same, for figures with a noise_percent */
	bool is_against_best;   /* links are compared with the best one, and not with the typical one */
	const struct perf_opts *opts;
	double barrier_ns, allreduce_ns, all_to_all_ns, all_to_all_bytes_per_second;
	/* pairs are of ranks, and links of hosts; a link from a host to itself is its shared memory. */
	struct perf_figures *pairs, *links, *hosts;
	size_t pair_count, link_count;
	const char **host_names;
	json_t *noisy_hosts;
	struct perf_summary within_hosts, between_hosts;
};

/* The rounds in which each of size ranks meets every other. */
unsigned int perf_round_count(unsigned int size);
/* A rank's peer in round `index` of an evenly spaced sample of those rounds. A result of size means a round off. */
unsigned int perf_partner(unsigned int rank, unsigned int size, unsigned int index, unsigned int rounds);
/* Takes pairs with one entry for each direction, merges those, and fills in links, hosts and the summaries. -WEFT_ENOMEM. */
int perf_job_analyze(struct perf_job_report *report);
void perf_job_report_free(struct perf_job_report *report);
/* What is wrong with these figures: "throughput", "loss", "latency" or NULL. */
const char *perf_job_symptom(const struct perf_job_report *report, const struct perf_figures *pair,
			     const struct perf_summary *summary);
void perf_job_print(const struct perf_job_report *report);

#endif
