/* SPDX-License-Identifier: Apache-2.0 */
#include "ledger.h"

#include "registry/name.h"
#include "registry/roster.h"
#include "state/session.h"

#include <stdio.h>
#include <stdlib.h>

#define REQUIRE(condition) ((condition) ? (void)0 : (fprintf(stderr, "not true: %s\n", #condition), abort()))

void ledger_open(struct ledger *ledger)
{
	*ledger = (struct ledger){.member = 1};
	REQUIRE(weft__state_open(&(struct state_opts){0}, &ledger->state) == 0);
}

static unsigned int audit_roster(const struct state *state, const struct version *stored)
{
	struct roster roster = roster_of(version_value(stored), stored->value_bytes);
	struct name name;

	REQUIRE(roster.count && weft__name_parse(&name, version_key(stored).data + 2) == 0);
	for (unsigned int i = 0; i < roster.count; i++) {
		struct key key = weft__name_record_key(&name, roster.seats[i].token);
		const struct version *record = weft__store_get(weft__state_store(state), key, STORE_NOW);
		struct weft_instance instance;
		struct seat seat;

		REQUIRE(record && weft__record_decode(version_value(record), record->value_bytes, &instance));
		seat = seat_of(&instance);
		REQUIRE(memcmp(&seat, &roster.seats[i], sizeof seat) == 0);
		REQUIRE(instance.token == record->created && (!i || roster.seats[i - 1].token < instance.token));
		REQUIRE(weft__instance_check(&instance) == 0 && weft__session_find(state, record->owner));
		REQUIRE(!instance.unique || roster.count == 1);
	}
	return roster.count;
}

unsigned int ledger_audit(const struct ledger *ledger)
{
	const struct store *store = weft__state_store(ledger->state);
	unsigned int seats = 0, records = 0;
	const struct version *at = NULL;

	while ((at = weft__store_next(store, KEY_EMPTY, at ? version_key(at) : KEY_EMPTY))) {
		if (key_has_prefix(version_key(at), RECORDS_PREFIX))
			records++;
		else
			seats += audit_roster(ledger->state, at);
	}
	REQUIRE(seats == records);
	return records;
}

void ledger_close(struct ledger *ledger)
{
	ledger_audit(ledger);
	weft__state_close(&ledger->state);
}

static int apply(struct ledger *ledger, const Pb__Command *command)
{
	struct command_head head = {.member = ledger->member, .wall_ns = ++ledger->index};
	size_t len_bytes = sizeof head + pb__command__get_packed_size(command);
	uint8_t *entry = malloc(len_bytes);
	struct state_result packed;
	Pb__Result *result;
	int rc;

	REQUIRE(entry);
	pb__command__pack(command, mempcpy(entry, &head, sizeof head));
	REQUIRE(weft__state_apply(ledger->state, ledger->index, entry, len_bytes, 0, &packed) == 0);
	result = pb__result__unpack(NULL, packed.len_bytes, packed.data);
	REQUIRE(result);
	ledger->id = result->id;
	snprintf(ledger->sentence, sizeof ledger->sentence, "%s", result->sentence);
	ledger->answer.token = 0;
	if (result->registry)
		REQUIRE(weft__record_decode(result->registry->record.data, result->registry->record.len,
					    &ledger->answer));
	rc = -(int)result->code;
	pb__result__free_unpacked(result, NULL);
	free(entry);
	return rc;
}

uint64_t ledger_begin_session(struct ledger *ledger, const char *program)
{
	Pb__SessionOpen open = PB__SESSION_OPEN__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	open.nonce = ledger->index + 1;
	open.attachment = 1;
	open.program = (char *)program;
	open.member = "m1";
	open.zone = "east";
	command.what_case = PB__COMMAND__WHAT_OPEN;
	command.open = &open;
	REQUIRE(apply(ledger, &command) == 0);
	return ledger->id;
}

void ledger_end_session(struct ledger *ledger, uint64_t session)
{
	Pb__SessionClose close = PB__SESSION_CLOSE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	close.session = session;
	close.attachment = 1;
	command.what_case = PB__COMMAND__WHAT_CLOSE;
	command.close = &close;
	REQUIRE(apply(ledger, &command) == 0);
}

int ledger_apply(struct ledger *ledger, uint64_t session, Pb__RegistryCommand *message)
{
	Pb__Command command = PB__COMMAND__INIT;

	command.session = session;
	command.sequence = command.unanswered = session ? ledger->index + 1 : 0;
	command.what_case = PB__COMMAND__WHAT_REGISTRY;
	command.registry = message;
	return apply(ledger, &command);
}
