/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member that is not where it wants to be greets all that it knows, ever less often; a new one may begin the cluster.
 */
#include "runner/runner.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <weft/hash.h>
#include <weft_internal/backoff.h>
#include <weft_internal/upgrade.h>

#define PAUSE_MIN_NS (5 * RUNNER_MS)
#define PAUSE_MAX_NS (500 * RUNNER_MS)
#define SEEDS_NS (2000 * RUNNER_MS)     /* that founders wait for silent seeds, which may know of a cluster */
#define FIRST_SEED_NS (500 * RUNNER_MS) /* for which one seed is asked alone */
#define SEEDS_FIRST 4u
#define SEEDS_DOUBLE_NS (750 * RUNNER_MS)
#define NEWCOMER_PAUSE_MIN_NS (50 * RUNNER_MS)
#define NEWCOMER_PAUSE_MAX_NS (4000 * RUNNER_MS)
#define SLOW_NAME_NS \
	(3000 * RUNNER_MS) /* a seed that starts late answers sooner, or the attempt would have timed out */
#define ABSENCE_MIN_NS (4000 * RUNNER_MS)
#define ABSENCE_MAX_NS (32000 * RUNNER_MS)
#define BACKOFFS_MAX 5 /* so that a slow network cannot keep a member out */
#define HINDERED_NS (3000 * RUNNER_MS)

bool weft__joining_is_over(const struct replica *replica)
{
	const struct raft_member *record, *leader;
	struct raft_member wanted;

	if (replica->mirroring.is_mirror)
		return weft__mirroring_is_settled(replica);
	if (!replica->current)
		return false;
	record = weft__raft_membership_find(weft__raft_membership(replica->raft), replica->self.id);
	if (!record)
		return false;
	leader = weft__raft_membership_find(weft__raft_membership(replica->raft), replica->status.leader);
	wanted = replica->self;
	if (leader && !weft__level_of(leader)) /* it would not record these */
		wanted.flags = (uint16_t)((wanted.flags & ~ROLE_LEVEL_1_MASK) | (record->flags & ROLE_LEVEL_1_MASK));
	return weft__roles_match(record, &wanted);
}

bool weft__replica_is_removed(const struct replica *replica)
{
	return replica->joining.is_removed;
}

void weft__joining_hurry(struct replica *replica)
{
	replica->joining.greet_ns = 0;
	replica->joining.pause_mean_ns = 0;
	weft__review_soon(replica);
}

/* One reason stands for as long as it is given again: so several do not take turns in the log. */
void weft__joining_hindered(struct replica *replica, const char *format, ...)
{
	struct joining *joining = &replica->joining;
	char text[sizeof joining->hindrance];
	va_list arguments;

	va_start(arguments, format);
	vsnprintf(text, sizeof text, format, arguments);
	va_end(arguments);
	if (!joining->hindrance[0]) {
		strcpy(joining->hindrance, text);
		weft_log(WEFT_LOG_WARN, "member", "%s waits: %s", replica->self.name, text);
	}
	if (strcmp(joining->hindrance, text) == 0)
		joining->hindered_ns = weft_worker_now(replica->worker);
}

static bool is_backer(const struct founding *founding, uint64_t id)
{
	for (unsigned int i = 0; i < founding->backer_count; i++)
		if (founding->backers[i].id == id)
			return true;
	return false;
}

static void begin_cluster(struct replica *replica)
{
	struct raft_membership founders = {1, {replica->self}};
	unsigned int format = FORMAT_CURRENT;

	WEFT_LIST_FOR_EACH(at, &replica->peers.all) {
		const struct raft_member *said = &PEER_OF(at)->said;

		if (founders.count < replica->opts.founders && is_backer(&replica->joining.founding, said->id) &&
		    !weft__raft_membership_find(&founders, said->id)) {
			founders.members[founders.count++] = *said;
			format = MIN(format, PEER_OF(at)->format);
		}
	}
	if (founders.count < replica->opts.founders) /* one has started again since, as another */
		return;
	for (unsigned int i = 0; i < founders.count; i++)
		founders.members[i].voter = true;
	weft__replica_enter(replica, weft__group_make(weft_hash_u64(replica->self.id), format), &founders);
}

const char *weft__joining_missing_founder(const struct replica *replica)
{
	const struct raft_membership *founders;

	if (replica->status.term > 1 || !weft__joining_is_founder(replica))
		return NULL;
	founders = weft__raft_membership(replica->raft);
	for (const struct raft_member *each = founders->members; each < founders->members + founders->count; each++) {
		const struct peer *peer = weft__peers_named(&replica->peers, each->name);

		if (each->id != replica->self.id && !(peer && peer->has_group && peer->said.id == each->id))
			return each->name;
	}
	return NULL;
}

bool weft__joining_is_founder(const struct replica *replica)
{
	return replica->raft && !((replica->raft_opts.group ^ weft_hash_u64(replica->self.id)) & ~GROUP_TAG_MASK);
}

/* Mirrors that only want a parent know no other leader, and their answers would keep a link to each of them open. */
bool weft__joining_ignores(const struct replica *replica, const struct peer *peer)
{
	return !replica->mirroring.is_mirror && weft_worker_now(replica->worker) > peer->expires_ns;
}

static bool is_newcomer(const struct peer *peer)
{
	return peer->greeted_ns && !peer->is_founder && !peer->was_admitted && !peer->id;
}

/*
 * Only founders are in a race. Others wait for each answer before they ask again, and once they hear a leader they ask nobody else,
 * so that a crowd of newcomers leaves the few members that admit them time to do it.
 */
static bool is_worth_greeting(const struct replica *replica, const struct peer *peer, uint64_t now_ns)
{
	bool races = replica->opts.founders && replica->status.term <= 1;

	if (weft__joining_ignores(replica, peer))
		return false;
	if (is_newcomer(peer) && now_ns < peer->asked_ns + peer->pause_ns)
		return false;
	if (!races && weft__peer_owes_reply(peer))
		return false;
	if (races || now_ns >= peer->asked_ns + PAUSE_MAX_NS)
		return true;
	if (replica->status.leader && !replica->mirroring.is_mirror)
		return peer->id == replica->status.leader;
	return peer->greeted_ns >= peer->asked_ns && (peer->is_founder || peer->was_admitted || !peer->greeted_ns);
}

static void greet_peers(struct replica *replica, uint64_t now_ns)
{
	WEFT_LIST_FOR_EACH(at, &replica->peers.all) {
		struct peer *peer = PEER_OF(at);

		if (!is_worth_greeting(replica, peer, now_ns))
			continue;
		peer->asked_ns = now_ns;
		if (is_newcomer(peer))
			peer->pause_ns = weft__backoff_next(&peer->pause_mean_ns, NEWCOMER_PAUSE_MIN_NS,
							    NEWCOMER_PAUSE_MAX_NS, peer->said.id + now_ns);
		weft__greet(replica, peer);
	}
}

/* Discovery may give every host all others as seeds, and each costs a link. A founder must ask them all; others start with one. */
static unsigned int seed_limit(const struct replica *replica, uint64_t now_ns)
{
	uint64_t waited_ns = now_ns - MIN(replica->joining.settled_ns + weft__peers_slack_ns(&replica->peers), now_ns);

	if (replica->opts.founders)
		return SEEDS_MAX;
	return waited_ns < FIRST_SEED_NS ? 1 : SEEDS_FIRST << MIN(waited_ns / SEEDS_DOUBLE_NS, 8);
}

/*
 * Hosts that start together would take the CPU that the voters need to elect a leader and admit them. So a newcomer whose first
 * handshake is slow closes its links and returns later. Silence is no reason for that: the seeds may just start later.
 */
bool weft__joining_backs_off(struct replica *replica)
{
	struct joining *joining = &replica->joining;
	struct peers *peers = &replica->peers;
	uint64_t now_ns = weft_worker_now(replica->worker), random = weft_hash_u64(replica->self.id + now_ns);
	uint64_t name_ns = weft__seeds_collect(&joining->seeds, peers), pause_ns;

	if (replica->opts.founders || joining->was_admitted || replica->status.leader || replica->mirroring.is_mirror)
		return false;
	if (now_ns < joining->resume_ns)
		return true;
	if (name_ns < SLOW_NAME_NS || joining->backoffs == BACKOFFS_MAX)
		return false;
	pause_ns = weft__backoff_next(&joining->absence_mean_ns, ABSENCE_MIN_NS, ABSENCE_MAX_NS, random);
	weft_log(WEFT_LOG_INFO, "member", "%s waits for %u ms, because its seeds are overloaded", replica->self.name,
		 (unsigned int)(pause_ns / RUNNER_MS));
	joining->backoffs++;
	joining->settled_ns = joining->resume_ns = now_ns + pause_ns;
	weft__seeds_withdraw(&joining->seeds, peers, random);
	return true;
}

void weft__joining_review(struct replica *replica, uint64_t now_ns)
{
	struct joining *joining = &replica->joining;
	bool heard_all, is_over = weft__joining_is_over(replica);

	if (weft__clone_review(replica, now_ns))
		return;
	joining->is_removed &= !replica->current;
	joining->is_duplicate &= !replica->current;
	if (is_over || now_ns > joining->hindered_ns + HINDERED_NS)
		joining->hindrance[0] = 0;
	if (is_over) {
		joining->settled_ns = now_ns;
		if (!weft__fork_review(replica, now_ns))
			weft__seeds_rest(&joining->seeds);
		return;
	}
	if (weft__joining_backs_off(replica)) {
		joining->greet_ns = joining->resume_ns;
		return;
	}
	if (weft__mirroring_defers_seeds(replica)) {
		uint64_t random = weft_hash_u64(replica->self.id + now_ns);

		joining->settled_ns = joining->hindered_ns = now_ns;
		joining->greet_ns = now_ns + PAUSE_MAX_NS;
		replica->peers.rtt_ns = replica->peers.last_rtt_ns = 0; /* or its slack could outlast the next turn */
		weft__seeds_withdraw(&joining->seeds, &replica->peers, random);
		joining->seeds.first = (unsigned int)(random % SEEDS_MAX); /* a turn may not reach them all */
		return;
	}
	heard_all = weft__seeds_sow(&joining->seeds, &replica->peers, seed_limit(replica, now_ns)) &&
		    (joining->seeds.count || !replica->opts.expects_seeds);
	if (!replica->raft && weft__founding_tick(&joining->founding, now_ns) && now_ns >= joining->hold_ns &&
	    (heard_all || now_ns > joining->began_ns + SEEDS_NS)) {
		begin_cluster(replica);
		if (replica->raft && replica->opts.founders == 1)
			weft__fork_note_founding(replica, heard_all);
	}
	if (now_ns < joining->greet_ns)
		return;
	greet_peers(replica, now_ns);
	weft__own_name_check(replica);
	joining->greet_ns = now_ns + weft__backoff_next(&joining->pause_mean_ns, PAUSE_MIN_NS, PAUSE_MAX_NS,
							replica->self.id + now_ns);
}
