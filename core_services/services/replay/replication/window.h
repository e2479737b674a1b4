/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How large a primary's blocks are, and how many of them may be uncommitted. Only a full block is appended before the earlier ones
 * are committed, as in Nagle's algorithm, so pipelining never costs more syncs for the same messages.
 */
#ifndef WEFT_REPLAY_WINDOW_H
#define WEFT_REPLAY_WINDOW_H

#include "replay/log.h"

#define WINDOW_STEP_BYTES (UINT64_C(896) << 10)
#define WINDOW_STEPS_MAX 4u /* a backup that is catching up fetches more than that for each sync */

/* Zeroed, it allows one block of one step. */
struct commit_window {
	unsigned int extra_steps, extra_blocks;
	uint64_t last_bytes;       /* of the last committed batch */
	unsigned int first, count; /* the uncommitted blocks, in a ring */
	struct window_block {
		uint64_t end, len_bytes, written_ns;
	} blocks[REPLICA_PIPELINE_MAX];
};

static inline uint64_t commit_window_bytes(const struct commit_window *window)
{
	return (1 + window->extra_steps) * WINDOW_STEP_BYTES;
}

static inline bool commit_window_has_room(const struct commit_window *window)
{
	return window->count <= window->extra_blocks;
}

/* How long after its first message a batch of that size may wait for more, if a sync takes write_ns. */
uint64_t weft__commit_window_linger_ns(const struct commit_window *window, uint64_t len_bytes, uint64_t write_ns);
/* The primary has synced a block, for which the window has room. Returns its index in the ring. */
unsigned int weft__commit_window_push(struct commit_window *window, struct window_block block);
/* Removes the oldest block and returns its index, or -1 if it ends after the commit offset. */
int weft__commit_window_pop(struct commit_window *window, uint64_t commit, uint64_t now_ns);
/* A batch is committed, delay_ns after the primary's last sync. */
void weft__commit_window_update(struct commit_window *window, uint64_t len_bytes, uint64_t delay_ns);

#endif
