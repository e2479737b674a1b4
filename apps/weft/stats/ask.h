/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metrics of the whole cluster, for `weft stats` and `weft topics`.
 */
#ifndef STATS_ASK_H
#define STATS_ASK_H

#include "common/cluster.h"

#include <weft/metrics_reader.h>

/* Uses the query's match, by and without. Adds "answered" and "missing" to result. */
int stats_ask_cluster(const struct cluster *cluster, const struct weft_metrics_query *query,
		      struct weft_metrics *metrics, json_t *result);
void stats_warn_of_missing(const char *speaker, const json_t *result);

#endif
