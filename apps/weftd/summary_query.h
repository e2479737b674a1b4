/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cluster-wide query behind `weft top` and the page.
 */
#ifndef WEFTD_SUMMARY_QUERY_H
#define WEFTD_SUMMARY_QUERY_H

#include "overview/overview.h"
#include "query.h"

/* Keeps summary, which is to be finished after the queries have closed. */
void summary_query_add(struct queries *queries, struct host_summary *summary, const char *member);

#endif
