/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Selecting and grouping series.
 */
#include <weft/metrics_reader.h>
#include <weft/opts.h>

void weft_metrics_query_init(struct weft_metrics_query *query, size_t size)
{
	const struct weft_metrics_query defaults = {.size = sizeof defaults};

	weft_opts_fill(query, size, &defaults, sizeof defaults);
}
