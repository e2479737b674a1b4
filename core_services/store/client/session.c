/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The connection's session, and the numbers by which the state knows a command again (section 6.3 of the Raft dissertation).
 */
#include "client/control_private.h"

#include <errno.h>
#include <stdio.h>
#include <weft/os.h>
#include <weft/random.h>

#define FIELD_MAX_BYTES 11

/* Of Command. */
enum { FIELD_SESSION = 1, FIELD_SEQUENCE, FIELD_UNANSWERED };

/* Returns the end at which the member's socket will be queued, or -1. */
static int open_hold_pair(int ends[2])
{
	return socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0 ? -1 : ends[1];
}

int weft_control_hold_session(struct weft_control *control, int *fd)
{
	if (!control->is_held && control->session.nonce)
		return weft_set_error(WEFT_EINVAL, "the session is open already: hold it before the first change");
	if (!control->is_held && WEFT_CLOSE_ON_FORK(open_hold_pair(control->hold)) < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot hold the session: socketpair: %m");
	control->is_held = true;
	*fd = control->hold[1];
	return 0;
}

/* A queued descriptor can be replaced after a reconnect, unlike one that a child has inherited. */
static bool hold_socket(const struct weft_control *control)
{
	(void)recv(control->hold[1], &(char){0}, 1, MSG_DONTWAIT);
	return weft__door_send(control->hold[0], "", 1, control->line->door.fd);
}

void weft__client_session_claim(struct weft_control *control)
{
	struct client_session *session = &control->session;
	char program[AUTHOR_NAME_MAX + 1];
	Pb__Claim claim;

	if (session->phase != SESSION_DETACHED || (!session->id && weft_list_empty(&control->calls.commands)))
		return;
	if (!session->nonce && weft_random_system(&session->nonce) < 0)
		return;
	snprintf(program, sizeof program, "%s", program_invocation_short_name);
	pb__claim__init(&claim);
	claim.session = session->id;
	claim.nonce = session->nonce;
	claim.attachment = ++session->attachment;
	claim.node = (char *)weft_node_name(control->node);
	claim.program = program;
	claim.is_held = control->is_held && hold_socket(control);
	weft__frames_put_message(&control->outbox, (struct frame){.kind = FRAME_CLAIM}, &claim.base);
	session->phase = SESSION_CLAIMING;
}

int weft__client_session_claimed(struct weft_control *control, int status, uint64_t id)
{
	struct client_session *session = &control->session;

	if (session->phase != SESSION_CLAIMING || (status == 0 && (!id || (session->id && id != session->id))))
		return -WEFT_EPROTO;
	session->phase = status == 0 ? SESSION_ATTACHED : SESSION_PUT_OFF;
	if (status == 0)
		session->id = id;
	else if (status == -WEFT_EEXPIRED && session->id)
		weft__client_session_ended(control);
	else if (status == -WEFT_EQUOTA || (status == -WEFT_EBUSY && !session->id))
		weft__calls_fail_commands(control, false, status);
	return 0;
}

/* What was sent in it cannot be repeated in the next, which would not know whether it has been done. */
void weft__client_session_ended(struct weft_control *control)
{
	control->session.id = 0;
	weft__calls_fail_commands(control, true, -WEFT_EEXPIRED);
	control->session = (struct client_session){0};
	weft__registrations_lose(control);
	weft__control_tell(control, WEFT_CONTROL_SESSION_ENDED);
}

static uint8_t *put_varint_field(uint8_t *at, unsigned int field, uint64_t value)
{
	*at++ = (uint8_t)(field << 3);
	for (; value >= 0x80; value >>= 7)
		*at++ = (uint8_t)(value | 0x80);
	*at++ = (uint8_t)value;
	return at;
}

/* A packed message is a row of fields, so those that are known only now go in front of what was packed at the call. */
bool weft__client_session_send(struct weft_control *control, struct client_call *call)
{
	struct client_session *session = &control->session;
	struct frame frame = {.kind = FRAME_COMMAND, .number = call->number};
	size_t body_bytes = call->denial ? 0 : call->len_bytes;
	uint8_t fields[3 * FIELD_MAX_BYTES], *end;

	if (session->phase != SESSION_ATTACHED ||
	    (!call->sequence && session->last - session->answered == SESSION_WINDOW))
		return false;
	if (!call->sequence) {
		call->sequence = ++session->last;
		session->waits[call->sequence % SESSION_WINDOW] = true;
	}
	end = put_varint_field(fields, FIELD_SESSION, session->id);
	end = put_varint_field(end, FIELD_SEQUENCE, call->sequence);
	end = put_varint_field(end, FIELD_UNANSWERED, session->answered + 1);
	frame.len_bytes = (uint32_t)((size_t)(end - fields) + body_bytes);
	weft__frames_append(&control->outbox, &frame, sizeof frame);
	weft__frames_append(&control->outbox, fields, (size_t)(end - fields));
	weft__frames_append(&control->outbox, call->body, body_bytes);
	return true;
}

void weft__client_session_release(struct client_session *session, uint64_t sequence)
{
	session->waits[sequence % SESSION_WINDOW] = false;
	while (session->answered < session->last && !session->waits[(session->answered + 1) % SESSION_WINDOW])
		session->answered++;
}
