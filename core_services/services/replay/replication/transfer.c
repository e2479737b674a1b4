/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copying blocks. A backup fetches the tail of the log from the primary, and any replica fills its holes from any other.
 * The primary sends the tail ahead of the fetches. A backup drops a range that does not continue its log, and repeats its fetch.
 */
#include "replay/replication/replica.h"

#include <stdlib.h>
#include <sys/param.h>

#define REFETCH_NS UINT64_C(500000000)

/* Without memory the hole is found again by the next read. */
static void push_hole(struct log_replica *replica, struct replica_hole hole)
{
	struct replica_hole *holes;

	if (hole.start >= hole.end || !(holes = reallocarray(replica->holes, replica->hole_count + 1, sizeof hole)))
		return;
	replica->holes = holes;
	holes[replica->hole_count++] = hole;
}

static struct replica_hole *hole_at(const struct log_replica *replica, uint64_t offset)
{
	for (size_t i = 0; i < replica->hole_count; i++)
		if (replica->holes[i].start <= offset && offset < replica->holes[i].end)
			return &replica->holes[i];
	return NULL;
}

/* The recorder to ask next, or 0. */
static uint64_t source_for(const struct log_replica *replica, const struct replica_hole *hole)
{
	for (size_t i = 0; i < REPLICAS_MAX; i++)
		if (replica_is_running(replica, &replica->peers[i]) && replica->peers[i].status.epoch &&
		    !(hole->lacking & 1u << i))
			return replica->peers[i].status.recorder;
	return 0;
}

bool weft__replication_add_hole(struct log_replica *replica, uint64_t start, uint64_t end)
{
	bool has_source = false;

	for (start = MAX(start, replica->log.start); start < end;) {
		const struct replica_hole *known = hole_at(replica, start);
		struct replica_hole hole = known ? *known : (struct replica_hole){start, end, 0};

		for (size_t i = 0; i < replica->hole_count; i++)
			if (replica->holes[i].start > start)
				hole.end = MIN(hole.end, replica->holes[i].start);
		if (!known)
			push_hole(replica, hole);
		has_source |= source_for(replica, &hole) != 0;
		start = hole.end;
	}
	return has_source;
}

bool weft__replication_is_repairing(const struct log_replica *replica)
{
	for (size_t i = 0; i < replica->hole_count; i++)
		if (source_for(replica, &replica->holes[i]))
			return true;
	return false;
}

/* A backup's hole above its commit offset, if the primary may have those blocks. A write that was torn leaves one. */
static const struct replica_hole *tail_damage(struct log_replica *replica)
{
	const struct replica_view *view = &replica->config.view;
	const struct replica_peer *primary = view->incarnation ? weft__replication_peer(replica, view->primary) : NULL;

	for (size_t i = 0; primary && i < replica->hole_count; i++) {
		const struct replica_hole *hole = &replica->holes[i];

		if (MAX(hole->start, replica->log.commit) < hole->end &&
		    !(hole->lacking & 1u << (primary - replica->peers)))
			return hole;
	}
	return NULL;
}

bool weft__replication_has_damaged_tail(struct log_replica *replica)
{
	return tail_damage(replica);
}

static bool write_blocks(struct log_replica *replica, const struct replica_range *range, const void *blocks)
{
	if (range->first == range->to)
		return true;
	replica->is_disk_failing = false;
	return weft__replication_note_write(replica, replica->ops->write(replica->user, range, blocks));
}

/* An empty log begins where the primary's does, even with a hole: that may hide a checkpoint, which a new primary needs. */
static bool skip_to(struct log_replica *replica, const struct replica_peer *primary, uint64_t end)
{
	uint64_t start = replica->log.end;

	if (end <= start)
		return true;
	if (!start && !replica_shares_epoch(replica, primary)) /* its start is not known yet */
		return false;
	if (!weft__replication_note_write(replica,
					  replica->ops->set_end(replica->user, MIN(primary->status.start, end), end)))
		return false;
	weft__replication_add_hole(replica, start, end);
	return true;
}

void weft__replication_receive_range(struct log_replica *replica, const struct replica_range *range, const void *blocks)
{
	struct replica_peer *peer = range->source ? weft__replication_peer(replica, range->source) : NULL;
	struct replica_hole *hole = hole_at(replica, range->from);

	if (!peer || replica->role == REPLICA_DETACHED || replica->role == REPLICA_DIVERGED ||
	    range->epoch != replica->config.view.epoch || range->from > range->first || range->first > range->to)
		return;
	if (range->kind == REPLICA_FETCH_TAIL) {
		if (replica->role != REPLICA_BACKUP || range->from != replica->log.end || tail_damage(replica))
			return;
		if (skip_to(replica, peer, range->first) && write_blocks(replica, range, blocks))
			replica->status.repairs += range->first < MIN(range->to, replica->lacked_end);
	} else if (hole && hole->start == range->from && range->from >= replica->log.start && range->to <= hole->end &&
		   write_blocks(replica, range, blocks)) {
		const struct replica_hole rest = {range->to, hole->end, hole->lacking};

		hole->end = range->first;
		hole->lacking |= 1u << (peer - replica->peers);
		replica->status.repairs += range->first < range->to;
		push_hole(replica, rest);
	}
}

bool weft__replication_may_have_sent(const struct log_replica *replica, uint64_t start, uint64_t end)
{
	REPLICA_FOR_EACH_PEER(peer, replica)
		for (size_t kind = 0; kind < REPLICA_FETCH_KINDS; kind++)
			if (MAX(start, peer->sent[kind].start) < MIN(end, peer->sent[kind].end))
				return true;
	return replica->tracked_epoch != replica->config.view.epoch;
}

/* A recovering primary takes the answers that all lack a block as final. Only a new epoch stops a copy that is in flight. */
static bool may_deny(struct log_replica *replica, const struct replica_peer *peer, const struct replica_range *range)
{
	if (!(peer->status.flags & REPLICA_RECOVERING))
		return true;
	if (replica->config.version < peer->status.saved_version) /* it may still take blocks from a removed recorder */
		return false;
	if (!weft__replication_may_have_sent(replica, range->from, range->first))
		return true;
	if (!replica->proposal.epoch)
		weft__replication_begin_election(replica);
	return false;
}

/* A primary notes the hole at the start of a range. It reports none in an uncommitted block of its own, which ends its epoch. */
static bool may_skip(struct log_replica *replica, const struct replica_range *range)
{
	uint64_t end = MIN(range->first, replica->log.end);

	if (range->kind != REPLICA_FETCH_TAIL)
		weft__replication_add_hole(replica, MAX(range->from, replica->log.commit), end);
	else if (weft__replication_add_hole(replica, range->from, end))
		return false;
	return end <= MAX(range->from, MAX(replica->log.commit, replica->inherited_end));
}

/* Returns the end of the range that it has sent, or 0. */
static uint64_t supply(struct log_replica *replica, struct replica_peer *peer, enum replica_fetch_kind kind,
		       uint64_t from, uint64_t limit)
{
	struct replica_range range = {replica->recorder, replica->config.view.epoch, kind, .from = from};
	struct replica_span *sent = &peer->sent[kind];

	if (from >= limit || !replica->ops->read(replica->user, peer->status.recorder, &range, limit))
		return 0;
	if (replica_leads(replica) && range.first > range.from && !may_skip(replica, &range))
		return 0;
	if (kind == REPLICA_FETCH_TAIL && weft__replication_may_truncate(replica, range.first))
		return 0;
	if (range.first > range.from && !may_deny(replica, peer, &range))
		return 0;
	if (range.first < range.to)
		*sent = (struct replica_span){sent->end ? MIN(sent->start, range.first) : range.first,
					      MAX(sent->end, range.to)};
	if (range.first > replica->log.end) /* those blocks may still be on their way here */
		replica->lacked_end = MAX(replica->lacked_end, range.first);
	replica->ops->send(replica->user, peer->status.recorder, &range);
	return range.to;
}

/* Takes note of a backup's fetch. Returns the entry for the end of the next range, or NULL if the backup can take none now. */
static uint64_t *pipeline_entry(const struct log_replica *replica, struct replica_peer *peer)
{
	const struct replica_fetch *fetch = &peer->status.fetches[REPLICA_FETCH_TAIL];
	struct replica_pipeline *pipeline = &peer->pipeline;
	/* During recovery, ranges on both sides of a hole cause an election, even if the backup takes none of them. */
	size_t depth = peer->status.flags & REPLICA_PIPELINING && !replica->is_recovering ? REPLICA_PIPELINE_MAX : 1;

	if (!replica_leads(replica) || !replica_shares_epoch(replica, peer) || !replica_is_running(replica, peer) ||
	    fetch->source != replica->recorder)
		return NULL;
	if (fetch->serial != peer->answered[REPLICA_FETCH_TAIL]) {
		/* A fetch without progress means that a range was lost. */
		if (fetch->from <= pipeline->asked || fetch->from >= pipeline->next)
			*pipeline = (struct replica_pipeline){.next = fetch->from};
		pipeline->asked = fetch->from;
		peer->answered[REPLICA_FETCH_TAIL] = fetch->serial;
	}
	for (size_t i = 0; i < depth; i++)
		if (pipeline->ends[i] <= pipeline->asked)
			return &pipeline->ends[i];
	return NULL;
}

static void answer(struct log_replica *replica, struct replica_peer *peer)
{
	const struct replica_fetch *hole = &peer->status.fetches[REPLICA_FETCH_HOLE];
	uint64_t *entry = pipeline_entry(replica, peer), end;

	if (hole->source == replica->recorder && hole->serial != peer->answered[REPLICA_FETCH_HOLE] &&
	    supply(replica, peer, REPLICA_FETCH_HOLE, hole->from, hole->limit))
		peer->answered[REPLICA_FETCH_HOLE] = hole->serial;
	if (entry && (end = supply(replica, peer, REPLICA_FETCH_TAIL, peer->pipeline.next, replica->log.end)))
		*entry = peer->pipeline.next = end;
}

void weft__replication_forward(struct log_replica *replica, uint64_t end,
			       bool (*send)(void *user, uint64_t recorder, const struct replica_range *range,
					    const void *block),
			       const void *block)
{
	const struct replica_range range = {replica->recorder, replica->config.view.epoch, REPLICA_FETCH_TAIL,
					    replica->log.end,  replica->log.end,           end};

	if (replica->is_disk_failing) /* or each retry would cause an election */
		return;
	REPLICA_FOR_EACH_PEER(peer, replica) {
		uint64_t *entry = pipeline_entry(replica, peer);

		if (entry && peer->pipeline.next == range.from &&
		    send(replica->user, peer->status.recorder, &range, block)) {
			*entry = peer->pipeline.next = end;
			replica->forwarded_end = end;
		}
	}
}

/* is_answerable: the source has something to send, so silence means that a message was lost. */
static void ask(struct log_replica *replica, enum replica_fetch_kind kind, struct replica_fetch next,
		bool is_answerable)
{
	struct replica_fetch *fetch = &replica->status.fetches[kind];

	if (!is_answerable)
		replica->fetched_ns[kind] = replica->now_ns;
	if (next.source == fetch->source && next.from == fetch->from &&
	    replica->now_ns < replica->fetched_ns[kind] + REFETCH_NS)
		return;
	next.serial = (fetch->serial ?: replica->incarnation + replica->now_ns) + 1;
	*fetch = next;
	replica->fetched_ns[kind] = replica->now_ns;
}

void weft__replication_transfer(struct log_replica *replica)
{
	const struct replica_view *view = &replica->config.view;
	const struct replica_peer *primary = view->incarnation ? weft__replication_peer(replica, view->primary) : NULL;
	const struct replica_hole *damage;
	struct replica_fetch repair = {0};

	REPLICA_FOR_EACH_PEER(peer, replica)
		if (replica_shares_epoch(replica, peer) && replica_is_running(replica, peer))
			answer(replica, peer);
	for (size_t i = replica->hole_count; i-- > 0;) {
		struct replica_hole *hole = &replica->holes[i];

		hole->start = MAX(hole->start, replica->log.start);
		if (hole->start >= hole->end)
			*hole = replica->holes[--replica->hole_count];
		else if (source_for(replica, hole))
			repair = (struct replica_fetch){source_for(replica, hole), 0, hole->start, hole->end};
	}
	damage = tail_damage(replica);
	if (damage && replica_is_running(replica, primary)) /* commits may wait for it */
		repair = (struct replica_fetch){view->primary, 0, damage->start, damage->end};
	ask(replica, REPLICA_FETCH_HOLE, repair, repair.source);
	if (primary)
		ask(replica, REPLICA_FETCH_TAIL, (struct replica_fetch){view->primary, .from = replica->log.end},
		    primary->status.end > replica->log.end);
}
