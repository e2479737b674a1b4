/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A command while it is applied.
 */
#ifndef WEFT_STATE_COMMAND_H
#define WEFT_STATE_COMMAND_H

#include "state/session.h"
#include "value/work.h"
#include "wire/command.pb-c.h"
#include "wire/scratch.h"

#define COMMAND_VERSION 0u
#define COMMAND_VERSION_RESERVE 1u           /* valid only in the log, and with uses_reserve */
#define COMMAND_RESULT_MAX_BYTES (64u << 10) /* packed */
/* Every release answers an empty command with this, and runner/front/requests.c relies on that. */
#define COMMAND_UNKNOWN_MESSAGE "the command's operation is unknown"

/*
 * Who carries one out returns 0, and what it wrote to the store becomes the next revision; or an error with a sentence, which go into
 * the result, and the writes are undone. Only -WEFT_ENOMEM may differ between members: it ends this one.
 */
struct state_command {
	struct state *state;
	struct store *store;
	const struct session *session; /* or NULL */
	uint64_t member, wall_ns;      /* of struct command_head */
	uint64_t now_ns;
	enum change_cause cause;
	bool is_dry_run, uses_reserve;
	struct work work;
	Pb__Result *result;      /* what it points to must last until the command's end, */
	struct scratch *scratch; /* as what is taken from here does: COMMAND_RESULT_MAX_BYTES are left at least */
};

/* Whether a process may ask for it. -WEFT_EPERM, -WEFT_EVERSION. */
int weft__command_check(const Pb__Command *command);

#endif
