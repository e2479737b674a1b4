/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Commands of three sessions and a member, with any records, after each of which the registry must be in order; and the same bytes as
 * a record and a roster that a damaged view shows.
 *
 * A command is: who, what, token, value, the lengths of name and record; then these.
 */
#include "fuzz.h"
#include "ledger.h"
#include "registry/name.h"
#include "registry/pick.h"

#include <stdlib.h>

#define HEAD_BYTES 6u
#define SESSIONS 4u /* the first is none */

static uint32_t cost(unsigned int index, void *user)
{
	return ((const struct seat *)user)[index].zone;
}

static void read_as_view(const uint8_t *data, size_t len_bytes)
{
	void *aligned = malloc(len_bytes + 1);
	struct candidates candidates = {.cost = cost, .user = aligned};
	struct weft_instance instance;
	struct weft_picker picker;
	struct record record;

	if (!aligned)
		return;
	candidates.roster = roster_of(memcpy(aligned, data, len_bytes), len_bytes);
	for (enum weft_pick policy = 0; policy <= WEFT_PICK_NEAREST; policy++) {
		unsigned int index;

		weft_picker_init(&picker, policy, len_bytes);
		index = weft__pick(&picker, &candidates);
		if (index != PICK_NONE && (index >= candidates.roster.count || !is_eligible(&candidates, index)))
			abort();
	}
	free(aligned);
	if (!weft__record_decode(data, len_bytes, &instance))
		return;
	weft__labels_include(instance.tags, instance.capabilities);
	weft__record_encode(&instance, &record);
	if (record.len_bytes > len_bytes || !weft__labels_include(instance.tags, instance.tags))
		abort();
}

static void carry_out(struct ledger *ledger, uint64_t *session, const uint8_t *head)
{
	Pb__RegistryCommand message = PB__REGISTRY_COMMAND__INIT;
	char name[256] = "";
	struct name scope;
	struct key prefix;

	message.what = head[1] % 8;
	message.token = head[2];
	message.value = head[3];
	message.name = memcpy(name, head + HEAD_BYTES, head[4]);
	message.record = (ProtobufCBinaryData){head[5], (uint8_t *)head + HEAD_BYTES + head[4]};
	weft__name_parse_scope(&scope, name, &prefix);
	if (message.what == ASK(NOTHING) && *session) {
		ledger_end_session(ledger, *session);
		*session = ledger_begin_session(ledger, name);
	} else {
		ledger_apply(ledger, *session, &message);
	}
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	uint64_t sessions[SESSIONS] = {0};
	struct ledger ledger;
	size_t step_bytes;

	if (!len_bytes)
		return 0;
	read_as_view(data, len_bytes);
	ledger_open(&ledger);
	for (unsigned int i = 1; i < SESSIONS; i++)
		sessions[i] = ledger_begin_session(&ledger, "fuzz");
	while (len_bytes >= HEAD_BYTES && len_bytes >= (step_bytes = HEAD_BYTES + data[4] + data[5])) {
		carry_out(&ledger, &sessions[data[0] % SESSIONS], data);
		ledger_audit(&ledger);
		data += step_bytes;
		len_bytes -= step_bytes;
	}
	ledger_close(&ledger);
	return 0;
}
