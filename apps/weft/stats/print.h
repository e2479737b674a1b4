/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The outputs of `weft stats`.
 */
#ifndef STATS_PRINT_H
#define STATS_PRINT_H

#include <jansson.h>
#include <weft/metrics_reader.h>

/* A line for each series. */
void stats_print_lines(struct weft_metrics *metrics, bool with_zeros);
/* Gives an array. */
json_t *stats_series_json(struct weft_metrics *metrics);
/* weft's own metrics: a Markdown table, or JSON. */
void stats_print_list(bool as_json);

#endif
