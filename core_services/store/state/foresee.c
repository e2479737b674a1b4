/* SPDX-License-Identifier: Apache-2.0 */
/*
 * In a big store a put mostly waits for memory, once for each of the trie's last levels. Many puts can wait at the same time.
 */
#include "raft/entry.h"
#include "state/state_private.h"

#define CACHED_KEYS 4096 /* so few are at hand anyway */

_Static_assert(STATE_FORESEE_MAX <= TRIE_PREFETCH_MAX, "in one go");

static bool key_of_put(const struct raft_entry *entry, char *room, struct key *out)
{
	size_t head_bytes = sizeof(struct command_head);

	return entry->len_bytes > head_bytes &&
	       weft__plain_put_key((const uint8_t *)(entry + 1) + head_bytes, entry->len_bytes - head_bytes, room, out);
}

void weft__state_foresee(const struct state *state, const struct raft_entry *entry, size_t count)
{
	char rooms[STATE_FORESEE_MAX][KEY_MAX_BYTES];
	struct key keys[STATE_FORESEE_MAX];
	size_t key_count = 0;

	if (count < 2 || state->store.usage.keys <= CACHED_KEYS)
		return;
	for (size_t i = 0; i < count && i < STATE_FORESEE_MAX; i++, entry = weft__raft_entry_next(entry))
		key_count += key_of_put(entry, rooms[key_count], &keys[key_count]);
	for (size_t i = 0; i < key_count; i++)
		weft__index_prefetch(&state->store.index, keys[i]);
	weft__trie_prefetch(state->store.trie, keys, key_count);
}
