/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How the origin finds dead and slow members. It sends a probe down each tree, behind the data, and every member replies directly.
 * The time between a parent's reply and its child's is the delay of that edge. Limits follow the delays of the other members, so a
 * network or a machine that is slow as a whole excludes nobody. They also allow for the child's round-trip time from the origin,
 * which bounds the delay of an idle edge, so a distant host is not taken for a slow one.
 */
#include "topic/tree/tree.h"

#define INTERVAL_NS UINT64_C(5000000)
#define PAUSE_NS (2 * INTERVAL_NS) /* between two rounds, from which the publisher has paused */
#define TIMEOUT_MIN_NS UINT64_C(20000000)
#define HANDSHAKE_NS UINT64_C(100000000)   /* added while the links may be new */
#define SILENCE_NS UINT64_C(1000000000)    /* the timeout while too few have replied to compare */
#define VERDICT_DELAY_NS UINT64_C(2000000) /* the origin itself may have been paused, with replies unread */
#define SLOW_MIN_NS UINT64_C(250000)
#define SLOW_ROUNDS 3u
#define EXCLUSION_NS UINT64_C(2000000000)
/* A host with a bad link is on two bad edges, and its neighbours are on one. If there is only one, the child is at fault. */
#define CHILD_BLAME 3u
#define PARENT_BLAME 2u

/* Half of the publisher's window is in use. */
static bool is_window_limited(const struct topic_trees *trees)
{
	const struct topic_queue *queue = &trees->source.stream->queue;

	return queue->messages >= TOPIC_QUEUE_MESSAGES / 2 || queue->small_bytes >= TOPIC_QUEUE_SMALL_BYTES / 2 ||
	       queue->large >= TOPIC_QUEUE_LARGE / 2 || queue->large_bytes >= TOPIC_QUEUE_LARGE_BYTES / 2;
}

void weft__topic_round_start(struct topic_core *core, struct topic_trees *trees)
{
	bool is_loaded = topic_trees_in_flight_bytes(trees) >= TOPIC_TREE_BURST_BYTES;

	if (trees->state != TOPIC_TREES_JOINING)
		weft__topic_source_probe(core, trees);
	if (core->now_ns > trees->round.heard_ns + PAUSE_NS)
		weft__topic_leaves_restart_samples(core, trees);
	trees->round = (struct topic_round){.start_ns = core->now_ns,
					    .awaited = TOPIC_TREES * trees->count,
					    .count = trees->round.count,
					    .heard_ns = core->now_ns,
					    .packets = trees->sent,
					    .is_loaded = is_loaded,
					    .is_window_limited = is_window_limited(trees)};
	for (struct topic_member *member = trees->members; member < trees->members + trees->count; member++) {
		member->replied_ns[0] = member->replied_ns[1] = member->blame = 0;
		member->has_backlog = false;
	}
}

/* A join comes from the origin directly. */
static unsigned int parent_of(const struct topic_trees *trees, unsigned int index, unsigned int tree)
{
	return trees->round.count ? trees->places[index].parents[tree] : TOPIC_TREE_ORIGIN;
}

/* When the round reached the member's parent; 0: it has not. */
static uint64_t edge_start_ns(const struct topic_trees *trees, unsigned int index, unsigned int tree)
{
	unsigned int parent = parent_of(trees, index, tree);

	return parent == TOPIC_TREE_ORIGIN ? trees->round.start_ns ?: 1 : trees->members[parent].replied_ns[tree];
}

static void blame_edge(struct topic_trees *trees, unsigned int child, unsigned int parent)
{
	trees->members[child].blame += CHILD_BLAME;
	if (parent != TOPIC_TREE_ORIGIN)
		trees->members[parent].blame += PARENT_BLAME;
}

static unsigned int highest_blame(const struct topic_trees *trees)
{
	uint64_t highest = 0;

	for (unsigned int i = 0; i < trees->count; i++)
		highest = topic_max(highest, trees->members[i].blame);
	return (unsigned int)highest;
}

static void exclude_culprits(struct topic_core *core, struct topic_trees *trees)
{
	unsigned int highest = highest_blame(trees);

	for (unsigned int i = 0; highest && i < trees->count; i++)
		if (trees->members[i].blame == highest)
			weft__topic_member_exclude(core, trees->members[i].reader, EXCLUSION_NS);
}

/* A host that does not block must not limit the stream. */
static void demote(struct topic_core *core, struct topic_trees *trees, const struct topic_member *member)
{
	struct topic_reader *reader = member->reader;

	if (reader->is_blocking) {
		weft__topic_leaves_add(core, trees, member);
		return;
	}
	weft__topic_member_exclude(core, reader, EXCLUSION_NS);
	if (member->has_backlog) /* it is throttled for as long as it is excluded */
		reader->tree.leaf_until_ns = reader->tree.excluded_until_ns;
}

/*
 * A probe may wait one round trip for the congestion window, and then takes another. A distant host that does not block is
 * slow nonetheless once the publisher's window runs short, since the window then waits for it.
 */
static void judge_edge(struct topic_trees *trees, unsigned int index, unsigned int tree, uint64_t delay_ns)
{
	struct topic_member *member = &trees->members[index];
	uint64_t limit_ns = SLOW_MIN_NS + 4 * trees->round.quartile_ns;
	bool has_backlog = delay_ns > limit_ns + 2 * member->rtt_ns;

	member->has_backlog |= has_backlog;
	if (has_backlog || (delay_ns > limit_ns && !member->reader->is_blocking && trees->round.is_window_limited))
		blame_edge(trees, index, parent_of(trees, index, tree));
}

static void judge_delays(struct topic_core *core, struct topic_trees *trees)
{
	uint64_t *jitter_ns = &trees->source.stream->fan_out.jitter_ns;
	unsigned int highest;

	*jitter_ns -= *jitter_ns / 8;
	for (unsigned int i = 0; i < trees->count; i++)
		for (unsigned int tree = 0; tree < TOPIC_TREES; tree++) {
			uint64_t end_ns = trees->members[i].replied_ns[tree];
			uint64_t delay_ns = end_ns - topic_min(end_ns, edge_start_ns(trees, i, tree));

			if (trees->members[i].reader->is_blocking || !trees->round.is_loaded)
				*jitter_ns = topic_max(*jitter_ns, delay_ns);
			if (trees->round.is_loaded)
				judge_edge(trees, i, tree, delay_ns);
		}
	highest = highest_blame(trees);
	for (unsigned int i = 0; i < trees->count; i++) {
		struct topic_member *member = &trees->members[i];

		if (!member->slow_rounds)
			member->slow_since = topic_trees_sample(core, trees);
		if (member->blame <= CHILD_BLAME) /* one slow edge says nothing about a host's link */
			member->slow_rounds = 0;
		else if (member->blame == highest && ++member->slow_rounds >= SLOW_ROUNDS)
			demote(core, trees, member);
	}
}

static void end_round(struct topic_core *core, struct topic_trees *trees)
{
	if (trees->state == TOPIC_TREES_JOINING) {
		trees->state = TOPIC_TREES_RUNNING;
		weft__topic_leaves_restart_samples(core, trees);
		exclude_culprits(core, trees);
	} else {
		weft__topic_source_arrived(core, trees, trees->round.packets);
		weft__topic_leaves_review(core, trees);
		judge_delays(core, trees);
	}
	trees->round.count++;
}

static void note_reply(struct topic_core *core, struct topic_trees *trees, unsigned int index, unsigned int tree)
{
	struct topic_round *round = &trees->round;
	struct topic_member *member = &trees->members[index];

	if (!round->awaited || member->replied_ns[tree])
		return;
	member->replied_ns[tree] = round->heard_ns = core->now_ns ?: 1;
	member->rtt_ns = topic_min(round->count ? member->rtt_ns : UINT64_MAX, core->now_ns - round->start_ns);
	round->awaited--;
	if (!round->quartile_ns && 4 * round->awaited <= 3 * TOPIC_TREES * trees->count)
		round->quartile_ns = topic_max(core->now_ns - round->start_ns, 1);
	if (!round->awaited)
		end_round(core, trees);
}

/* unreachable has a bit for each of the member's children, in the order of their indexes. */
static void note_joined(struct topic_core *core, struct topic_trees *trees, struct topic_reader *reader, uint64_t next,
			uint64_t unreachable)
{
	unsigned int index = reader->tree.index;

	if (next < reader->base) { /* it wants history, and only its seek fetches that */
		weft__topic_member_exclude(core, reader, 0);
		return;
	}
	trees->members[index].state = TOPIC_JOINED;
	weft__topic_reader_seek(reader, next, 0);
	trees->source.cursor = topic_min(trees->source.cursor, next);
	for (unsigned int i = 0; unreachable && i < trees->count; i++) {
		if (trees->places[i].parents[0] != index && trees->places[i].parents[1] != index)
			continue;
		if (unreachable & 1)
			blame_edge(trees, i, index);
		unreachable >>= 1;
	}
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++)
		note_reply(core, trees, index, tree);
}

bool weft__topic_round_reply(struct topic_core *core, struct topic_trees *trees, struct topic_reader *reader,
			     enum topic_tree_message type, struct weft__decoder *in)
{
	const struct topic_member *member = &trees->members[reader->tree.index];
	uint64_t next = weft__decode_uint(in, 8), detail = weft__decode_uint(in, 1);

	if (in->failed || !next || next > TOPIC_SEQUENCE_MAX ||
	    (type == TOPIC_TREE_PROBE_REPLY && detail >= TOPIC_TREES))
		return false;
	if (type == TOPIC_TREE_JOINED && member->state == TOPIC_JOIN_SENT) {
		note_joined(core, trees, reader, next, detail);
	} else if (type == TOPIC_TREE_PROBE_REPLY && trees->state != TOPIC_TREES_JOINING) {
		reader->received = topic_max(reader->received, next);
		note_reply(core, trees, reader->tree.index, (unsigned int)detail);
	}
	return true;
}

/* When the edge to the member is overdue; WEFT_NEVER if the round is not waiting there. */
static uint64_t edge_deadline_ns(const struct topic_trees *trees, unsigned int index, unsigned int tree)
{
	const struct topic_round *round = &trees->round;
	uint64_t start_ns = edge_start_ns(trees, index, tree);
	uint64_t timeout_ns = TIMEOUT_MIN_NS + trees->members[index].rtt_ns +
			      4 * trees->source.stream->fan_out.jitter_ns;

	if (!start_ns || trees->members[index].replied_ns[tree])
		return WEFT_NEVER;
	if (!round->quartile_ns)
		return round->heard_ns + SILENCE_NS + timeout_ns;
	return start_ns + timeout_ns + 8 * round->quartile_ns + (round->count < 2 ? HANDSHAKE_NS : 0);
}

static void check_timeouts(struct topic_core *core, struct topic_trees *trees)
{
	struct topic_stream *stream = trees->source.stream;
	struct topic_round *round = &trees->round;
	uint64_t deadline_ns = round->start_ns + TIMEOUT_MIN_NS;

	if (core->now_ns >= deadline_ns) {
		deadline_ns = WEFT_NEVER;
		for (unsigned int i = 0; i < TOPIC_TREES * trees->count; i++)
			deadline_ns = topic_min(deadline_ns, edge_deadline_ns(trees, i / TOPIC_TREES, i % TOPIC_TREES));
	}
	round->verdict_ns = core->now_ns < deadline_ns ? 0 : round->verdict_ns ?: core->now_ns + VERDICT_DELAY_NS;
	if (!round->verdict_ns || core->now_ns < round->verdict_ns) {
		topic_wake_at(core, stream, round->verdict_ns ?: deadline_ns);
		return;
	}
	for (unsigned int i = 0; i < trees->count; i++)
		for (unsigned int tree = 0; tree < TOPIC_TREES; tree++)
			if (edge_deadline_ns(trees, i, tree) <= core->now_ns)
				blame_edge(trees, i, parent_of(trees, i, tree));
	exclude_culprits(core, trees);
	/* The verdict may be wrong, so the next one takes longer. */
	stream->fan_out.jitter_ns = topic_min(2 * stream->fan_out.jitter_ns + TIMEOUT_MIN_NS / 4, SILENCE_NS);
}

void weft__topic_round_poll(struct topic_core *core, struct topic_trees *trees)
{
	const struct topic_round *round = &trees->round;
	bool is_urgent = trees->state == TOPIC_TREES_DRAINING && !trees->source.partial;

	if (!round->awaited && round->packets < trees->sent) {
		if (is_urgent || core->now_ns >= round->start_ns + INTERVAL_NS)
			weft__topic_round_start(core, trees);
		else
			topic_wake_at(core, trees->source.stream, round->start_ns + INTERVAL_NS);
	}
	if (round->awaited)
		check_timeouts(core, trees);
}
