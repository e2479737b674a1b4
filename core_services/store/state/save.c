/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Takes a snapshot while commands go on. Sessions and leases are copied out before they change. Keys need no copies: the saver reads the
 * history up to its live end, which tells it of each version that was replaced before its walk of the keys got there.
 */
#include "state/snapshot.h"
#include "state/state_private.h"

#include <stdlib.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define IDLE_STEPS_MAX 8192u /* of one call, that find nothing to write */
#define RECORD_BYTES(body_bytes) (sizeof(struct saved_head) + (body_bytes))

enum phase { SESSIONS, LEASES, KEYS, DONE };

struct saver {
	struct saved_state begun;
	enum phase phase;
	bool hides_nonces;
	uint64_t seen; /* the end of the history at the last call */
	uint64_t after_id;
	struct key after; /* the walk has passed it */
	char after_room[KEY_MAX_BYTES];
	/* Records that wait to be taken. When there are none it has room for any one step, so that no step fails. */
	char *queue;
	size_t taken_bytes, len_bytes, size_bytes;
};

static int reserve(struct saver *saver, size_t more_bytes)
{
	char *queue = weft__state_reserve(saver->queue, &saver->size_bytes, saver->len_bytes + more_bytes, 1);

	if (!queue)
		return -WEFT_ENOMEM;
	saver->queue = queue;
	return 0;
}

static void append(struct saver *saver, const void *data, size_t len_bytes)
{
	WEFT_ASSERT(len_bytes <= saver->size_bytes - saver->len_bytes);
	if (len_bytes)
		memcpy(saver->queue + saver->len_bytes, data, len_bytes);
	saver->len_bytes += len_bytes;
}

/* tail_bytes are to be appended after this. */
static void record(struct saver *saver, enum saved_type type, const void *body, size_t len_bytes, size_t tail_bytes)
{
	struct saved_head head = {type, (uint32_t)(len_bytes + tail_bytes)};

	append(saver, &head, sizeof head);
	append(saver, body, len_bytes);
}

static void save_author(struct state *state, struct signature *signature)
{
	if (signature->saved != state->snapshots)
		record(state->saver, SAVED_AUTHOR, &signature->author, SAVED_AUTHOR_BYTES, 0);
	signature->saved = state->snapshots;
}

static size_t session_bytes(const struct kept_session *kept)
{
	return RECORD_BYTES(SAVED_AUTHOR_BYTES) + RECORD_BYTES(sizeof(struct saved_session) + AUTHOR_NAME_MAX) +
	       kept->answers.capacity * RECORD_BYTES(sizeof(struct saved_answer)) + kept->answers.packed_bytes;
}

static void save_answer(struct saver *saver, uint64_t session, const struct answer *answer)
{
	struct saved_answer saved = {session, answer->sequence, answer->revision, answer->changes};

	record(saver, SAVED_ANSWER, &saved, sizeof saved, answer->len_bytes);
	append(saver, answer->packed, answer->len_bytes);
}

int weft__save_session(struct state *state, struct kept_session *kept)
{
	const struct session *session = &kept->session;
	struct saved_session saved;
	size_t name_bytes;

	if (!state->saver || kept->saved == state->snapshots)
		return 0;
	if (reserve(state->saver, session_bytes(kept)))
		return -WEFT_ENOMEM;
	kept->saved = state->snapshots;
	saved = (struct saved_session){session->id, session->nonce, session->member, session->attachment,
				       kept->answers.unanswered};
	if (state->saver->hides_nonces)
		saved.nonce = saved.id; /* they must still differ */
	save_author(state, kept->signature);
	name_bytes = strcmp(session->member_name, session->author->member) != 0 ? strlen(session->member_name) : 0;
	record(state->saver, SAVED_SESSION, &saved, sizeof saved, name_bytes);
	append(state->saver, session->member_name, name_bytes);
	for (uint64_t sequence = saved.unanswered; sequence && sequence - saved.unanswered < kept->answers.capacity;
	     sequence++) {
		const struct answer *answer = weft__answers_find(&kept->answers, sequence);

		if (answer)
			save_answer(state->saver, session->id, answer);
	}
	return 0;
}

int weft__save_lease(struct state *state, struct kept_lease *kept)
{
	struct saved_lease saved = {kept->lease.id, kept->lease.ttl_ns, kept->lease.renewals};
	size_t name_bytes = strlen(kept->lease.member), uid_bytes = name_bytes ? sizeof kept->lease.uid : 0;

	if (!state->saver || kept->saved == state->snapshots)
		return 0;
	if (reserve(state->saver, RECORD_BYTES(sizeof saved + uid_bytes + name_bytes)))
		return -WEFT_ENOMEM;
	kept->saved = state->snapshots;
	record(state->saver, SAVED_LEASE, &saved, sizeof saved, uid_bytes + name_bytes);
	append(state->saver, &kept->lease.uid, uid_bytes);
	append(state->saver, kept->lease.member, name_bytes);
	return 0;
}

/* With an event it is a change. */
static void save_version(struct state *state, const struct version *version, const struct event *event)
{
	struct saved_version saved = {.revision = version->revision,
				      .created = version->created,
				      .owner = version->owner,
				      .key_bytes = version->key_bytes};

	if (event) {
		saved.cause = event->cause;
		saved.wall_ns = event->wall_ns;
	}
	if (event && event->signature) {
		saved.session = event->signature->author.session;
		save_author(state, event->signature);
	}
	record(state->saver, event ? SAVED_CHANGE : SAVED_KEY, &saved, event ? sizeof saved : SAVED_KEY_BYTES,
	       version->key_bytes + version->value_bytes);
	append(state->saver, version_key(version).data, version->key_bytes);
	append(state->saver, version_value(version), version->value_bytes);
}

static void step_sessions(struct state *state, struct saver *saver)
{
	struct kept_session *kept = weft__table_next(&state->sessions, saver->after_id);

	saver->after_id = kept ? kept->session.id : 0;
	if (kept)
		(void)weft__save_session(state, kept);
	else
		saver->phase = LEASES;
}

static void step_leases(struct state *state, struct saver *saver)
{
	struct kept_lease *kept = weft__table_next(&state->leases, saver->after_id);

	saver->after_id = kept ? kept->lease.id : 0;
	if (kept)
		(void)weft__save_lease(state, kept);
	else
		saver->phase = KEYS;
}

static void step_history(struct state *state, const struct saver *saver)
{
	struct history *history = &state->store.history;
	const struct event *event = history_event(history, history->pinned++);
	const struct version *before = store_before(&state->store, event->version);

	if (before && before->revision <= saver->begun.compacted && key_compare(version_key(before), saver->after) > 0)
		save_version(state, before, NULL);
	if (event->revision <= saver->begun.revision)
		save_version(state, event->version, event);
}

static void step_keys(struct state *state, struct saver *saver)
{
	const struct version *version = weft__trie_next(state->store.trie, KEY_EMPTY, saver->after, false);

	if (!version) {
		record(saver, SAVED_END, "", 0, 0);
		saver->phase = DONE;
		state->store.history.pinned = UINT64_MAX;
		return;
	}
	memcpy(saver->after_room, version_key(version).data, version->key_bytes);
	saver->after.len_bytes = version->key_bytes;
	if (version->revision <= saver->begun.compacted)
		save_version(state, version, NULL);
}

static void step(struct state *state, struct saver *saver)
{
	saver->taken_bytes = saver->len_bytes = 0;
	if (saver->phase == SESSIONS)
		step_sessions(state, saver);
	else if (saver->phase == LEASES)
		step_leases(state, saver);
	else if (state->store.history.pinned < state->store.history.committed)
		step_history(state, saver);
	else
		step_keys(state, saver);
}

static size_t longest_step(const struct state *state)
{
	size_t longest_bytes = RECORD_BYTES(SAVED_AUTHOR_BYTES) +
			       2 * RECORD_BYTES(sizeof(struct saved_version) + KEY_MAX_BYTES +
						state->store.longest_bytes);

	for (size_t i = 0; i < state->sessions.count; i++)
		if (session_bytes(state->sessions.rows[i].thing) > longest_bytes)
			longest_bytes = session_bytes(state->sessions.rows[i].thing);
	return longest_bytes;
}

int weft__state_save_begin(struct state *state)
{
	struct saver *saver = weft__state_allocate(sizeof *saver);
	struct store *store = &state->store;

	weft__state_save_end(state);
	if (!saver || reserve(saver, longest_step(state))) {
		free(saver);
		return -WEFT_ENOMEM;
	}
	saver->begun = (struct saved_state){
		.magic = SNAPSHOT_MAGIC,
		.format = store->gap_end > store->compacted ? SNAPSHOT_FORMAT_GAPS : SNAPSHOT_FORMAT,
		.revision = store->revision,
		.compacted = store->compacted,
		.last_id = state->last_id,
		.quota_bytes = store->usage.quota_bytes,
		.history_bytes = store->usage.history_bytes,
	};
	saver->seen = store->history.committed;
	saver->after.data = saver->after_room;
	record(saver, SAVED_STATE, &saver->begun, sizeof saver->begun, 0);
	store->history.pinned = store->history.first;
	state->snapshots++;
	state->saver = saver;
	return 0;
}

void weft__state_save_without_nonces(struct state *state)
{
	state->saver->hides_nonces = true;
}

bool weft__state_is_saving(const struct state *state)
{
	return state->saver;
}

static size_t take(struct saver *saver, char *out, size_t size_bytes)
{
	size_t len_bytes = saver->len_bytes - saver->taken_bytes;

	if (len_bytes > size_bytes)
		len_bytes = size_bytes;
	memcpy(out, saver->queue + saver->taken_bytes, len_bytes);
	saver->taken_bytes += len_bytes;
	return len_bytes;
}

size_t weft__state_save_next(struct state *state, void *out, size_t size_bytes)
{
	struct saver *saver = state->saver;
	size_t len_bytes = take(saver, out, size_bytes);
	/* It must get through more changes than came since the last call, or it might never end. */
	uint64_t idle_steps = IDLE_STEPS_MAX + (state->store.history.committed - saver->seen);

	saver->seen = state->store.history.committed;
	while (len_bytes < size_bytes && saver->phase != DONE && idle_steps) {
		step(state, saver);
		idle_steps -= !saver->len_bytes;
		if (!idle_steps && !len_bytes)
			record(saver, SAVED_NOTHING, "", 0, 0); /* since no bytes would mean the end */
		len_bytes += take(saver, (char *)out + len_bytes, size_bytes - len_bytes);
	}
	return len_bytes;
}

void weft__state_save_end(struct state *state)
{
	if (!state->saver)
		return;
	state->store.history.pinned = UINT64_MAX;
	free(state->saver->queue);
	free(state->saver);
	state->saver = NULL;
}
