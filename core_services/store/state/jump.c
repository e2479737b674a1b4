/* SPDX-License-Identifier: Apache-2.0 */
#include "state/jump.h"

#include "state/state_private.h"
#include "wire/command.pb-c.h"

#include <sys/param.h>
#include <time.h>

struct jump_entry weft__jump_entry(uint64_t term, uint64_t min_revision)
{
	struct jump_entry entry = {.header = {.term = term, .type = RAFT_ENTRY_COMMAND}};
	Pb__Command command = PB__COMMAND__INIT;
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	entry.proposer.wall_ns = (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
	command.version = COMMAND_VERSION_JUMP;
	command.revision_floor = entry.proposer.wall_ns / 1000 + 1;
	if (min_revision && command.revision_floor >= JUMP_FLOOR_MAX)
		command.revision_floor = 0;
	if (min_revision)
		command.revision_floor = MAX(command.revision_floor, MAX(min_revision, JUMP_FLOOR_MIN + 1));
	entry.header.len_bytes = (uint32_t)(sizeof entry.proposer + pb__command__pack(&command, entry.command));
	return entry;
}

uint64_t weft__jump_gap_end(const struct state *state)
{
	return state->store.gap_end > state->store.compacted ? state->store.gap_end : 0;
}
