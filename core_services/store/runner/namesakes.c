/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Who greets under a member's name with another id is that member, back without its memory, or a duplicate. Only time tells
 * which: it is a duplicate if the member is heard afterwards. Nothing that it says is noted as the member's.
 */
#include "runner/runner.h"

#include <inttypes.h>
#include <weft/problem.h>

#define LAST_WORDS_NS (500 * RUNNER_MS) /* for so long what a dead member has sent may still arrive */

const struct namesake *weft__namesakes_heir(const struct peer *peer, uint64_t now_ns)
{
	for (const struct namesake *each = peer->namesakes; each < peer->namesakes + PEER_NAMESAKES_MAX; each++)
		if (each->applies && !each->is_duplicate && now_ns <= each->greeted_ns + RUNNER_APPLIES_NS)
			return each;
	return NULL;
}

static bool is_namesake(const struct replica *replica, const struct peer *peer, const Pb__Greeting *greeting)
{
	const struct raft_member *member = replica->raft
						   ? weft__roles_named(weft__raft_membership(replica->raft), peer->name)
						   : NULL;

	if (!member) /* the name may have been freed for another */
		return greeting->is_duplicate && !greeting->is_answer &&
		       weft__namesakes_heir(peer, weft_worker_now(replica->worker));
	/* One that was admitted may be of a membership that a follower has yet to learn. */
	return member->id != greeting->id && (!greeting->was_admitted || weft__replica_leads(replica));
}

static struct namesake *find_or_add(struct peer *peer, uint64_t id, uint64_t now_ns)
{
	struct namesake *oldest = peer->namesakes;

	for (struct namesake *each = peer->namesakes; each < peer->namesakes + PEER_NAMESAKES_MAX; each++) {
		if (each->id == id)
			return each;
		if (each->greeted_ns < oldest->greeted_ns)
			oldest = each;
	}
	*oldest = (struct namesake){.id = id, .first_ns = now_ns};
	return oldest;
}

/* Before there is a cluster no id has a right to a name. Of two that keep greeting, the one that came later is turned away. */
static const struct namesake *hear_as_founder(struct replica *replica, struct peer *peer, const Pb__Greeting *greeting)
{
	uint64_t now_ns = weft_worker_renew_now(replica->worker);
	struct namesake *heard = find_or_add(peer, greeting->id, now_ns);

	heard->greeted_ns = now_ns;
	heard->is_duplicate = false;
	for (const struct namesake *each = peer->namesakes; each < peer->namesakes + PEER_NAMESAKES_MAX; each++)
		heard->is_duplicate |= each->first_ns < heard->first_ns &&
				       each->greeted_ns > heard->first_ns + LAST_WORDS_NS &&
				       now_ns < each->greeted_ns + RUNNER_APPLIES_NS;
	weft__peer_shun(peer, heard->is_duplicate);
	if (!heard->is_duplicate)
		return NULL;
	weft__joining_hindered(replica, "two members are named %s: give the one at %s another name", peer->name,
			       *greeting->address ? greeting->address : "an unknown address");
	return heard;
}

const struct namesake *weft__namesakes_hear(struct replica *replica, struct peer *peer, const Pb__PeerMessage *message)
{
	const Pb__Greeting *greeting = message->greeting;
	uint64_t now_ns = weft_worker_now(replica->worker);
	struct namesake *namesake;

	if (!replica->raft && !message->group)
		return hear_as_founder(replica, peer, greeting);
	if (!is_namesake(replica, peer, greeting)) {
		weft__peer_shun(peer, false);
		return NULL;
	}
	namesake = find_or_add(peer, greeting->id, now_ns);
	if (greeting->is_answer)
		return namesake;
	if (message->group && !namesake->applies)
		weft__review_soon(replica);
	namesake->greeted_ns = now_ns;
	namesake->flags = (uint16_t)(greeting->flags & ~ROLE_GIVEN_MASK);
	namesake->applies = message->group != 0;
	if (!namesake->is_duplicate &&
	    (greeting->is_duplicate || greeting->was_admitted || peer->heard_ns > namesake->first_ns + LAST_WORDS_NS)) {
		namesake->is_duplicate = true;
		weft_log(WEFT_LOG_WARN, "member",
			 "%s refuses a second %s (%016" PRIx64 ", address %s): give that one another name",
			 replica->self.name, peer->name, greeting->id, *greeting->address ? greeting->address : "none");
		weft_problem_raise(WEFT_PROBLEM_WARNING, "peer", peer->name, WEFT_PROBLEM_RECENT_NS,
				   "has the name of another member: rename one of them");
	}
	/* Or what is meant for the member would go there as soon as its own link breaks. */
	weft__peer_shun(peer, namesake->is_duplicate);
	return namesake;
}
