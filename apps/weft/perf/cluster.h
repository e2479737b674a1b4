/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf cluster`: cluster.c measures, and cluster_print.c shows its JSON object, which weft-perf(1) describes.
 */
#ifndef PERF_CLUSTER_H
#define PERF_CLUSTER_H

#include "perf/sweep.h"

#define PERF_CLUSTER_VERSION 1

/* What each link must meet. Begins as zeros, which set none. */
struct perf_thresholds {
	double bits_per_second, nic_percent; /* minimums */
	double round_trip_ns, lost_percent;  /* maximums */
	bool has_loss, has_any;
};

/* These end the process with a usage error. */
void perf_thresholds_set_rate(struct perf_thresholds *thresholds, const char *text);
void perf_thresholds_set_loss(struct perf_thresholds *thresholds, const char *text);
/* Gives the names of the link's fields that miss their thresholds, as an array. A field that it lacks does too. */
json_t *perf_thresholds_missed(const struct perf_thresholds *thresholds, const json_t *link);

/* report is the path of the HTML page, or NULL. Returns the exit status. */
int perf_cluster_main(const struct perf_opts *opts, const struct perf_thresholds *thresholds, const char *report);
void perf_cluster_print(const json_t *document);
void perf_cluster_write_page(FILE *file, const json_t *document);
/* Gives the figures of a link's worse direction, from the flows of its throughput and those of its light load. */
json_t *perf_link_figures(const json_t *forward, const json_t *backward, const json_t *light_flows);
/* Gives an array with a result for each flow and group of a document, which may be malformed, for `weft perf diff`. */
json_t *perf_cluster_results(const json_t *document);

#endif
