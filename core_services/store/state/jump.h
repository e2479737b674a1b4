/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The command with which a restored or recovered cluster skips the revisions, and so the fencing tokens, that its predecessors
 * may have given out. It jumps to the time in microseconds, which also orders two restores of one backup.
 */
#ifndef WEFT_STATE_JUMP_H
#define WEFT_STATE_JUMP_H

#include "raft/entry.h"
#include "state/state.h"

#define COMMAND_VERSION_JUMP 2 /* members that do not know it must stop, not diverge */
/* A floor counts only between these. */
#define JUMP_FLOOR_MIN (UINT64_C(1) << 50)
#define JUMP_FLOOR_MAX (UINT64_C(1) << 53)

struct jump_entry {
	struct raft_entry header;
	struct command_head proposer;
	uint8_t command[16];
};

/* min_revision is 0, or a floor below JUMP_FLOOR_MAX that holds whatever the clock says. */
struct jump_entry weft__jump_entry(uint64_t term, uint64_t min_revision);
/* The last revision that the history skips; 0 if it skips none. */
uint64_t weft__jump_gap_end(const struct state *state);

#endif
