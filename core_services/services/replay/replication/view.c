/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Changes of the view. Backups elect a primary, and the primary commits and maintains the in-sync set.
 */
#include "replay/replication/replica.h"

#include <string.h>
#include <sys/param.h>

#define EPOCH_JUMP (UINT64_C(1) << 24) /* past the epochs that only forgotten recorders have seen */

static uint64_t count_of(const uint64_t ids[REPLICAS_MAX])
{
	uint64_t count = 0;

	while (count < REPLICAS_MAX && ids[count])
		count++;
	return count;
}

/* An epoch without a primary fences the last one: a replica that has entered it accepts no more blocks. */
void weft__replication_begin_election(struct log_replica *replica)
{
	replica->proposal = replica->config.view;
	replica->proposal.epoch++;
	replica->proposal.incarnation = 0;
}

/* Whether recorders that are no longer listed could have changed the saved view, unseen by those that are. */
static bool may_be_outdated(const struct replica_config *saved, const uint64_t listed[REPLICAS_MAX])
{
	const struct replica_view *view = &saved->view;
	uint64_t missing = 0, missing_in_sync = 0;

	for (size_t i = 0; i < REPLICAS_MAX && saved->recorders[i]; i++) {
		if (replica_is_listed(listed, saved->recorders[i]))
			continue;
		if (saved->recorders[i] == view->primary)
			return true;
		missing++;
		missing_in_sync += replica_is_listed(view->in_sync, saved->recorders[i]);
	}
	return missing && (!view->incarnation || missing_in_sync + view->quorum > count_of(view->in_sync));
}

static bool has_newer_config(const struct replica_status *a, const struct replica_status *b)
{
	if (a->saved_epoch != b->saved_epoch)
		return a->saved_epoch > b->saved_epoch;
	return a->saved_version != b->saved_version ? a->saved_version > b->saved_version : a->recorder < b->recorder;
}

/* Once all listed recorders wait for a view, the one that has saved the newest puts it back and begins an election. */
void weft__replication_create_view(struct log_replica *replica)
{
	const struct replica_config *config = &replica->config, *saved = &replica->log.config;
	struct replica_view *view = &replica->proposal;

	if (!replica_is_listed(config->recorders, replica->recorder))
		return;
	REPLICA_FOR_EACH_PEER(peer, replica)
		if (peer->status.recorder &&
		    (!replica_is_running(replica, peer) || peer->status.awaits_view != config->cluster ||
		     has_newer_config(&peer->status, &replica->status)))
			return;
	*view = !saved->version || (config->view.identity.id && config->view.epoch > saved->view.epoch) ? config->view
													: saved->view;
	view->cluster = config->cluster;
	view->epoch = MAX(view->epoch, config->view.epoch) + (view->identity.id ? EPOCH_JUMP : 1);
	view->incarnation = 0;
	if (!view->identity.id) {
		view->identity.id = view->incarnation = replica->incarnation;
		view->primary = view->in_sync[0] = replica->recorder;
		view->quorum = 1;
	} else if (!saved->version || !config->view.identity.id || may_be_outdated(saved, config->recorders)) {
		/* The election must be unclean. That includes a recording that was ended, since publishers went on. */
		view->primary = view->quorum = 0;
		/* A lost view may have made the same jump. The cluster's random id keeps their offsets apart. */
		if (config->view.identity.id)
			view->base += config->cluster % (16 * REPLICA_JUMP);
	}
}

static bool is_better(const struct replica_status *a, const struct replica_status *b)
{
	if (a->end != b->end)
		return a->end > b->end;
	if ((a->flags ^ b->flags) & REPLICA_DISK_FAILING)
		return b->flags & REPLICA_DISK_FAILING;
	return a->start != b->start ? a->start < b->start : a->recorder < b->recorder;
}

/* The highest offset that so many of the ends reach. */
static uint64_t nth_highest(const uint64_t ends[REPLICAS_MAX], uint64_t needed)
{
	uint64_t best = 0;

	for (size_t i = 0; i < REPLICAS_MAX; i++) {
		uint64_t count = 0;

		for (size_t j = 0; j < REPLICAS_MAX; j++)
			count += ends[j] >= ends[i];
		if (count >= needed)
			best = MAX(best, ends[i]);
	}
	return best;
}

/* The highest offset that can have been committed, if the listed replicas that are not in this epoch have reached absent_end. */
static uint64_t commit_bound(struct log_replica *replica, uint64_t absent_end)
{
	const struct replica_view *view = &replica->config.view;
	uint64_t ends[REPLICAS_MAX] = {0};

	for (size_t i = 0; i < REPLICAS_MAX && view->in_sync[i]; i++) {
		const struct replica_peer *peer = weft__replication_peer(replica, view->in_sync[i]);

		if (!peer) /* this replica, or a forgotten one, which may have had everything */
			ends[i] = replica->log.end;
		else
			ends[i] = replica_shares_epoch(replica, peer) ? peer->status.end : absent_end;
	}
	return MAX(nth_highest(ends, view->quorum), replica->log.commit);
}

/*
 * Whether blocks follow a hole that is not known to be committed, and none of them has reached a quorum. A quorum that ends with
 * the hole proves nothing, because a torn write leaves the same end as a block that was acknowledged.
 */
static bool has_uncommitted_successor(const struct log_replica *replica, const struct replica_hole *hole,
				      uint64_t bound)
{
	return MAX(hole->start, replica->log.commit) < hole->end && bound <= hole->end && hole->end < replica->log.end;
}

bool weft__replication_may_truncate(struct log_replica *replica, uint64_t offset)
{
	for (size_t i = 0; i < replica->hole_count; i++)
		if (replica->holes[i].end <= offset &&
		    has_uncommitted_successor(replica, &replica->holes[i], commit_bound(replica, 0)))
			return true;
	return false;
}

/* Where the log has to end, so that a hole is followed by no block that is known to be uncommitted. */
static uint64_t usable_end(struct log_replica *replica)
{
	uint64_t end = replica->log.end, bound = replica->hole_count ? commit_bound(replica, end) : end;

	for (size_t i = 0; i < replica->hole_count; i++)
		if (has_uncommitted_successor(replica, &replica->holes[i], bound))
			end = MIN(end, MAX(replica->holes[i].start, bound));
	return end;
}

static void propose_self(struct log_replica *replica, bool is_clean)
{
	uint64_t end = is_clean ? usable_end(replica) : replica->log.end;
	struct replica_view *view = &replica->proposal;
	size_t count = 0;

	*view = replica->config.view;
	view->epoch++;
	view->primary = replica->recorder;
	view->incarnation = replica->incarnation;
	if (!is_clean) {
		memcpy(view->in_sync, (uint64_t[REPLICAS_MAX]){replica->recorder}, sizeof view->in_sync);
		view->quorum = 1;
		view->base = MAX(view->base, end) + REPLICA_JUMP;
	}
	/* An election supersedes the earlier ones that began at the same offset or a later one. */
	while (count < REPLICA_HISTORY_MAX && view->history[count].epoch && view->history[count].start < end)
		count++;
	if (count == REPLICA_HISTORY_MAX) {
		view->oldest_epoch = view->history[0].epoch;
		memmove(view->history, view->history + 1, --count * sizeof *view->history);
	}
	memset(view->history + count, 0, (REPLICA_HISTORY_MAX - count) * sizeof *view->history);
	view->history[count] = (struct replica_election){view->epoch, end};
}

/* While the view has a primary this is a pre-vote, so that a backup that cannot win disturbs nobody. */
void weft__replication_elect(struct log_replica *replica)
{
	const struct replica_config *config = &replica->config;
	const struct replica_view *view = &config->view;
	uint64_t voters = 1, in_sync = replica_is_listed(view->in_sync, replica->recorder);
	bool is_best = true, has_quorum;

	if (weft__replication_has_primary(replica) || !replica_is_listed(config->recorders, replica->recorder))
		return;
	REPLICA_FOR_EACH_PEER(peer, replica) {
		if (!replica_is_running(replica, peer) || !replica_shares_epoch(replica, peer) ||
		    peer->status.flags & REPLICA_HAS_PRIMARY)
			continue;
		voters++;
		in_sync += replica_is_listed(view->in_sync, peer->status.recorder);
		is_best &= !is_better(&peer->status, &replica->status);
	}
	/* The voters then include a member of every quorum that can have committed. */
	has_quorum = in_sync + view->quorum > count_of(view->in_sync);
	if (!has_quorum && voters < count_of(config->recorders))
		return;
	if (view->incarnation)
		weft__replication_begin_election(replica);
	else if (is_best && (voters == weft__replication_running(replica) ||
			     replica->now_ns >= replica->epoch_ns + REPLICA_LAG_NS))
		propose_self(replica, has_quorum || replica_is_listed(config->recorders, view->primary));
}

/* A torn block of the primary is no copy while a backup may still supply it. */
static uint64_t intact_end(const struct log_replica *replica)
{
	uint64_t end = replica->log.end;

	for (size_t at = 0; at < replica->hole_count; at++) {
		const struct replica_hole *hole = &replica->holes[at];
		uint64_t start = MAX(hole->start, replica->log.commit);

		for (size_t i = 0; start < hole->end && i < REPLICAS_MAX; i++)
			if (replica_shares_epoch(replica, &replica->peers[i]) && replica->peers[i].status.end > start &&
			    !(hole->lacking & 1u << i))
				end = MIN(end, start);
	}
	return end;
}

/* The highest offset that so many members of the view's in-sync set have reached. */
static uint64_t reached_by(struct log_replica *replica, const struct replica_view *view, uint64_t needed)
{
	uint64_t ends[REPLICAS_MAX] = {0};

	for (size_t i = 0; i < REPLICAS_MAX && view->in_sync[i]; i++) {
		const struct replica_peer *peer = weft__replication_peer(replica, view->in_sync[i]);

		if (view->in_sync[i] == replica->recorder)
			ends[i] = intact_end(replica);
		else if (peer && replica_shares_epoch(replica, peer))
			ends[i] = MIN(peer->status.flags & REPLICA_DAMAGED_TAIL ? peer->status.commit
										: peer->status.end,
				      replica->log.end);
	}
	return nth_highest(ends, needed);
}

/* Any listed replica may win the next election. With a smaller quorum, it could not tell that a damaged block is uncommitted. */
bool weft__replication_may_pipeline(const struct log_replica *replica)
{
	REPLICA_FOR_EACH_PEER(peer, replica)
		if (peer->status.recorder && !(peer->status.flags & REPLICA_PIPELINING))
			return false;
	return replica_leads(replica) && !replica->is_recovering && !replica->is_disk_failing &&
	       replica->forwarded_end <= replica->log.end &&
	       replica->config.view.quorum >= MAX(replica->config.copies, 2);
}

static bool keeps_up(struct log_replica *replica, struct replica_peer *peer)
{
	bool is_level = replica_shares_epoch(replica, peer) && peer->status.end >= replica->log.commit;

	if (replica_shares_epoch(replica, peer) && peer->status.end >= peer->goal) {
		peer->goal = replica->log.end;
		peer->caught_up_ns = peer->heard_ns;
	}
	return peer->heard_ns && replica->now_ns < peer->caught_up_ns + REPLICA_LAG_NS &&
	       (!(peer->status.flags & REPLICA_DISK_FAILING) || peer->status.end >= replica->log.end) &&
	       (is_level || replica_is_listed(replica->config.view.in_sync, peer->status.recorder));
}

static void review_in_sync(struct log_replica *replica)
{
	const struct replica_config *config = &replica->config;
	struct replica_view view = config->view;
	uint64_t count = 0, kept = 0, writable_backups = 0, before = count_of(view.in_sync);

	memset(view.in_sync, 0, sizeof view.in_sync);
	for (size_t i = 0; i < REPLICAS_MAX && config->recorders[i]; i++) {
		struct replica_peer *peer = weft__replication_peer(replica, config->recorders[i]);

		if (peer && !keeps_up(replica, peer))
			continue;
		view.in_sync[count++] = config->recorders[i];
		writable_backups += peer && !(peer->status.flags & REPLICA_DISK_FAILING);
		kept += replica_is_listed(config->view.in_sync, config->recorders[i]);
	}
	/* With a quorum of one, no backup could know that it has everything, so none could take over. */
	view.quorum = MIN(count, MAX(config->copies, 2));
	/* Too small a set commits nothing, and would only keep the removed members from being elected. */
	if (replica->proposal.epoch || (kept < before && count < config->copies))
		return;
	if (kept < MAX(before, count) || view.quorum != config->view.quorum) {
		if (reached_by(replica, &view, view.quorum) >= MAX(replica->log.commit, replica->inherited_end))
			replica->proposal = view;
	} else if (replica->is_disk_failing && writable_backups >= config->copies &&
		   replica->log.commit == replica->log.end) {
		weft__replication_begin_election(replica);
	}
}

static bool is_lacked_by_all(const struct log_replica *replica, const struct replica_hole *hole)
{
	for (size_t i = 0; i < REPLICAS_MAX; i++)
		if (replica->peers[i].status.recorder && !(hole->lacking & 1u << i))
			return false;
	return true;
}

bool weft__replication_end_recovery(struct log_replica *replica)
{
	bool needs_fence = false;

	for (size_t i = 0; i < replica->hole_count; i++) {
		const struct replica_hole *hole = &replica->holes[i];

		if (hole->end <= replica->checkpoint)
			continue;
		if (!is_lacked_by_all(replica, hole))
			return false;
		needs_fence |= weft__replication_may_have_sent(replica, hole->start, hole->end);
	}
	if (needs_fence && !replica->proposal.epoch)
		weft__replication_begin_election(replica);
	replica->is_recovering = needs_fence;
	return !needs_fence;
}

void weft__replication_lead(struct log_replica *replica)
{
	const struct replica_view *view = &replica->config.view, *next = &replica->proposal;
	uint64_t commit = reached_by(replica, view, MAX(view->quorum, replica->config.copies));

	if (next->epoch) /* the store may hold either view */
		commit = MIN(commit, reached_by(replica, next, next->quorum));
	for (size_t i = 0; i < replica->hole_count; i++) { /* the backups' copies of a damaged block may all be torn */
		const struct replica_hole *hole = &replica->holes[i];

		if (hole->end > replica->inherited_end || weft__replication_may_truncate(replica, hole->end))
			commit = hole->end > replica->log.commit ? MIN(commit, hole->start) : commit;
	}
	replica->log.commit = MAX(replica->log.commit, commit);
	/* A block that is damaged before its commit cannot be copied. Publishers send it again to the next primary. */
	for (size_t i = 0; i < replica->hole_count && !next->epoch; i++)
		if (replica->holes[i].end > MAX(replica->log.commit, replica->inherited_end))
			weft__replication_begin_election(replica);
	if (usable_end(replica) < replica->log.end && !weft__replication_is_repairing(replica) && !next->epoch)
		weft__replication_begin_election(replica);
	/* Backups may have a block that this log lacks, and no other may take its offset in this epoch. */
	if (replica->forwarded_end > replica->log.end && !next->epoch)
		weft__replication_begin_election(replica);
	review_in_sync(replica);
}
