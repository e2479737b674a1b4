/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether a worker of WEFT_IDLE_LINGER waits for its next work awake (decision 0063). Times are passed in.
 */
#ifndef WEFT_WORKER_LINGER_H
#define WEFT_WORKER_LINGER_H

#include <stdbool.h>
#include <stdint.h>

/* The longest gap that is spent awake: a sync of a quick disk fits. Beside longer ones, being woken costs little. */
#define WEFT__LINGER_NS UINT64_C(500000)

/* All zeros at first. */
struct weft__linger {
	unsigned int score; /* how much speaks for short gaps */
	uint64_t pause_ns, paused_until_ns;
};

/* Work has come after so long without. */
void weft__linger_note_gap(struct weft__linger *linger, uint64_t gap_ns);
/* The same, for a strategy with another idea of a short gap. */
void weft__linger_score(struct weft__linger *linger, bool is_gap_short);
bool weft__linger_is_earned(const struct weft__linger *linger);
/* The core was yielded or taken away, and has come back. */
void weft__linger_note_yield(struct weft__linger *linger, uint64_t began_ns, uint64_t now_ns);
bool weft__linger_stays_awake(const struct weft__linger *linger, uint64_t idle_since_ns, uint64_t now_ns);

#endif
