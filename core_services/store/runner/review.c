/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a member looks at now and then, and at once when something has changed: how it is, and what follows from that.
 */
#include "runner/runner.h"
#include "state/store.h"

#include <inttypes.h>
#include <time.h>
#include <weft/raft.h>
#include <weft_internal/idle.h>

#define PERIOD_NS (250 * RUNNER_MS)
#define HURRIED_NS (10 * RUNNER_MS)
/* Without a leader, or behind it, for so long it is still current: an election does not make each read fail. */
#define CURRENT_NS (1000 * RUNNER_MS)

static bool has_stood_still(const struct replica *replica)
{
	return replica->status_ns && weft_worker_renew_now(replica->worker) > replica->status_ns + CURRENT_NS;
}

bool weft__replica_is_current(const struct replica *replica)
{
	return replica->current && !replica->failed && !has_stood_still(replica);
}

enum weft_member_phase weft__replica_phase(const struct replica *replica)
{
	if (replica->failed)
		return WEFT_MEMBER_FAILED;
	if (replica->drain_end_ns)
		return replica->drained ? WEFT_MEMBER_DRAINED : WEFT_MEMBER_DRAINING;
	if (!replica->raft)
		return WEFT_MEMBER_JOINING;
	return replica->current ? WEFT_MEMBER_SERVING : WEFT_MEMBER_SEEKING;
}

void weft__review_soon(struct replica *replica)
{
	if (!replica->failed)
		weft_timer_set(replica->worker, &replica->review, 0);
}

/* Under load there may always be more to apply: it keeps up if it reaches each goal in time. */
static bool keeps_up(struct replica *replica, uint64_t now_ns)
{
	const struct raft_status *status = &replica->status;
	bool in_time = !replica->behind_ns || now_ns - replica->behind_ns < CURRENT_NS;
	/* Before an entry of its own term is committed, not even the leader knows how far the log is. */
	bool follows = status->leader && replica->applied_term == status->term && replica->joining.was_admitted;

	if (follows && status->applied_index >= status->leader_commit_index) {
		replica->behind_ns = 0;
		return true;
	}
	if (replica->behind_ns && !(follows && status->applied_index >= replica->goal_index))
		return replica->current && in_time;
	replica->behind_ns = now_ns;
	replica->goal_index = status->leader_commit_index;
	return replica->current && in_time;
}

static const char *why_not_current(const struct replica *replica)
{
	if (!replica->status.leader)
		return "hears no leader";
	return replica->status_ns < weft__replica_lease_end_ns(replica) ? "is behind its leader"
									: "cannot renew its lease";
}

void weft__review_status(struct replica *replica, uint64_t now_ns)
{
	const struct raft_status before = replica->status, *status = &replica->status;
	bool was_current = replica->current, has_new_leader, has_lease;

	weft__raft_status(replica->raft, &replica->status);
	if (!was_current) /* the check takes a lock, so a member that serves leaves it to the periodic review */
		weft__superseded_check_certificate(replica);
	/* Heartbeats that have waited for us prove nothing: only a read that begins now does. */
	if (has_stood_still(replica)) {
		weft_log(WEFT_LOG_WARN, "member", "%s has stalled for %" PRIu64 " ms: give it a core of its own",
			 replica->self.name, (weft_worker_now(replica->worker) - replica->status_ns) / RUNNER_MS);
		replica->doubt_ticket = weft__pending_ticket(&replica->pending);
		replica->stirred = true;
	}
	replica->status_ns = weft_worker_now(replica->worker);
	has_lease = replica->mirroring.is_mirror && weft__mirroring_review(replica);
	replica->current = (replica->mirroring.is_mirror ? has_lease : keeps_up(replica, now_ns)) &&
			   !replica->doubt_ticket && !replica->peers.is_offline &&
			   weft__member_lease_holds(replica, replica->status_ns);
	has_new_leader = status->leader && (status->leader != before.leader || status->term != before.term);
	if (has_new_leader) {
		weft_log(WEFT_LOG_INFO, "member", "%s: the leader of term %" PRIu64 " is %s", replica->self.name,
			 status->term, weft__post_name(replica, status->leader));
		weft__requests_repeat(replica);
	}
	if (was_current && !replica->current && !replica->doubt_ticket && !replica->peers.is_offline)
		weft_log(WEFT_LOG_WARN, "member", "%s %s: it refuses all but stale reads; see `weft raft status`",
			 replica->self.name, why_not_current(replica));
	else if (!was_current && replica->current)
		weft_log(WEFT_LOG_INFO, "member", "%s serves, from entry %" PRIu64, replica->self.name,
			 status->applied_index);
	if (!was_current && replica->current && replica->opts.role == WEFT_MEMBER_MIRROR &&
	    weft__roles_level(weft__replica_membership(replica)) < FEATURE_LEVEL_MIRRORS &&
	    !replica->mirroring.is_mirror)
		weft_log(WEFT_LOG_WARN, "member",
			 "%s serves as a client until all voters support mirrors: upgrade them", replica->self.name);
	if (was_current != replica->current || status->leader != before.leader)
		weft__front_changed(replica->front);
	if (was_current != replica->current || has_new_leader || (status->durable_index && !before.durable_index))
		weft__joining_hurry(replica);
	if (status->may_change && !before.may_change)
		weft__review_soon(replica);
}

static void tell_trouble(struct replica *replica)
{
	static const uint8_t of_disk[] = {
		[STORAGE_WELL] = WEFT_RAFT_WELL,
		[STORAGE_SLOW] = WEFT_RAFT_DISK_SLOW,
		[STORAGE_FULL] = WEFT_RAFT_DISK_FULL,
		[STORAGE_FAILING] = WEFT_RAFT_DISK_FAILING,
	};
	uint8_t trouble = replica->drain_end_ns ? WEFT_RAFT_DRAINING
						: of_disk[weft__storage_status(replica->storage)->health];

	weft__mirror_set_unready(replica->mirroring.protocol, replica->starting || replica->drain_end_ns);
	if (!trouble && replica->starting)
		trouble = RAFT_STARTING;
	if (trouble != replica->trouble)
		weft__replica_step(replica, &(struct raft_event){RAFT_TROUBLE, .number = trouble});
	replica->trouble = trouble;
}

static void log_quota(struct replica *replica)
{
	const struct store *store = weft__state_store(replica->state);
	struct store_usage usage = weft__store_usage(store);

	if (weft__store_is_full(store) == replica->quota_is_full)
		return;
	replica->quota_is_full = !replica->quota_is_full;
	if (replica->quota_is_full)
		weft_log(WEFT_LOG_WARN, "member",
			 "the quota is full: %" PRIu64 " of %" PRIu64
			 " bytes are used; delete keys, or raise it with `weft config limits --quota`",
			 usage.used_bytes, usage.quota_bytes);
	else
		weft_log(WEFT_LOG_INFO, "member", "the quota has room again: %" PRIu64 " of %" PRIu64 " bytes are used",
			 usage.used_bytes, usage.quota_bytes);
}

/* Links that may be needed at any moment: a leader's to all, and those to voters, who may lead next. */
static void keep_links(struct replica *replica)
{
	const struct raft_membership *membership = weft__replica_membership(replica);

	for (const struct raft_member *member = membership->members; member < membership->members + membership->count;
	     member++) {
		struct peer *peer = member->voter || weft__replica_leads(replica) ? weft__post_member(replica, member)
										  : NULL;

		if (peer && weft__replica_leads(replica)) { /* whose membership is the newest */
			peer->id = member->id;
			peer->is_removed = false;
		}
	}
}

static bool has_successor(const struct replica *replica)
{
	struct cluster_roster roster;

	weft__leading_roster(replica, &roster);
	for (unsigned int i = 0; i < roster.membership->count; i++)
		if (roster.membership->members[i].voter && roster.membership->members[i].id != replica->self.id &&
		    roster.progress[i].answers && roster.progress[i].trouble != WEFT_RAFT_DRAINING)
			return true;
	return false;
}

static bool drain(struct replica *replica, uint64_t now_ns)
{
	if (now_ns >= replica->drain_end_ns || !replica->current)
		return true;
	if (weft__replica_leads(replica) && has_successor(replica)) {
		if (!replica->status.transferring)
			weft__replica_step(replica, &(struct raft_event){.type = RAFT_TRANSFER});
		return false;
	}
	/* Its vote may be needed for the successor. */
	if (!replica->status.leader)
		return now_ns - replica->behind_ns > replica->raft_opts.election_ns;
	return !replica->pending.count;
}

void weft__review(struct weft_timer *timer, void *user)
{
	struct replica *replica = user;
	uint64_t now_ns = weft_worker_renew_now(replica->worker),
		 next_ns = weft__period_end_ns(replica->worker, PERIOD_NS, weft_node_incarnation(replica->node));
	struct timespec wall;

	if (replica->failed)
		return;
	clock_gettime(CLOCK_REALTIME, &wall);
	replica->wall_offset_ns = (uint64_t)wall.tv_sec * 1000 * RUNNER_MS + (uint64_t)wall.tv_nsec - now_ns;
	weft__requests_review(replica, now_ns);
	if (replica->raft) {
		weft__superseded_check_certificate(replica);
		weft__review_status(replica, now_ns);
		weft__replica_assert_invariants(replica);
		now_ns = weft_worker_now(replica->worker);
		tell_trouble(replica);
		log_quota(replica);
		if (!replica->mirroring.is_mirror)
			keep_links(replica);
		weft__gap_review(replica, now_ns);
		weft__snapshots_review(replica, now_ns);
		weft__leading_review(replica, now_ns);
	}
	if (replica->drain_end_ns) {
		replica->drained |= drain(replica, now_ns);
		next_ns = now_ns + HURRIED_NS;
	} else {
		weft__joining_review(replica, now_ns);
		if (!weft__joining_is_over(replica) && replica->joining.greet_ns < next_ns)
			next_ns = replica->joining.greet_ns;
	}
	weft__peers_prune(&replica->peers);
	weft__peers_check_links(&replica->peers);
	replica->stirred = true;
	if (!weft_timer_is_set(timer))
		weft_timer_set(replica->worker, timer, next_ns);
}
