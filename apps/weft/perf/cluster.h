/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft perf cluster`: cluster.c measures, and cluster_print.c shows its JSON object, which weft-perf(1) describes.
 */
#ifndef PERF_CLUSTER_H
#define PERF_CLUSTER_H

#include "perf/sweep.h"

/* report is the path of the HTML page, or NULL. Returns the exit status. */
int perf_cluster_main(const struct perf_opts *opts, const char *report);
void perf_cluster_print(const json_t *document);
void perf_cluster_write_page(FILE *file, const json_t *document);

#endif
