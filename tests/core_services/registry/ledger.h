/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A state to which the registry's commands are applied, with no member around it: for tests and for the fuzzer.
 */
#ifndef LEDGER_H
#define LEDGER_H

#include "registry/record.h"
#include "state/state.h"
#include "wire/command.pb-c.h"

#define ASK(what) PB__REGISTRY_COMMAND__WHAT__##what

struct ledger {
	struct state *state;
	uint64_t index;
	uint64_t member; /* that proposes */
	/* Of the last result */
	uint64_t id;
	struct weft_instance answer;
	char sentence[512];
};

void ledger_open(struct ledger *ledger);
/* Aborts unless rosters and records agree, each record has a session, and a unique instance is alone. Returns their number. */
unsigned int ledger_audit(const struct ledger *ledger);
/* Audits too. */
void ledger_close(struct ledger *ledger);

uint64_t ledger_begin_session(struct ledger *ledger, const char *program);
void ledger_end_session(struct ledger *ledger, uint64_t session);
/* Returns 0, or its refusal. */
int ledger_apply(struct ledger *ledger, uint64_t session, Pb__RegistryCommand *message);

#endif
