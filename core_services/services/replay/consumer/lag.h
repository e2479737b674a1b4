/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The metric of a group's lag. Its oldest member keeps it, by asking the recorders for the end of the log.
 */
#ifndef WEFT_REPLAY_CONSUMER_LAG_H
#define WEFT_REPLAY_CONSUMER_LAG_H

#include <weft/metrics.h>
#include <weft_internal/consumer_groups.h>

/* Begins as zeros. */
struct consumer_lag {
	struct weft_metric *metric;
	struct weft_metric *updates; /* stands still while the member hangs, or no recorder answers */
	struct weft_replay *probe;
	uint64_t probe_ns;
};

void weft__consumer_lag_poll(struct consumer_lag *lag, struct weft_topics *topics, const struct consumer_group *group);
/* It can be polled again afterwards. */
void weft__consumer_lag_close(struct consumer_lag *lag);

#endif
