/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads a snapshot, and refuses one that breaks anything that the rest of the code relies on.
 */
#include "state/service.h"
#include "state/snapshot.h"
#include "state/state_private.h"

#include <inttypes.h>
#include <stdlib.h>
#include <weft/errors.h>

#define COUNTER_MAX (UINT64_C(1) << 62) /* far from wrapping */

enum phase { BEGINNING, OWNERS, VERSIONS, ENDED };

struct loader {
	enum phase phase;
	uint64_t revision;     /* at which the changes must arrive */
	uint64_t offset_bytes; /* of the record at hand */
	uint64_t gap_end;      /* the last revision that they have skipped */
	struct table signatures;
	char *record; /* as much of it as has come */
	size_t len_bytes, size_bytes;
};

struct snapshot_bytes {
	const char *data;
	size_t len_bytes;
};

static int damaged(const struct state *state, const char *what)
{
	return weft_set_error(WEFT_EPROTO, "the snapshot is damaged: no valid %s at byte %" PRIu64 " of its state",
			      what, state->loader ? state->loader->offset_bytes : 0);
}

static bool take(struct snapshot_bytes *from, void *out, size_t len_bytes)
{
	if (from->len_bytes < len_bytes)
		return false;
	memcpy(out, from->data, len_bytes);
	from->data += len_bytes;
	from->len_bytes -= len_bytes;
	return true;
}

static int load_state(struct state *state, struct snapshot_bytes body)
{
	struct saved_state saved;

	if (!take(&body, &saved, sizeof saved) || saved.magic != SNAPSHOT_MAGIC)
		return damaged(state, "beginning");
	if (saved.format != SNAPSHOT_FORMAT && saved.format != SNAPSHOT_FORMAT_GAPS)
		return weft_set_error(WEFT_EVERSION,
				      "the snapshot's state has format %" PRIu64
				      ", and the newest known is %u: upgrade this member",
				      saved.format, SNAPSHOT_FORMAT_GAPS);
	if (saved.revision > COUNTER_MAX || saved.compacted > saved.revision || saved.last_id > COUNTER_MAX ||
	    saved.quota_bytes > STORE_QUOTA_MAX_BYTES || saved.history_bytes > STORE_HISTORY_MAX_BYTES)
		return damaged(state, "beginning");
	state->store.gap_end = saved.format == SNAPSHOT_FORMAT_GAPS ? saved.revision : 0;
	state->last_id = saved.last_id;
	state->store.revision = state->store.compacted = saved.compacted;
	state->store.usage.quota_bytes = saved.quota_bytes;
	state->store.usage.history_bytes = saved.history_bytes;
	state->loader->revision = saved.revision;
	state->loader->phase = OWNERS;
	return 0;
}

static int load_author(struct state *state, struct snapshot_bytes body)
{
	struct table *signatures = &state->loader->signatures;
	struct signature *signature;
	struct author author = {0};

	if (!take(&body, &author, SAVED_AUTHOR_BYTES) || !author.session || author.session > state->last_id ||
	    weft__table_find(signatures, author.session))
		return damaged(state, "author");
	weft__author_clean(&author);
	signature = weft__signature_make(&state->store, &author);
	return signature ? weft__table_add(signatures, author.session, signature) : -WEFT_ENOMEM;
}

static bool is_new_owner(const struct state *state, uint64_t id)
{
	return state->loader->phase == OWNERS && id && id <= state->last_id &&
	       !weft__table_find(&state->store.owners, id);
}

static int load_session(struct state *state, struct snapshot_bytes body)
{
	struct signature *signature;
	struct saved_session saved;
	struct kept_session *kept;
	struct session session;

	if (!take(&body, &saved, sizeof saved) || !is_new_owner(state, saved.id) ||
	    weft__table_find(&state->nonces, saved.nonce) || state->sessions.count >= SESSIONS_MAX)
		return damaged(state, "session");
	signature = weft__table_find(&state->loader->signatures, saved.id);
	if (!signature || body.len_bytes > AUTHOR_NAME_MAX)
		return damaged(state, "session");
	session = (struct session){saved.id, saved.nonce, saved.member, saved.attachment, NULL, ""};
	memcpy(session.member_name, body.data, body.len_bytes);
	kept = weft__session_add(state, &session, signature);
	if (!kept)
		return -WEFT_ENOMEM;
	weft__answers_advance(&kept->answers, saved.unanswered);
	return 0;
}

static int load_answer(struct state *state, struct snapshot_bytes body)
{
	struct saved_answer saved;
	struct kept_session *kept = take(&body, &saved, sizeof saved)
					    ? weft__table_find(&state->sessions, saved.session)
					    : NULL;
	struct answer answer;

	if (!kept || saved.sequence < kept->answers.unanswered ||
	    saved.sequence - kept->answers.unanswered >= SESSION_WINDOW ||
	    weft__answers_find(&kept->answers, saved.sequence) || body.len_bytes > COMMAND_RESULT_MAX_BYTES)
		return damaged(state, "result");
	answer = (struct answer){saved.sequence, saved.revision, (uint32_t)saved.changes, (uint32_t)body.len_bytes,
				 body.data};
	return weft__answers_keep(&kept->answers, &answer);
}

static int load_lease(struct state *state, struct snapshot_bytes body)
{
	struct saved_lease saved;
	struct author holder = {0};
	struct lease lease;

	if (!take(&body, &saved, sizeof saved) || !is_new_owner(state, saved.id) || saved.ttl_ns > LEASE_TTL_MAX_NS ||
	    state->leases.count >= LEASES_MAX)
		return damaged(state, "lease");
	if (take(&body, &holder.uid, sizeof holder.uid) && body.len_bytes <= AUTHOR_NAME_MAX)
		take(&body, holder.member, body.len_bytes);
	weft__author_clean(&holder);
	lease = (struct lease){saved.id, saved.ttl_ns, saved.renewals, .uid = holder.uid};
	stpcpy(lease.member, holder.member);
	return weft__lease_add(state, &lease);
}

static bool is_sound(const struct state *state, const struct saved_version *saved, struct key key,
		     struct snapshot_bytes value)
{
	const struct state_service *service;

	if (!key_is_valid(key) || saved->cause > CHANGE_SESSION_ENDED)
		return false;
	if (!saved->created)
		return !saved->owner && !value.len_bytes;
	service = weft__service_of_key(key);
	return saved->created <= saved->revision && saved->owner <= state->last_id &&
	       value.len_bytes <= STORE_VALUE_MAX_BYTES && service &&
	       (!service->is_sound || service->is_sound(key, value.data, value.len_bytes));
}

static bool comes_next(const struct store *store, const struct saved_version *saved, struct key key, bool change)
{
	const struct version *latest = weft__trie_find(store->trie, key);

	if (!change)
		return !latest && saved->created && saved->revision <= store->compacted;
	return saved->revision > store->compacted && saved->revision >= store->revision &&
	       saved->revision <= (store->gap_end ?: store->revision + 1) &&
	       (!latest || latest->revision < saved->revision) && (saved->created || version_is_live(latest));
}

static int load_version(struct state *state, struct snapshot_bytes body, bool change)
{
	struct saved_version saved = {0};
	struct version head;
	struct audit_stamp stamp;
	struct snapshot_bytes value;
	struct key key;

	if (!take(&body, &saved, change ? sizeof saved : SAVED_KEY_BYTES) || saved.key_bytes > body.len_bytes)
		return damaged(state, "key");
	key = (struct key){body.data, saved.key_bytes};
	value = (struct snapshot_bytes){body.data + saved.key_bytes, body.len_bytes - saved.key_bytes};
	stamp = (struct audit_stamp){weft__table_find(&state->loader->signatures, saved.session), saved.wall_ns,
				     saved.cause};
	if (!is_sound(state, &saved, key, value) || !comes_next(&state->store, &saved, key, change) ||
	    (saved.session && !stamp.signature))
		return damaged(state, "key");
	head = (struct version){
		.revision = saved.revision,
		.created = saved.created,
		.owner = saved.owner,
		.value_bytes = (uint32_t)value.len_bytes,
		.key_bytes = (uint16_t)key.len_bytes,
	};
	state->loader->phase = VERSIONS;
	if (change && saved.revision > state->store.revision + 1)
		state->loader->gap_end = saved.revision - 1;
	return weft__store_restore(&state->store, &head, key.data, value.data, change ? &stamp : NULL);
}

static int load_record(struct state *state, uint32_t type, struct snapshot_bytes body)
{
	if (state->loader->phase == ENDED || (state->loader->phase == BEGINNING) != (type == SAVED_STATE))
		return damaged(state, "record");
	switch (type) {
	case SAVED_STATE:
		return load_state(state, body);
	case SAVED_AUTHOR:
		return load_author(state, body);
	case SAVED_SESSION:
		return load_session(state, body);
	case SAVED_ANSWER:
		return load_answer(state, body);
	case SAVED_LEASE:
		return load_lease(state, body);
	case SAVED_KEY:
	case SAVED_CHANGE:
		return load_version(state, body, type == SAVED_CHANGE);
	case SAVED_NOTHING:
		return 0;
	case SAVED_END:
		state->loader->phase = ENDED;
		return 0;
	default:
		return damaged(state, "record");
	}
}

/* Until the record at hand has so many bytes. -WEFT_EAGAIN: the input has run out before. -WEFT_ENOMEM. */
static int gather(struct loader *loader, struct snapshot_bytes *input, size_t wanted_bytes)
{
	char *record = weft__state_reserve(loader->record, &loader->size_bytes, wanted_bytes, 1);
	size_t len_bytes = wanted_bytes > loader->len_bytes ? wanted_bytes - loader->len_bytes : 0;

	if (!record)
		return -WEFT_ENOMEM;
	loader->record = record;
	if (len_bytes > input->len_bytes)
		len_bytes = input->len_bytes;
	take(input, record + loader->len_bytes, len_bytes);
	loader->len_bytes += len_bytes;
	return loader->len_bytes < wanted_bytes ? -WEFT_EAGAIN : 0;
}

static int load_next(struct state *state, struct snapshot_bytes *input)
{
	struct loader *loader = state->loader;
	struct saved_head head;
	int rc = gather(loader, input, sizeof head);

	if (rc)
		return rc;
	memcpy(&head, loader->record, sizeof head);
	if (head.len_bytes > SAVED_MAX_BYTES)
		return damaged(state, "record");
	rc = gather(loader, input, sizeof head + head.len_bytes);
	if (!rc)
		rc = load_record(state, head.type,
				 (struct snapshot_bytes){loader->record + sizeof head, head.len_bytes});
	if (rc)
		return rc;
	loader->offset_bytes += loader->len_bytes;
	loader->len_bytes = 0;
	return 0;
}

int weft__state_load(struct state *state, const void *data, size_t len_bytes)
{
	struct snapshot_bytes input = {data, len_bytes};
	int rc = 0;

	if (!state->loader)
		state->loader = weft__state_allocate(sizeof *state->loader);
	if (!state->loader)
		return -WEFT_ENOMEM;
	while (!rc && input.len_bytes)
		rc = load_next(state, &input);
	return rc == -WEFT_EAGAIN ? 0 : rc;
}

bool weft__state_is_loading_keys(const struct state *state)
{
	return state->loader && state->loader->phase >= VERSIONS;
}

int weft__state_load_end(struct state *state, uint64_t now_ns)
{
	const struct loader *loader = state->loader;

	if (state->store.gap_end > state->store.revision)
		state->store.revision = state->store.gap_end;
	else if (loader)
		state->store.gap_end = loader->gap_end;
	if (!loader || loader->phase != ENDED || loader->len_bytes || loader->revision != state->store.revision)
		return damaged(state, "end");
	weft__loader_free(state);
	weft__leases_restart(state, now_ns);
	weft__store_publish(&state->store);
	return 0;
}

void weft__loader_free(struct state *state)
{
	struct loader *loader = state->loader;

	if (!loader)
		return;
	for (size_t i = 0; i < loader->signatures.count; i++)
		weft__signature_drop(&state->store, loader->signatures.rows[i].thing);
	free(loader->signatures.rows);
	free(loader->record);
	free(loader);
	state->loader = NULL;
}
