/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A lone founder cannot tell a lost disk from its first start, and a first start must not wait for hosts that come later. So it
 * founds a cluster, and fences itself if it then meets another of the same name that a seed belongs to, or that lists it as a member.
 * Any other stranger proves nothing. Once members have joined, the new cluster is probably intended, so a host that returns with an
 * old disk only causes the problem that every refused peer raises. A marker records across restarts that none has joined yet. Without
 * it, the other cluster may as well be an abandoned one, so the founder stops only for a leader that still counts it as a member.
 * A seed counts only until the founder restarts, because a seed that has founded a cluster meanwhile looks the same.
 */
#include "raft/message.h"
#include "runner/runner.h"

#include <string.h>
#include <weft/problem.h>
#include <weft_internal/superseded.h>

#define ASK_NS (500 * RUNNER_MS)
#define ASK_AGAIN_NS (10000 * RUNNER_MS) /* after an answer, to keep that problem raised */
#define ADVICE \
	"it has founded a second cluster: replace the setting founders with seeds, and run `weft repair --discard-log`; to keep this cluster instead, remove founders, and delete forked-* in data_dir"

static bool is_lone_founder(const struct replica *replica)
{
	return replica->opts.founders == 1 && weft__joining_is_founder(replica) &&
	       weft__raft_membership(replica->raft)->count == 1;
}

static bool is_seed(const struct replica *replica, const struct peer *peer)
{
	const struct seeds *seeds = &replica->joining.seeds;

	for (const struct seed *seed = seeds->all; seed < seeds->all + seeds->count; seed++)
		if (strcmp(seed->name, peer->name) == 0)
			return true;
	return false;
}

/* Raft's messages go only to members, but lack the cluster's name. The answer to a greeting has it. */
void weft__fork_hear_raft(struct replica *replica, const char *name, const void *data, size_t len_bytes)
{
	struct raft_message message;
	struct peer *peer;

	if (!weft__joining_is_founder(replica) || weft__raft_message_decode(data, len_bytes, &message) < 0 ||
	    message.head.group == replica->raft_opts.group)
		return;
	peer = weft__peers_want(&replica->peers, name, false);
	if (!peer)
		return;
	if (peer->foreign_role == FOREIGN_NONE)
		weft__review_soon(replica);
	peer->foreign_role = message.head.type == RAFT_MSG_APPEND ? FOREIGN_LEADER : FOREIGN_MEMBER;
}

/* Without a disk it was meant to lose its state, so only a cluster that still serves is a reason to stop. */
static bool proves_fork(const struct replica *replica, const struct peer *peer)
{
	if (!replica->opts.data_dir || replica->joining.founded == FOUNDED_EARLIER)
		return peer->foreign_role == FOREIGN_LEADER;
	return peer->foreign_role != FOREIGN_NONE ||
	       (replica->joining.founded == FOUNDED_SEEDS_SILENT && is_seed(replica, peer));
}

static void fence(struct replica *replica)
{
	weft__replica_go_offline(replica, CLONE_REFUSED, ADVICE);
	weft_problem_raise(WEFT_PROBLEM_CRITICAL, "host", replica->self.name, WEFT_NEVER,
			   "has founded a second cluster, and is offline: see `weft status` there");
}

static bool fence_if_forked(struct replica *replica, const struct peer *peer)
{
	if (!peer->has_other_group || !is_lone_founder(replica) || !proves_fork(replica, peer))
		return false;
	weft_log(WEFT_LOG_ERROR, "member",
		 "%s stops, because %s belongs to another cluster named %s, which lacks the changes made here",
		 replica->self.name, peer->name, replica->opts.cluster);
	fence(replica);
	weft__marker_save(replica, MARKER_FORKED, replica->raft_opts.group);
	return true;
}

void weft__fork_hear_greeting(struct replica *replica, struct peer *peer, const Pb__PeerMessage *message)
{
	peer->has_other_group = replica->raft && message->group && message->group != replica->raft_opts.group &&
				strcmp(message->cluster, replica->opts.cluster) == 0;
	(void)fence_if_forked(replica, peer);
}

/* Returns whether some have yet to answer. A seed may have greeted before its address was known to lead to it. */
static bool ask_seeds(struct replica *replica)
{
	struct joining *joining = &replica->joining;

	(void)weft__seeds_collect(&joining->seeds, &replica->peers);
	WEFT_LIST_FOR_EACH(at, &replica->peers.all)
		if (fence_if_forked(replica, PEER_OF(at)))
			return false;
	if (weft__seeds_sow(&joining->seeds, &replica->peers, SEEDS_MAX) &&
	    (joining->seeds.count || !replica->opts.expects_seeds))
		joining->founded = FOUNDED_SEEDS_HEARD;
	return joining->founded == FOUNDED_SEEDS_SILENT;
}

void weft__fork_note_founding(struct replica *replica, bool has_heard_seeds)
{
	replica->joining.founded = has_heard_seeds ? FOUNDED_SEEDS_HEARD : FOUNDED_SEEDS_SILENT;
	if (weft__marker_create(replica, MARKER_ALONE, replica->raft_opts.group) < 0)
		weft_log(WEFT_LOG_WARN, "member", "%s; remove the setting founders before weftd restarts",
			 weft_last_error());
	if (!has_heard_seeds)
		weft_log(
			WEFT_LOG_WARN, "member",
			"founded a cluster although seeds have not answered: it will stop if they turn out to have one");
}

bool weft__fork_review(struct replica *replica, uint64_t now_ns)
{
	bool asks_seeds;

	if (!weft__joining_is_founder(replica))
		return false;
	/* For good, since a member that leaves may found a cluster of its own. */
	if (!is_lone_founder(replica) && replica->joining.founded != FOUNDED_EARLIER) {
		replica->joining.founded = FOUNDED_EARLIER;
		weft__marker_remove(replica, MARKER_ALONE, replica->raft_opts.group);
	}
	asks_seeds = replica->joining.founded == FOUNDED_SEEDS_SILENT && replica->opts.data_dir && ask_seeds(replica);
	if (replica->peers.is_offline)
		return false;
	WEFT_LIST_FOR_EACH(at, &replica->peers.all) {
		struct peer *peer = PEER_OF(at);
		bool has_answered = peer->asked_ns && peer->greeted_ns >= peer->asked_ns;

		if (peer->foreign_role == FOREIGN_NONE && !(asks_seeds && !peer->greeted_ns))
			continue;
		if (!peer->outlets[PEER_TALK].ready || now_ns < peer->asked_ns + (has_answered ? ASK_AGAIN_NS : ASK_NS))
			continue;
		peer->asked_ns = now_ns;
		weft__greet(replica, peer);
	}
	return asks_seeds;
}

bool weft__fork_restore(struct replica *replica)
{
	if (replica->raft && weft__marker_exists(replica, MARKER_ALONE, replica->raft_opts.group))
		replica->joining.founded = FOUNDED_SEEDS_HEARD;
	if (!replica->raft || !weft__marker_exists(replica, MARKER_FORKED, replica->raft_opts.group))
		return false;
	fence(replica);
	return true;
}
