/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Admission control for a lane whose link is the bottleneck. It predicts a message's transfer time from the length of the send
 * queue and its measured drain rate. Predictions can be wrong after a stall, so it sheds only once they have been late for a whole
 * timeout. Time is an argument.
 */
#ifndef LINK_TRANSFER_TIME_H
#define LINK_TRANSFER_TIME_H

#include "path/queues.h"

struct weft__drain_rate {
	struct weft__queue_sample last;
	uint64_t sampled_ns;
	uint64_t drained, busy_ns; /* decaying sums, whose quotient is the rate */
};

/* All zeros is the initial state. */
struct weft__transfer_time {
	struct weft__drain_rate large, small;
	uint64_t late_since_ns, late_until_ns; /* the overload, which each late prediction extends */
	uint64_t late_left_ns;                 /* the time that the last late message had left */
	uint64_t missed_ns;                    /* when an admitted message last timed out; 0: never */
	bool is_shedding;
};

/* Whether to shed a message that has left_ns. extra_bytes is its length if it is large, plus what waits outside the queues. */
bool weft__transfer_sheds(struct weft__transfer_time *transfer, const struct weft__send_queues *queues,
			  uint64_t extra_bytes, uint64_t now_ns, uint64_t left_ns);

#endif
