/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The keys of a lease or a session. Each owner has a trie of them, so they go in the same order on all members.
 */
#include "state/service.h"
#include "state/state_private.h"

static struct trie keys_of(struct store *store, struct owner *owner)
{
	return (struct trie){&store->heap, &owner->root};
}

const struct version *weft__store_next_owned(const struct store *store, uint64_t id, struct key after)
{
	struct owner *owner = weft__table_find(&store->owners, id);

	return owner ? weft__trie_next((struct trie){store->trie.heap, &owner->root}, KEY_EMPTY, after, false) : NULL;
}

int weft__owner_follow(struct store *store, const struct version *version)
{
	struct owner *from = store_owner(store, store_older(store, version)), *to = store_owner(store, version);

	if (from && from == to) {
		weft__trie_replace(keys_of(store, to), version);
		return 0;
	}
	if (from)
		weft__trie_remove(keys_of(store, from), version_key(version));
	return to ? weft__trie_insert(keys_of(store, to), version) : 0;
}

static int release(struct state_command *command, const struct version *owned)
{
	const struct state_service *service = weft__service_of_key(version_key(owned));

	pulse_step(&command->store->pulse);
	if (command->cause == CHANGE_SESSION_ENDED && service->release)
		return service->release(command, owned);
	return weft__store_delete(command->store, version_key(owned));
}

int weft__owner_end(struct state_command *command, uint64_t id, enum change_cause cause)
{
	struct store *store = command->store;
	struct trie keys = keys_of(store, weft__table_find(&store->owners, id));
	const struct version *owned;
	struct key after = KEY_EMPTY;
	int rc = 0;

	command->cause = cause;
	for (; !rc && (owned = weft__trie_next(keys, KEY_EMPTY, after, false)); after = version_key(owned))
		rc = release(command, owned);
	if (!rc)
		rc = weft__command_commit(command);
	if (!rc)
		weft__table_remove(&store->owners, id);
	return rc;
}
