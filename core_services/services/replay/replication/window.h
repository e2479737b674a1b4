/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How much a primary commits at once. A batch is always one block. If an uncommitted block were torn and the next intact, a new
 * primary would take the messages of the first for duplicates, and acknowledge them.
 */
#ifndef WEFT_REPLAY_WINDOW_H
#define WEFT_REPLAY_WINDOW_H

#include "replay/log.h"

#define WINDOW_STEP_BYTES (UINT64_C(896) << 10)
#define WINDOW_STEPS_MAX 4u /* a backup that is catching up fetches more than that for each sync */

/* Zeroed, it allows one step. */
struct commit_window {
	unsigned int extra_steps;
	uint64_t last_bytes; /* of the last batch */
};

static inline uint64_t commit_window_bytes(const struct commit_window *window)
{
	return (1 + window->extra_steps) * WINDOW_STEP_BYTES;
}

/* How long after its first message a batch of that size may wait for more, if a sync takes write_ns. */
uint64_t weft__commit_window_linger_ns(const struct commit_window *window, uint64_t len_bytes, uint64_t write_ns);
/* A batch is committed, delay_ns after the primary's own sync. */
void weft__commit_window_update(struct commit_window *window, uint64_t len_bytes, uint64_t delay_ns);

#endif
