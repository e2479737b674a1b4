/* SPDX-License-Identifier: Apache-2.0 */
/* Both ends of the stream from a parent to a child: committed entries, or a snapshot if the parent no longer has them. */
#include "mirror/mirror_private.h"

#define MESSAGES_PER_POLL 4 /* to each child, so that one that catches up does not delay Raft */
#define RING_STRETCH 16

static void send_data(struct mirror *mirror, struct mirror_child *child, Pb__MirrorMessage *message)
{
	if (child->sent_bytes == child->acked_bytes)
		child->progress_ns = mirror->now_ns;
	child->sent_bytes += message->data.len + MIRROR_MESSAGE_COST_BYTES;
	weft__mirror_send(mirror, &child->link, message);
}

static bool send_entries(struct mirror *mirror, struct mirror_child *child)
{
	Pb__MirrorMessage message = MIRROR_MESSAGE(ENTRIES);
	struct raft_entries run;

	if (child->next_index > mirror->applied_index)
		return false;
	run = weft__raft_log_run(mirror->log, child->next_index, mirror->applied_index, mirror->opts.batch_bytes);
	message.index = run.first_index;
	message.count = run.count;
	message.data = mirror_bytes(run.data, run.len_bytes);
	child->next_index += run.count;
	send_data(mirror, child, &message);
	return true;
}

void weft__mirror_cancel_save(struct mirror *mirror)
{
	if (mirror->saving_for)
		mirror->opts.calls->save_end(mirror->opts.user);
	mirror->saving_for = NULL;
}

/* The state can be saved only once at a time, so children take turns. */
static bool begin_snapshot(struct mirror *mirror, struct mirror_child *child)
{
	if (mirror->saving_for || mirror->applied_index < mirror->log->base_index ||
	    mirror->opts.calls->save_begin(mirror->opts.user) < 0)
		return false;
	mirror->saving_for = child;
	mirror->saving_index = mirror->applied_index;
	mirror->saved_bytes = 0;
	return true;
}

static bool send_snapshot(struct mirror *mirror, struct mirror_child *child)
{
	Pb__MirrorMessage message = MIRROR_MESSAGE(SNAPSHOT);
	void *piece;

	if (mirror->saving_for != child && !begin_snapshot(mirror, child))
		return false;
	weft__scratch_reset(&mirror->scratch);
	piece = weft__scratch_take(&mirror->scratch, mirror->opts.batch_bytes);
	message.index = mirror->saving_index;
	message.offset_bytes = mirror->saved_bytes;
	message.data = mirror_bytes(piece,
				    mirror->opts.calls->save_next(mirror->opts.user, piece, mirror->opts.batch_bytes));
	mirror->saved_bytes += message.data.len;
	send_data(mirror, child, &message);
	if (!message.data.len) {
		child->next_index = mirror->saving_index + 1;
		weft__mirror_cancel_save(mirror);
	}
	return true;
}

bool weft__mirror_feed(struct mirror *mirror, struct mirror_child *child)
{
	for (unsigned int i = 0; i < MESSAGES_PER_POLL; i++) {
		bool needs_snapshot = child->next_index <= mirror->log->base_index;

		if (!child->next_index || child->sent_bytes - child->acked_bytes >= mirror->opts.window_bytes ||
		    !(needs_snapshot ? send_snapshot : send_entries)(mirror, child))
			return false;
		if (needs_snapshot && !mirror->saving_for) /* it is another child's turn */
			break;
	}
	return true;
}

/* Without the entries that arrive during its snapshot, a child would need the next one at once. */
static bool is_needed(const struct mirror *mirror, uint64_t index)
{
	FOR_EACH_CHILD(child, mirror)
		if (child == mirror->saving_for
			    ? index > mirror->saving_index
			    : child->next_index > mirror->ring.base_index && index >= child->next_index)
			return true;
	return false;
}

static void trim_ring(struct mirror *mirror)
{
	uint64_t end;

	while ((end = weft__raft_log_oldest_end(&mirror->ring)) != UINT64_MAX &&
	       weft__raft_log_bytes_after(&mirror->ring, end) >=
		       mirror->opts.ring_bytes * (is_needed(mirror, end) ? RING_STRETCH : 1))
		weft__raft_log_drop_oldest(&mirror->ring);
}

void weft__mirror_drop_entries(struct mirror *mirror, uint64_t index)
{
	weft__raft_log_drop_through(&mirror->ring, index);
}

int weft__mirror_on_entries(struct mirror *mirror, const Pb__MirrorMessage *message)
{
	struct raft_entries entries = {message->index, message->count, message->data.data, message->data.len};
	const struct raft_entry *entry = entries.data;

	if (entries.first_index != mirror->applied_index + 1 || !entries.count || !weft__raft_entries_valid(&entries))
		return -WEFT_EPROTO;
	weft__mirror_cancel_load(mirror);
	for (uint32_t i = 0; i < entries.count; i++, entry = weft__raft_entry_next(entry))
		if (weft__raft_log_append(&mirror->ring, entry, entry + 1) < 0) /* children get a snapshot instead */
			weft__raft_log_reset(&mirror->ring, entries.first_index + i, entry->term);
	trim_ring(mirror);
	mirror->applied_index += entries.count;
	mirror->opts.calls->apply(mirror->opts.user, &entries);
	return 0;
}

void weft__mirror_cancel_load(struct mirror *mirror)
{
	if (mirror->loaded_bytes)
		(void)mirror->opts.calls->load_end(mirror->opts.user, 0);
	mirror->loaded_bytes = 0;
}

int weft__mirror_on_snapshot(struct mirror *mirror, const Pb__MirrorMessage *message)
{
	const struct mirror_calls *calls = mirror->opts.calls;

	if (!message->offset_bytes)
		weft__mirror_cancel_load(mirror);
	if (message->offset_bytes != mirror->loaded_bytes || message->index <= mirror->applied_index)
		return -WEFT_EPROTO;
	if (message->data.len) {
		mirror->loaded_bytes += message->data.len;
		mirror->loaded_ns = mirror->now_ns;
		return calls->load(mirror->opts.user, message->offset_bytes, message->data.data, message->data.len) < 0
			       ? -WEFT_EPROTO
			       : 0;
	}
	weft__mirror_cancel_save(mirror);
	if (!mirror->loaded_bytes || calls->load_end(mirror->opts.user, message->index) < 0)
		return -WEFT_EPROTO;
	mirror->loaded_bytes = 0;
	mirror->applied_index = message->index;
	weft__raft_log_reset(&mirror->ring, message->index, 0);
	return 0;
}
