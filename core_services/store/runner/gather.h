/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When proposals wait for each other, so that one write of each disk takes them all (decision 0064). Times are passed in.
 */
#ifndef WEFT_RUNNER_GATHER_H
#define WEFT_RUNNER_GATHER_H

#include <stdbool.h>
#include <stdint.h>

#define GATHER_MAX_NS UINT64_C(20000000) /* that a proposal waits, whatever the disk */

/* All zeros at first. */
struct gather {
	uint64_t deadline_ns; /* of those that wait; 0: none do */
	unsigned int crowd;   /* the most that were unanswered at once, since the last went */
	unsigned int doubt;   /* how much speaks against waiting */
	uint64_t answered_ns;
	uint64_t timed_since_ns; /* when some went with none ahead of them; 0 once one is answered */
	uint64_t commit_ns;      /* what that has taken, smoothed */
	uint64_t pause_ns, paused_until_ns;
};

void weft__gather_note_answer(struct gather *gather, uint64_t now_ns);

/*
 * Whether those that are unsent shall wait. To be asked when one has come, and at deadline_ns.
 * sync_ns: what a write takes; with 0 nothing waits.
 */
bool weft__gather_holds(struct gather *gather, unsigned int unsent, unsigned int in_flight, uint64_t sync_ns,
			uint64_t now_ns);

#endif
