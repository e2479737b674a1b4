/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sampler of the holder's metrics.
 */
#include "holder/holder.h"

#include <weft/problem.h>

#define PROBLEM_HOLD_NS UINT64_C(2000000000)

bool weft__holder_sample(void *user)
{
	static const char *const names[] = {WEFT__CACHE_METRICS(WEFT__METRIC_NAME)};
	struct weft_cache_holder *holder = user;
	const struct weft_cache_stats *stats = &holder->stats;
	const struct weft__cache_metrics values = {
		.budget_bytes = stats->budget_bytes,
		.used_bytes = stats->used_bytes,
		.pinned_bytes = weft__pinned_memory(holder),
		.disk_bytes = holder->disk_bytes,
		.disk_only_bytes = holder->disk_only_bytes,
		.loaded_bytes = holder->loaded_bytes,
		.blobs = holder->blobs.count,
		.clients = stats->clients,
		.hits = stats->hits,
		.misses = stats->misses,
		.puts = stats->puts,
		.evictions = stats->evictions,
		.fetched_bytes = stats->fetched_bytes,
		.served_bytes = stats->served_bytes,
	};

	weft__metric_group_set(holder->metrics, names, (struct weft_label){"node", holder->member}, &values,
			       sizeof values);
	if (values.pinned_bytes > stats->budget_bytes / 10 * 9)
		weft_problem_raise(WEFT_PROBLEM_WARNING, "cache", "budget", PROBLEM_HOLD_NS,
				   "is over 90 %% pinned: unpin blobs, or raise it");
	weft_problems_expire();
	return false;
}
