/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster-wide query of the kind "metrics". Its request may have "match", "by" and "without", as in struct
 * weft_metrics_query. Its answer is a string, for weft_metrics_decode; each series has the label "host" unless that is dropped.
 */
#ifndef WEFTD_METRICS_QUERY_H
#define WEFTD_METRICS_QUERY_H

#include "query.h"

/* Adds the kind, and the daemon's own metric, which stays until the process ends. Keeps name. */
int metrics_query_add(struct queries *queries, const char *name);

#endif
