/* SPDX-License-Identifier: Apache-2.0 */
/*
 * From an entry's bytes to its result: unpack, see whether the session has had it, carry it out as one transaction, keep the answer.
 */
#include "state/jump.h"
#include "state/service.h"
#include "state/state_private.h"

#include <inttypes.h>
#include <weft/assert.h>
#include <weft/errors.h>
#include <weft/list.h>

/* Memory for unpacking. It depends on nothing but the command, so that all members refuse the same ones. */
#define UNPACK_FACTOR 128u
#define UNPACK_MAX_BYTES ((size_t)48 << 20)
#define RESULT_ROOM_BYTES ((size_t)2 * COMMAND_RESULT_MAX_BYTES) /* to make it, and to pack it */

int weft__command_check(const Pb__Command *command)
{
	const struct command_handler *handler = weft__command_handler(command);

	if (command->version > COMMAND_VERSION || command->uses_reserve || command->base.n_unknown_fields)
		return weft_set_error(WEFT_EVERSION,
				      "the member does not know this command: upgrade the members first");
	if (handler && handler->origin == COMMAND_FROM_MEMBER)
		return weft_set_error(WEFT_EPERM, "only a member may give this command");
	return 0;
}

static int dispatch(struct state_command *command, const Pb__Command *message)
{
	const struct command_handler *handler = weft__command_handler(message);

	if (!handler)
		return weft_set_error(WEFT_EINVAL, COMMAND_UNKNOWN_MESSAGE);
	if (handler->origin == (command->session ? COMMAND_FROM_MEMBER : COMMAND_FROM_SESSION))
		return weft_set_error(WEFT_EINVAL, "this command takes %s session", command->session ? "no" : "a");
	return handler->apply(command, message);
}

int weft__command_commit(struct state_command *command)
{
	struct audit_stamp stamp = {.wall_ns = command->wall_ns, .cause = command->cause};

	if (command->session)
		stamp.signature = WEFT_CONTAINER_OF(command->session, struct kept_session, session)->signature;
	return weft__store_commit(command->store, &stamp);
}

static void pack(struct scratch *scratch, const Pb__Result *result, struct answer *answer)
{
	uint8_t *packed = weft__scratch_take(scratch, COMMAND_RESULT_MAX_BYTES);

	WEFT_ASSERT(packed && (!result->registry || pb__result__get_packed_size(result) <= COMMAND_RESULT_MAX_BYTES));
	answer->len_bytes = (uint32_t)pb__result__pack(result, packed);
	answer->packed = packed;
}

/* Ends a command that has come to rc. -WEFT_ENOMEM. */
static int conclude(struct state_command *command, int rc, struct answer *answer)
{
	Pb__Result *result = command->result;

	if (!rc && !command->uses_reserve)
		rc = weft__store_check_quota(command->store);
	if (!rc)
		rc = weft__command_commit(command);
	if (rc == -WEFT_ENOMEM)
		return rc;
	if (rc) {
		result->code = (uint32_t)-rc;
		result->sentence = (char *)weft_last_error();
	}
	answer->revision = result->revision = command->store->revision;
	answer->changes = result->changes;
	if (rc || result->id || result->registry)
		pack(command->scratch, result, answer);
	if (rc == -WEFT_EQUOTA && !command->is_dry_run)
		weft__store_note_refusal(command->store);
	if (rc)
		weft__store_abort(command->store);
	return 0;
}

static int check_sequence(const struct answers *answers, uint64_t sequence)
{
	if (sequence < answers->unanswered)
		return weft_set_error(WEFT_ERANGE, "command %" PRIu64 " of the session is not waited for any more",
				      sequence);
	if (sequence - answers->unanswered >= SESSION_WINDOW)
		return weft_set_error(WEFT_ERANGE, "a session has at most %u commands in flight: wait for the oldest",
				      SESSION_WINDOW);
	return 0;
}

static int apply_once(struct state_command *command, const Pb__Command *message, struct answer *answer)
{
	struct kept_session *kept = weft__table_find(&command->state->sessions, message->session);
	const struct answer *earlier;
	int rc;

	if (!kept)
		return conclude(command, weft__session_missing(command, message->session), answer);
	if (weft__save_session(command->state, kept))
		return -WEFT_ENOMEM;
	weft__answers_advance(&kept->answers, message->unanswered);
	rc = check_sequence(&kept->answers, message->sequence);
	if (rc)
		return conclude(command, rc, answer);
	earlier = weft__answers_find(&kept->answers, message->sequence);
	if (earlier) {
		*answer = *earlier;
		return 0;
	}
	command->session = &kept->session;
	answer->sequence = message->sequence;
	/* A refusal must be kept too, or a repetition might be carried out. This one takes no room. */
	if (kept->answers.packed_bytes > SESSION_RESULTS_BYTES &&
	    command->state->results_bytes > SESSIONS_RESULTS_BYTES)
		*answer = (struct answer){message->sequence, command->store->revision, .changes = ANSWER_NO_ROOM};
	else
		rc = conclude(command, dispatch(command, message), answer);
	return rc ? rc : weft__answers_keep(&kept->answers, answer);
}

/* *out stays NULL if the bytes are no command. -WEFT_ENOMEM. */
static int unpack(struct state_command *command, const uint8_t *data, size_t len_bytes, const Pb__Command **out)
{
	size_t room_bytes = len_bytes < UNPACK_MAX_BYTES / UNPACK_FACTOR ? len_bytes * UNPACK_FACTOR : UNPACK_MAX_BYTES;
	struct scratch *scratch = command->scratch;
	struct command_head head;

	if (room_bytes + RESULT_ROOM_BYTES > command->state->scratch_bytes) {
		weft__scratch_close(scratch);
		if (weft__scratch_open(scratch, 2 * room_bytes + RESULT_ROOM_BYTES))
			return -WEFT_ENOMEM;
		command->state->scratch_bytes = scratch->size_bytes;
	}
	weft__scratch_reset(scratch);
	scratch->size_bytes = room_bytes;
	if (len_bytes >= sizeof head) {
		memcpy(&head, data, sizeof head);
		command->member = head.member;
		command->wall_ns = head.wall_ns;
		*out = weft__plain_put_unpack(data + sizeof head, len_bytes - sizeof head, &command->state->plain_put);
		if (!*out)
			*out = pb__command__unpack(&scratch->allocator, len_bytes - sizeof head, data + sizeof head);
	}
	scratch->size_bytes += RESULT_ROOM_BYTES;
	return 0;
}

int weft__state_check(struct state *state, const void *data, size_t len_bytes)
{
	struct state_command command = {.state = state, .scratch = &state->scratch};
	const Pb__Command *message = NULL;
	int rc = unpack(&command, data, len_bytes, &message);

	return message && (message->version > COMMAND_VERSION || message->uses_reserve) ? -WEFT_EVERSION : rc;
}

static struct state_result tell(struct scratch *scratch, struct answer *answer)
{
	Pb__Result plain = PB__RESULT__INIT;

	if (!answer->packed) {
		plain.revision = answer->revision;
		if (answer->changes == ANSWER_NO_ROOM) {
			plain.code = WEFT_EBUSY;
			plain.sentence = "the cluster keeps too many results: try again with fewer commands in flight";
		} else {
			plain.changes = answer->changes;
		}
		pack(scratch, &plain, answer);
	}
	return (struct state_result){answer->packed, answer->len_bytes};
}

/* A fixed step runs ahead of the clock, and so of later restores. It is only for a clock that is plainly wrong. */
static int jump_revision(struct store *store, uint64_t floor)
{
	bool is_plausible = floor > store->revision && floor > JUMP_FLOOR_MIN && floor < JUMP_FLOOR_MAX;

	store->gap_end = store->revision = is_plausible ? floor : store->revision + (UINT64_C(1) << 32);
	return 0;
}

int weft__state_apply(struct state *state, uint64_t index, const void *data, size_t len_bytes, uint64_t now_ns,
		      struct state_result *result)
{
	Pb__Result outcome;
	struct state_command command = {.state = state,
					.store = &state->store,
					.now_ns = now_ns,
					.work = {.most = WORK_MAX, .pulse = &state->store.pulse},
					.result = &outcome,
					.scratch = &state->scratch};
	const Pb__Command *message = NULL;
	struct answer answer = {0};
	int rc = unpack(&command, data, len_bytes, &message);

	if (rc)
		return rc;
	outcome = state->no_result;
	command.uses_reserve = message && message->uses_reserve && message->version == COMMAND_VERSION_RESERVE;
	if (!message)
		rc = conclude(&command, weft_set_error(WEFT_EPROTO, "the bytes are not a command"), &answer);
	else if (message->version == COMMAND_VERSION_JUMP && message->revision_floor)
		rc = conclude(&command, jump_revision(command.store, message->revision_floor), &answer);
	else if (message->version > COMMAND_VERSION && !command.uses_reserve)
		rc = weft_set_error(WEFT_EVERSION,
				    "entry %" PRIu64 " is a command of version %u, not %u: upgrade this member", index,
				    message->version, COMMAND_VERSION);
	else if (message->session)
		rc = apply_once(&command, message, &answer);
	else
		rc = conclude(&command, dispatch(&command, message), &answer);
	if (rc)
		return rc;
	if (result)
		*result = tell(&state->scratch, &answer);
	weft__history_sweep(&state->store);
	return 0;
}
