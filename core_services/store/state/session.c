/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sessions come, move and go. Each of these commands names the attachment that it means, which makes a late one harmless.
 */
#include "state/state_private.h"

#include <inttypes.h>
#include <stdlib.h>
#include <weft/errors.h>

const struct session *weft__session_find(const struct state *state, uint64_t id)
{
	return weft__table_find(&state->sessions, id);
}

const struct session *weft__session_next(const struct state *state, uint64_t after)
{
	return weft__table_next(&state->sessions, after);
}

uint64_t weft__sessions_generation(const struct state *state)
{
	return state->sessions_generation;
}

struct kept_session *weft__session_add(struct state *state, const struct session *session, struct signature *signature)
{
	struct kept_session *kept = weft__state_allocate(sizeof *kept);

	if (!kept || weft__table_add(&state->sessions, session->id, kept)) {
		free(kept);
		return NULL;
	}
	kept->session = *session;
	kept->session.author = &signature->author;
	if (!session->member_name[0])
		strcpy(kept->session.member_name, signature->author.member);
	kept->answers.unanswered = 1;
	kept->answers.all_packed_bytes = &state->results_bytes;
	kept->signature = signature;
	kept->saved = state->snapshots;
	signature->references++;
	state->sessions_generation++;
	if (weft__table_add(&state->nonces, session->nonce, kept) ||
	    weft__table_add(&state->store.owners, session->id, &kept->owner))
		return NULL;
	return kept;
}

int weft__session_missing(struct state_command *command, uint64_t id)
{
	command->result->no_session = true;
	return weft_set_error(WEFT_EEXPIRED, "session %" PRIu64 " has ended: its process was unreachable for too long",
			      id);
}

static int overtaken(const struct session *session)
{
	return weft_set_error(WEFT_ECONFLICT, "session %" PRIu64 " has been attached anew since", session->id);
}

static int attach(struct state_command *command, struct kept_session *kept, uint64_t attachment,
		  const char *member_name)
{
	struct session *session = &kept->session;

	command->result->id = session->id;
	if (attachment == session->attachment && command->member == session->member)
		return 0;
	if (attachment <= session->attachment)
		return overtaken(session);
	if (weft__save_session(command->state, kept))
		return -WEFT_ENOMEM;
	session->member = command->member;
	if (*member_name) /* old logs have none */
		memccpy(session->member_name, member_name, '\0', AUTHOR_NAME_MAX);
	session->attachment = attachment;
	command->state->sessions_generation++;
	return 0;
}

void weft__author_clean(struct author *author)
{
	char *names[] = {author->node, author->program, author->member, author->zone};

	for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
		names[i][AUTHOR_NAME_MAX] = '\0';
		for (char *at = names[i]; *at; at++)
			if (*at < ' ' || *at > '~')
				*at = '?';
	}
}

static struct signature *sign(struct store *store, uint64_t id, const Pb__SessionOpen *message)
{
	struct author author = {.session = id, .pid = message->pid, .uid = message->uid};

	memccpy(author.node, message->node, '\0', AUTHOR_NAME_MAX);
	memccpy(author.program, message->program, '\0', AUTHOR_NAME_MAX);
	memccpy(author.member, message->member, '\0', AUTHOR_NAME_MAX);
	memccpy(author.zone, message->zone, '\0', AUTHOR_NAME_MAX);
	weft__author_clean(&author);
	return weft__signature_make(store, &author);
}

int weft__session_apply_open(struct state_command *command, const Pb__SessionOpen *message)
{
	struct state *state = command->state;
	struct kept_session *kept = weft__table_find(&state->nonces, message->nonce);
	struct session session = {.nonce = message->nonce,
				  .member = command->member,
				  .attachment = message->attachment};
	struct signature *signature;

	if (kept)
		return attach(command, kept, message->attachment, message->member);
	if (!message->nonce)
		return weft_set_error(WEFT_EINVAL, "a session needs a nonce");
	if (state->sessions.count >= SESSIONS_MAX)
		return weft_set_error(WEFT_EQUOTA, "the cluster has its %u sessions: end processes that write to it",
				      SESSIONS_MAX);
	session.id = ++state->last_id;
	signature = sign(command->store, session.id, message);
	if (!signature || !weft__session_add(state, &session, signature))
		return -WEFT_ENOMEM;
	weft__signature_drop(command->store, signature);
	command->result->id = session.id;
	return 0;
}

int weft__session_apply_attach(struct state_command *command, const Pb__SessionAttach *message)
{
	struct kept_session *kept = weft__table_find(&command->state->sessions, message->session);

	if (!kept || kept->session.nonce != message->nonce)
		return weft__session_missing(command, message->session);
	return attach(command, kept, message->attachment, message->member);
}

static void free_session(struct kept_session *kept)
{
	weft__answers_close(&kept->answers);
	free(kept);
}

int weft__session_apply_close(struct state_command *command, const Pb__SessionClose *message)
{
	struct state *state = command->state;
	struct kept_session *kept = weft__table_find(&state->sessions, message->session);
	int rc;

	if (!kept)
		return weft__session_missing(command, message->session);
	if (kept->session.attachment != message->attachment)
		return overtaken(&kept->session);
	if (weft__save_session(state, kept))
		return -WEFT_ENOMEM;
	command->session = &kept->session;
	rc = weft__owner_end(command, kept->session.id, CHANGE_SESSION_ENDED);
	command->session = NULL;
	if (rc)
		return rc;
	weft__table_remove(&state->sessions, kept->session.id);
	weft__table_remove(&state->nonces, kept->session.nonce);
	weft__signature_drop(command->store, kept->signature);
	free_session(kept);
	state->sessions_generation++;
	return 0;
}

void weft__sessions_free(struct state *state)
{
	for (size_t i = 0; i < state->sessions.count; i++)
		free_session(state->sessions.rows[i].thing);
	free(state->sessions.rows);
	free(state->nonces.rows);
}
