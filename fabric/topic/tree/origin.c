/* SPDX-License-Identifier: Apache-2.0 */
/*
 * When the origin has trees for a stream, and which hosts are their members. The other hosts are served as if there were no trees.
 */
#include "topic/tree/tree.h"

#include <weft/hash.h>

#define BACKOFF_MIN_NS UINT64_C(100000000)
#define BACKOFF_MAX_NS UINT64_C(64000000000)

bool weft__topic_member_is_sound(const struct topic_reader *reader)
{
	return !topic_is_away(reader->peer) && reader->base != UINT64_MAX && !reader->awaited && !reader->owed &&
	       !(reader->stream->end && reader->acked > reader->stream->end);
}

/* A host that reports a loss withholds its progress, which would stall the window of all members. */
static bool is_eligible(const struct topic_core *core, const struct topic_reader *reader)
{
	return reader->tree.is_supported && core->now_ns >= reader->tree.excluded_until_ns &&
	       weft__topic_member_is_sound(reader) && !reader->is_closing && !reader->is_overrun &&
	       !reader->owed_downstream && topic_tolerates_queueing(reader) &&
	       topic_has_direct_link(reader->peer, reader->data_worker);
}

void weft__topic_member_exclude(struct topic_core *core, struct topic_reader *reader, uint64_t min_ns)
{
	struct topic_reader_tree *tree = &reader->tree;

	if (core->now_ns >= tree->excluded_until_ns + BACKOFF_MAX_NS)
		tree->backoff_ns = 0;
	tree->backoff_ns = topic_max(tree->backoff_ns, min_ns);
	tree->excluded_until_ns = core->now_ns + tree->backoff_ns;
	tree->backoff_ns = topic_min(topic_max(2 * tree->backoff_ns, BACKOFF_MIN_NS), BACKOFF_MAX_NS);
	reader->stream->fan_out.trees->state = TOPIC_TREES_BROKEN;
	topic_touch(core, reader->stream);
}

/* ---- building and dissolving ---- */

/* By zone, and then in an order that differs between streams, so that they have different roots. */
static int compare_members(const void *first, const void *second)
{
	const struct topic_reader *a = ((const struct topic_member *)first)->reader;
	const struct topic_reader *b = ((const struct topic_member *)second)->reader;
	uint64_t key_a = a->peer->location, key_b = b->peer->location;

	if (key_a == key_b) {
		key_a = weft_hash_u64(a->peer->id ^ a->stream->id);
		key_b = weft_hash_u64(b->peer->id ^ b->stream->id);
	}
	return (key_a > key_b) - (key_a < key_b);
}

static void lay_out(const struct topic_core *core, struct topic_trees *trees)
{
	unsigned int leaves = 0;

	qsort(trees->members, trees->count, sizeof *trees->members, compare_members);
	for (unsigned int i = 0; i < trees->count; i++) {
		struct topic_reader *reader = trees->members[i].reader;

		reader->tree.role = TOPIC_IN_TREES;
		reader->tree.index = (uint16_t)i;
		trees->places[i].zone = reader->peer->location;
		trees->places[i].is_leaf = core->now_ns < reader->tree.leaf_until_ns && leaves++ < trees->count / 4;
	}
	weft__topic_tree_layout(trees->places, trees->count);
	for (unsigned int i = 0; i < trees->count; i++)
		for (unsigned int tree = 0; tree < TOPIC_TREES; tree++) {
			struct topic_forwarder *forwarder = &trees->forwarders[tree];
			const struct topic_reader *reader = trees->members[i].reader;

			if (trees->places[i].parents[tree] == TOPIC_TREE_ORIGIN)
				forwarder->children[forwarder->child_count++] =
					(struct topic_child){.peer = reader->peer, .data_worker = reader->data_worker};
		}
}

static void build(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_trees *trees;
	unsigned int count = 0;
	bool has_unsent = false;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (count < TOPIC_TREE_MEMBERS_MAX && is_eligible(core, TOPIC_READER(at))) {
			count++;
			has_unsent |= TOPIC_READER(at)->cursor < stream->next;
		}
	if (count < TOPIC_TREE_MEMBERS_MIN || !has_unsent)
		return;
	trees = calloc(1, sizeof *trees + count * (sizeof *trees->members + sizeof *trees->places));
	if (!trees)
		return;
	trees->id = weft_random_next(&core->random) >> TOPIC_TREE_ID_SHIFT;
	trees->places = (struct topic_place *)(trees->members + count);
	trees->source = (struct topic_reader){.stream = stream, .cursor = UINT64_MAX, .accepts_blocks = true};
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		TOPIC_READER(at)->tree.resume_bytes = 0;
		if (trees->count < count && is_eligible(core, TOPIC_READER(at)))
			trees->members[trees->count++].reader = TOPIC_READER(at);
	}
	lay_out(core, trees);
	stream->fan_out.trees = trees;
	weft__topic_round_start(core, trees);
}

static void send_leave(struct topic_core *core, struct topic_reader *reader)
{
	const struct weft__encoder out = topic_tree_frame(core, reader->stream, 0, TOPIC_TREE_LEAVE);

	if (!topic_is_away(reader->peer))
		topic_tree_send(core, reader->stream, reader->peer, reader->data_worker, &out);
}

static bool is_drained(const struct topic_trees *trees)
{
	return trees->state == TOPIC_TREES_DRAINING && !trees->round.awaited && trees->round.packets == trees->sent &&
	       !trees->source.partial;
}

/* Each member's reader goes on from what its host is known to have. */
static void dissolve(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_trees *trees = stream->fan_out.trees;
	uint64_t reached = is_drained(trees) ? trees->source.cursor : 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		if (reader->tree.role == TOPIC_IN_TREES) {
			uint64_t known = topic_max(reached, topic_max(reader->received, reader->acked));

			known = topic_min(known, trees->sent ? trees->source.cursor : 0);
			if (known > reader->cursor)
				weft__topic_reader_seek(reader, known, 0);
			send_leave(core, reader);
		}
		reader->tree.role = TOPIC_OUTSIDE_TREES;
	}
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++)
		weft__topic_forwarder_clear(&trees->forwarders[tree]);
	if (trees->source.partial)
		weft_loan_release(trees->source.partial);
	core->lent_blocks -= trees->lent_blocks;
	free(trees);
	stream->fan_out.trees = NULL;
}

/* ---- running ---- */

static void encode_join(struct weft__encoder *out, const struct topic_trees *trees, unsigned int index)
{
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++) {
		unsigned int parent = trees->places[index].parents[tree];
		const struct topic_reader *reader = parent == TOPIC_TREE_ORIGIN ? NULL : trees->members[parent].reader;

		weft__encode_uint(out, reader ? reader->peer->id : 0, 8);
		weft__encode_uint(out, reader ? reader->data_worker : 0, 1);
	}
	for (unsigned int i = 0; i < trees->count; i++)
		for (unsigned int tree = 0; tree < TOPIC_TREES; tree++) {
			if (trees->places[i].parents[tree] != index)
				continue;
			weft__encode_uint(out, trees->members[i].reader->peer->id, 8);
			weft__encode_uint(out, trees->members[i].reader->data_worker, 1);
			weft__encode_uint(out, tree, 1);
		}
}

static void send_joins(struct topic_core *core, struct topic_trees *trees)
{
	for (unsigned int i = 0; i < trees->count; i++) {
		struct topic_reader *reader = trees->members[i].reader;
		struct weft__encoder out;

		if (trees->members[i].state != TOPIC_JOIN_DUE)
			continue;
		out = topic_tree_frame(core, reader->stream, trees->id, TOPIC_TREE_JOIN);
		encode_join(&out, trees, i);
		if (topic_tree_send(core, reader->stream, reader->peer, reader->data_worker, &out))
			trees->members[i].state = TOPIC_JOIN_SENT;
	}
}

/* Draining the trees before a change spares their members a retransmission, but it needs them all. */
static void review(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_trees *trees = stream->fan_out.trees;
	bool is_outdated = core->now_ns >= stream->fan_out.heavy_until_ns ||
			   ((stream->next == stream->end || topic_is_orphan(stream)) &&
			    trees->source.cursor >= stream->next);

	trees->throttled_hosts = 0;
	trees->source.is_blocking = false;
	trees->source.absorbs_bursts = true;
	trees->source.depth = 0;
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		struct topic_reader *reader = TOPIC_READER(at);

		if (reader->tree.role == TOPIC_IN_TREES) {
			if (!weft__topic_member_is_sound(reader))
				trees->state = TOPIC_TREES_BROKEN;
			is_outdated |= !is_eligible(core, reader);
			trees->source.is_blocking |= reader->is_blocking;
			trees->source.absorbs_bursts &= reader->is_blocking || reader->absorbs_bursts;
			if (!reader->is_blocking)
				trees->source.depth = (unsigned int)topic_min(trees->source.depth
										      ?: TOPIC_QUEUE_MESSAGES,
									      reader->depth ?: TOPIC_QUEUE_MESSAGES);
		} else if (trees->count < TOPIC_TREE_MEMBERS_MAX && is_eligible(core, reader)) {
			reader->tree.role = TOPIC_AWAITING_TREES;
			is_outdated = true;
		} else {
			reader->tree.role = TOPIC_OUTSIDE_TREES;
			trees->throttled_hosts += topic_is_throttled(trees, reader);
		}
	}
	if (is_outdated && trees->state == TOPIC_TREES_RUNNING)
		trees->state = TOPIC_TREES_DRAINING;
}

void weft__topic_trees_poll(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_stream_fan_out *fan_out = &stream->fan_out;

	weft__topic_rate_measure(core, stream);
	if (fan_out->trees)
		review(core, stream);
	if (fan_out->trees && (fan_out->trees->state == TOPIC_TREES_BROKEN || is_drained(fan_out->trees)))
		dissolve(core, stream);
	if (!fan_out->trees && core->now_ns < fan_out->heavy_until_ns)
		build(core, stream);
	if (!fan_out->trees)
		return;
	if (fan_out->trees->state == TOPIC_TREES_JOINING)
		send_joins(core, fan_out->trees);
	else
		weft__topic_source_send(core, fan_out->trees);
	weft__topic_round_poll(core, fan_out->trees);
	if (core->now_ns < fan_out->heavy_until_ns)
		topic_wake_at(core, stream, fan_out->heavy_until_ns);
}

/* ---- events ---- */

void weft__topic_trees_drop(struct topic_core *core, struct topic_reader *reader)
{
	if (reader->tree.role != TOPIC_IN_TREES)
		return;
	reader->tree.role = TOPIC_OUTSIDE_TREES;
	dissolve(core, reader->stream);
}

void weft__topic_trees_note_ack(struct topic_core *core, struct topic_reader *reader, unsigned int flags, bool is_seek)
{
	reader->tree.is_supported = flags & TOPIC_ACK_RELAYS && topic_is_host(reader);
	reader->tree.is_used = flags & TOPIC_ACK_IN_TREES;
	if (reader->tree.role == TOPIC_IN_TREES && is_seek) {
		weft__topic_member_exclude(core, reader, 0);
		weft__topic_trees_drop(core, reader);
	} else if (reader->tree.role != TOPIC_IN_TREES && reader->tree.is_supported && reader->tree.is_used) {
		send_leave(core, reader); /* the first one may have been lost */
	}
}

bool weft__topic_tree_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t trees_id,
			      struct weft__decoder *in)
{
	struct topic_stream *stream = weft__topic_stream_find(core, id);
	struct topic_trees *trees = stream ? stream->fan_out.trees : NULL;
	uint64_t type = weft__decode_uint(in, 1);
	struct topic_reader *reader;

	if (type < TOPIC_TREE_JOIN || type > TOPIC_TREE_PROGRESS || peer->zone != TOPIC_ZONE_HOSTS)
		return false;
	if (!stream)
		return true;
	topic_touch(core, stream);
	if (!trees)
		return weft__topic_relay_receive(core, stream, peer, (unsigned int)type, trees_id, in);
	if (trees->id != trees_id || trees->state == TOPIC_TREES_BROKEN)
		return true;
	if (type == TOPIC_TREE_PROGRESS)
		return weft__topic_source_progress(core, trees, peer, in);
	reader = weft__topic_reader_find(stream, peer);
	return !reader || reader->tree.role != TOPIC_IN_TREES ||
	       weft__topic_round_reply(core, trees, reader, (enum topic_tree_message)type, in);
}
