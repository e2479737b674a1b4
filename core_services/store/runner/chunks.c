/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Chunks of the snapshot on their way from the disk to other members. They leave in raft's order, the empty ones too: one that
 * overtook others would have them taken for lost.
 */
#include "runner/runner.h"

#include <stdlib.h>
#include <string.h>

struct chunk {
	struct weft_list link;
	struct storage_fetch fetch;
	uint64_t peer, snapshot_index;
	size_t len_bytes;
	char message[];
};

/* Raft's flights bound them, unless a disk hangs while heartbeats and terms go by. */
static bool has_room(const struct replica *replica)
{
	return replica->chunks_bytes < weft__raft_membership(replica->raft)->count * replica->raft_opts.flight_bytes;
}

void weft__chunks_fetch(struct replica *replica, const struct raft_action *action)
{
	size_t len_bytes = action->head_bytes + action->len_bytes;
	struct chunk *chunk;

	if (!weft__post_reach(replica, action->peer, PEER_SNAPSHOT) || !has_room(replica))
		return;
	chunk = malloc(sizeof *chunk + len_bytes);
	if (!chunk)
		return; /* as if it were lost */
	*chunk = (struct chunk){
		.fetch = {action->offset_bytes, chunk->message + action->head_bytes, .len_bytes = action->len_bytes},
		.peer = action->peer,
		.snapshot_index = action->snapshot->index,
		.len_bytes = len_bytes,
	};
	memcpy(chunk->message, action->head, action->head_bytes);
	weft_list_push_back(&replica->chunks, &chunk->link);
	replica->chunks_bytes += sizeof *chunk + len_bytes;
	weft__storage_snapshot_fetch(replica->storage, &chunk->fetch);
	weft__chunks_send(replica);
}

static void send_chunk(struct replica *replica, const struct chunk *chunk)
{
	struct peer *peer = weft__post_reach(replica, chunk->peer, PEER_SNAPSHOT);

	if (chunk->snapshot_index != weft__storage_snapshot(replica->storage)->index)
		return;
	if (chunk->fetch.rc < 0)
		weft__snapshots_unreadable(replica, chunk->fetch.why);
	else if (peer)
		weft__peer_send(peer, PEER_SNAPSHOT, chunk->message, chunk->len_bytes);
}

void weft__chunks_send(struct replica *replica)
{
	WEFT_LIST_FOR_EACH(at, &replica->chunks) {
		struct chunk *chunk = WEFT_CONTAINER_OF(at, struct chunk, link);

		if (!chunk->fetch.done)
			return;
		send_chunk(replica, chunk);
		replica->chunks_bytes -= sizeof *chunk + chunk->len_bytes;
		replica->stirred = true;
		weft_list_remove(at);
		free(chunk);
	}
}

void weft__chunks_free(struct replica *replica)
{
	WEFT_LIST_FOR_EACH(at, &replica->chunks)
		free(WEFT_CONTAINER_OF(at, struct chunk, link));
}
