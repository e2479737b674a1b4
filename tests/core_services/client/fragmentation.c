/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Members differ in their fragmentation, so the copies of one command can meet members that decide differently.
 */
#include "rig.h"

#include "runner/ca_guard.h"
#include "state/store_private.h"

#define LARGE_BYTES 4000
#define GAPS_SIZE (1u << 30) /* in the heap's units: more than any quota */

static void set_fragmented(bool is_fragmented)
{
	struct heap *heap = &((struct store *)weft__state_store(rig.member.state))->heap;

	heap->free_size = heap->free_size % GAPS_SIZE + is_fragmented * GAPS_SIZE;
}

static void end_wait(int status, const Pb__Result *result, const struct client_then *then)
{
	(void)result;
	weft__client_wait_end(status, then->user);
}

/* The sequence number overrides the client's own, so that a second call is a retry of the first. */
static int put(uint64_t sequence, const char *ns, const char *path, size_t len_bytes)
{
	static const char zeros[LARGE_BYTES];
	static uint8_t encoded[2 * LARGE_BYTES];
	struct weft_value value = weft_value_bytes(zeros, len_bytes);
	Pb__Operation operation = PB__OPERATION__INIT, *operations = &operation;
	Pb__Transaction txn = PB__TRANSACTION__INIT;
	Pb__Command command = PB__COMMAND__INIT;
	struct client_wait wait = {0};

	operation.value = (ProtobufCBinaryData){weft_value_encode(&value, encoded, sizeof encoded), encoded};
	operation.path = (char *)path;
	txn.ns = (char *)ns;
	txn.operations = &operations;
	txn.n_operations = 1;
	command.sequence = sequence;
	command.unanswered = 1;
	command.what_case = PB__COMMAND__WHAT_TRANSACTION;
	command.transaction = &txn;
	OK(weft__client_command(rig.control, &command, SOON, (struct client_then){end_wait, NULL, &wait}));
	return weft__client_wait(rig.control, &wait);
}

static uint64_t key_count(void)
{
	return weft__store_usage(weft__state_store(rig.member.state)).keys;
}

void a_retry_has_the_first_result_whichever_member_is_fragmented(void)
{
	rig_begin();
	OK(put(101, "n", "applied", LARGE_BYTES));
	IS(put(102, "n", "/invalid//path", LARGE_BYTES), -WEFT_EINVAL);
	set_fragmented(true);
	OK(put(101, "n", "applied", LARGE_BYTES));
	IS(put(102, "n", "/invalid//path", LARGE_BYTES), -WEFT_EINVAL);
	IS(put(103, "n", "refused", LARGE_BYTES), -WEFT_EQUOTA);
	IS(put(103, "n", "refused", LARGE_BYTES), -WEFT_EQUOTA);
	set_fragmented(false);
	IS(put(103, "n", "refused", LARGE_BYTES), -WEFT_EQUOTA);
	SAYS("fragmented");
	rig_restart();
	IS(put(103, "n", "refused", LARGE_BYTES), -WEFT_EQUOTA);
	IS(key_count(), 1);
	OK(put(104, "n", "refused", LARGE_BYTES));
	rig_end();
}

void a_fragmented_member_accepts_small_values_and_repairs(void)
{
	rig_begin();
	set_fragmented(true);
	OK(put(101, "n", "small", 1000));
	IS(put(102, "n", "large", 1025), -WEFT_EQUOTA);
	IS(put(103, "work.q", "submission", LARGE_BYTES), -WEFT_EQUOTA);
	OK(put(104, ENROLLMENT_NAMESPACE, "record", LARGE_BYTES));
	rig_end();
}
