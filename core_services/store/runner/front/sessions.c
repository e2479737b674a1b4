/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sessions of guests. The member writes their commands itself, so that who a session belongs to is the kernel's word.
 */
#include "runner/front/front_private.h"

int weft__front_close_session(struct front *front, uint64_t session, uint64_t attachment, replica_done_fn *done,
			      void *user)
{
	Pb__SessionClose closing = PB__SESSION_CLOSE__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	closing.session = session;
	closing.attachment = attachment;
	command.what_case = PB__COMMAND__WHAT_CLOSE;
	command.close = &closing;
	return weft__front_propose(front, &command, done, user);
}

void weft__guest_unclaim(struct guest *guest)
{
	weft__prefixes_remove(&guest->front->nonces, &guest->by_nonce);
	if (guest->ended && guest->session)
		weft__front_close_session(guest->front, guest->session, guest->attachment, NULL, NULL);
}

static void on_claimed(int status, const void *data, size_t len_bytes, void *user)
{
	struct front_ticket *ticket = user;
	struct guest *guest = ticket->guest;

	if (status == 0) {
		Pb__Result *result = pb__result__unpack(weft__scratch_reset(&guest->front->scratch), len_bytes, data);

		status = result ? -(int)result->code : -WEFT_EPROTO;
		if (status == 0)
			guest->session = ticket->number ? ticket->number : result->id;
	}
	if (status == 0 && ticket->number) /* it may bring instances along */
		weft__probes_sweep(&guest->front->probes);
	guest->claiming = false;
	guest_say(guest, FRAME_CLAIMED, status, guest->session);
	if (guest->phase == GUEST_GONE)
		weft__guest_unclaim(guest);
	weft__ticket_end(ticket);
}

static int propose_open(struct front_ticket *ticket, const Pb__Claim *claim)
{
	struct guest *guest = ticket->guest;
	Pb__SessionOpen opening = PB__SESSION_OPEN__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	opening.nonce = claim->nonce;
	opening.attachment = claim->attachment;
	opening.pid = (uint32_t)guest->who.pid;
	opening.uid = guest->who.uid;
	opening.node = claim->node;
	opening.program = claim->program;
	opening.member = (char *)weft_node_name(guest->front->node);
	opening.zone = (char *)guest->front->opts->zone;
	command.what_case = PB__COMMAND__WHAT_OPEN;
	command.open = &opening;
	return weft__front_propose(guest->front, &command, on_claimed, ticket);
}

static int propose_attach(struct front_ticket *ticket, const Pb__Claim *claim)
{
	Pb__SessionAttach attach = PB__SESSION_ATTACH__INIT;
	Pb__Command command = PB__COMMAND__INIT;

	attach.session = claim->session;
	attach.nonce = claim->nonce;
	attach.attachment = claim->attachment;
	attach.member = (char *)weft_node_name(ticket->guest->front->node);
	command.what_case = PB__COMMAND__WHAT_ATTACH;
	command.attach = &attach;
	return weft__front_propose(ticket->guest->front, &command, on_claimed, ticket);
}

int weft__guest_claim(struct guest *guest, const struct frame *frame, const uint8_t *body)
{
	struct front *front = guest->front;
	Pb__Claim *claim = pb__claim__unpack(weft__scratch_reset(&front->scratch), frame->len_bytes, body);
	struct front_ticket *ticket;
	int rc;

	if (!claim || guest->claiming || guest->session || strlen(claim->node) > AUTHOR_NAME_MAX ||
	    strlen(claim->program) > AUTHOR_NAME_MAX)
		return -WEFT_EPROTO;
	ticket = weft__ticket_take(guest, &(struct frame){.number = claim->session});
	if (!ticket) {
		guest_say(guest, FRAME_CLAIMED, -WEFT_EBUSY, 0);
		return 0;
	}
	guest->claiming = true;
	guest->is_held = claim->is_held;
	guest->attachment = claim->attachment;
	weft__prefixes_remove(&front->nonces, &guest->by_nonce);
	rc = weft__prefixes_add(&front->nonces, (struct key){(char *)&claim->nonce, sizeof claim->nonce},
				&guest->by_nonce);
	if (rc == 0)
		rc = claim->session ? propose_attach(ticket, claim) : propose_open(ticket, claim);
	if (rc < 0)
		on_claimed(rc, NULL, 0, ticket);
	return 0;
}

void weft__front_check_sessions(struct front *front)
{
	const struct state *state = front_state(front);

	if (front->sessions_generation == weft__sessions_generation(state))
		return;
	front->sessions_generation = weft__sessions_generation(state);
	WEFT_LIST_FOR_EACH(at, &front->guests) {
		struct guest *guest = WEFT_CONTAINER_OF(at, struct guest, link);

		if (!guest->session || weft__session_find(state, guest->session))
			continue;
		guest_say(guest, FRAME_SESSION_ENDED, 0, guest->session);
		guest->session = 0;
		weft__prefixes_remove(&front->nonces, &guest->by_nonce);
	}
}
