/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a guest asks for, checked and handed to whom it concerns.
 */
#include "runner/front/front_private.h"
#include "runner/reserve_policy.h"
#include "state/command.h"
#include "state/plain_put.h"

#include <sys/param.h>
#include <unistd.h>

#define SMALL_VALUE_BYTES 1024u

static void answer_with(struct guest *guest, uint64_t number, const ProtobufCMessage *message)
{
	weft__frames_put_message(&guest->outbox, (struct frame){.kind = FRAME_ANSWER, .number = number}, message);
	guest_stir(guest);
}

static void pass_on(int status, const void *data, size_t len_bytes, void *user)
{
	struct front_ticket *ticket = user;

	weft__frames_put(&ticket->guest->outbox,
			 (struct frame){FRAME_ANSWER, (uint16_t)-status, (uint32_t)len_bytes, ticket->number}, data);
	guest_stir(ticket->guest);
	weft__ticket_end(ticket);
}

static void refuse(struct front_ticket *ticket, int status)
{
	Pb__Result result = PB__RESULT__INIT;

	if (status != -WEFT_EQUOTA) {
		pass_on(status, weft_last_error(), status == -WEFT_EACCES ? strlen(weft_last_error()) : 0, ticket);
		return;
	}
	/* As a command's result, because only that can say which quota. */
	result.code = WEFT_EQUOTA;
	result.sentence = (char *)weft_last_error();
	answer_with(ticket->guest, ticket->number, &result.base);
	weft__ticket_end(ticket);
}

static void on_barrier(int status, const void *data, size_t len_bytes, void *user)
{
	struct front_ticket *ticket = user;
	Pb__Result result = PB__RESULT__INIT;

	if (status < 0) {
		pass_on(status, data, len_bytes, ticket);
		return;
	}
	result.revision = weft__store_revision(front_store(ticket->guest->front));
	answer_with(ticket->guest, ticket->number, &result.base);
	weft__ticket_end(ticket);
}

static int admit_command(struct guest *guest, const Pb__Command *command)
{
	int rc;

	if (!command)
		return -WEFT_EINVAL;
	if (!guest->session || command->session != guest->session)
		return -WEFT_EEXPIRED;
	/* The limits guard the members' memory against their guests. */
	if (command->what_case == PB__COMMAND__WHAT_LIMITS && guest->who.uid && guest->who.uid != geteuid())
		return weft_set_error(WEFT_EACCES, "only root and the user of member \"%s\" may do that",
				      weft_node_name(guest->front->node));
	rc = weft__command_check(command) ?: weft__guest_authorize_command(guest, command);
	if (rc == 0 && command->what_case == PB__COMMAND__WHAT_GRANT && guest->view)
		rc = weft__front_check_lease_limit(guest->front, guest->who.uid, guest->tickets.count - 1);
	if (rc == 0 && command->what_case == PB__COMMAND__WHAT_REGISTRY &&
	    command->registry->what == PB__REGISTRY_COMMAND__WHAT__REGISTER)
		weft__guest_close_dead_rival(guest, command->registry->name);
	return rc;
}

/*
 * The size of the largest value if fragmentation can refuse the command, and otherwise 0. Deletions, small values and commands
 * that may use the reserve always pass, so that services keep working, queues drain and hosts can be added or removed.
 */
static size_t refusable_bytes(const Pb__Command *command, size_t len_bytes)
{
	size_t largest_bytes = 0;

	if (len_bytes <= SMALL_VALUE_BYTES || command->what_case != PB__COMMAND__WHAT_TRANSACTION ||
	    (len_bytes <= RESERVE_COMMAND_MAX_BYTES && weft__reserve_is_entitled(command, true)))
		return 0;
	for (size_t i = 0; i < command->transaction->n_operations; i++)
		largest_bytes = MAX(largest_bytes, command->transaction->operations[i]->value.len);
	return largest_bytes > SMALL_VALUE_BYTES ? largest_bytes : 0;
}

/* A transaction gets an empty command's result only if this member or another has refused a copy of it. */
static void on_refusable_result(int status, const void *data, size_t len_bytes, void *user)
{
	bool may_have_message = status >= 0 && len_bytes >= strlen(COMMAND_UNKNOWN_MESSAGE); /* a success is shorter */
	Pb__Result *result = may_have_message ? pb__result__unpack(NULL, len_bytes, data) : NULL;
	bool is_refused = result && result->code == WEFT_EINVAL &&
			  strcmp(result->sentence, COMMAND_UNKNOWN_MESSAGE) == 0;

	pb__result__free_unpacked(result, NULL);
	if (is_refused)
		refuse(user, weft_set_error(WEFT_EQUOTA, "the store's memory is fragmented: delete keys, or run "
							 "`weft raft snapshot` and restart weftd on each host"));
	else
		pass_on(status, data, len_bytes, user);
}

/* Another member may have accepted a copy of the command. So an empty one uses up its sequence number, and tells the outcome. */
static int confirm_refusal(struct front_ticket *ticket, const Pb__Command *command)
{
	Pb__Command empty = PB__COMMAND__INIT;
	uint8_t body[64];

	empty.session = command->session;
	empty.sequence = command->sequence;
	empty.unanswered = command->unanswered;
	return weft__replica_propose(ticket->guest->front->replica, body, pb__command__pack(&empty, body),
				     on_refusable_result, ticket);
}

/* The very bytes that pass go into the log. */
static int propose(struct front_ticket *ticket, const uint8_t *body, size_t len_bytes)
{
	struct front *front = ticket->guest->front;
	struct plain_put room;
	const Pb__Command *command = weft__plain_put_unpack(body, len_bytes, &room)
					     ?: pb__command__unpack(weft__scratch_reset(&front->scratch), len_bytes,
								    body);
	int rc = admit_command(ticket->guest, command);
	size_t value_bytes;

	if (rc < 0)
		return rc;
	value_bytes = refusable_bytes(command, len_bytes);
	if (value_bytes && weft__store_is_fragmented(front_store(front), value_bytes))
		return confirm_refusal(ticket, command);
	return weft__replica_propose(front->replica, body, len_bytes, value_bytes ? on_refusable_result : pass_on,
				     ticket);
}

static int ask_replica(struct front_ticket *ticket, const struct frame *frame, const uint8_t *body)
{
	struct replica *replica = ticket->guest->front->replica;

	if (frame->kind == FRAME_BARRIER)
		return weft__guest_authorize_read(ticket->guest, FRAME_BARRIER,
						  (struct key){(const char *)body, frame->len_bytes})
			       ?: weft__replica_barrier(replica, on_barrier, ticket);
	if (frame->kind == FRAME_ADMIN)
		return weft__guest_authorize_admin(ticket->guest, body, frame->len_bytes)
			       ?: weft__replica_admin(replica, body, frame->len_bytes, pass_on, ticket);
	return propose(ticket, body, frame->len_bytes);
}

static void call(struct guest *guest, const struct frame *frame, const uint8_t *body)
{
	struct front_ticket *ticket = weft__ticket_take(guest, frame);
	int rc;

	if (!ticket)
		guest_say(guest, FRAME_ANSWER, -WEFT_EBUSY, frame->number);
	else if ((rc = ask_replica(ticket, frame, body)) < 0)
		refuse(ticket, rc);
}

static void tell_usage(struct guest *guest, uint64_t number)
{
	const struct store *store = front_store(guest->front);
	struct store_usage usage = weft__store_usage(store);
	Pb__Usage message = PB__USAGE__INIT;

	message.revision = weft__store_revision(store);
	message.compacted = weft__store_compacted(store);
	message.keys = usage.keys;
	message.used_bytes = usage.used_bytes;
	message.quota_bytes = usage.quota_bytes;
	message.history_used_bytes = usage.history_used_bytes;
	message.history_bytes = usage.history_bytes;
	answer_with(guest, number, &message.base);
}

int weft__guest_handle(struct guest *guest, const struct frame *frame, const uint8_t *body)
{
	struct key prefix = {(const char *)body, frame->len_bytes};

	switch (weft__frame_has_grant(frame->kind) ? frame->kind : 0) {
	case FRAME_COMMAND:
	case FRAME_BARRIER:
	case FRAME_ADMIN:
		call(guest, frame, body);
		return 0;
	case FRAME_USAGE:
		tell_usage(guest, frame->number);
		return 0;
	case FRAME_SCAN:
		return weft__guest_scan(guest, frame, body);
	case FRAME_BACKUP:
		return weft__guest_backup(guest, frame, body);
	case FRAME_LEASES:
		return weft__guest_list_leases(guest, frame, body);
	case FRAME_AUTHORIZE:
		return weft__guest_query_rules(guest, frame, body);
	case FRAME_CLAIM:
		return weft__guest_claim(guest, frame, body);
	case FRAME_CREDENTIALS:
		return weft__guest_want_credentials(guest);
	case FRAME_WATCH:
		return weft__feed_watch(guest, prefix, frame->number);
	case FRAME_UNWATCH:
		return weft__feed_unwatch(guest, prefix);
	default: /* a call of a later version */
		guest_say(guest, FRAME_ANSWER, -WEFT_EVERSION, frame->number);
		return 0;
	}
}
