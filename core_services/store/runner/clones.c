/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A copy of a data directory has the member's name and id, and differs only in its node's incarnation. Two such processes could
 * vote twice in one term, so the one that is already reachable wins. Both ends check: a member that starts at a new address looks
 * for itself at the old one, and its peers ignore a new incarnation while the previous one answers.
 */
#include "runner/runner.h"

#include <string.h>
#include <weft/assert.h>
#include <weft/problem.h>

#define CLONE_ADVICE "has a copy of the data directory of a running member: run `weft repair` on the copy"
#define OLD_ADDRESS_NS (1000 * RUNNER_MS) /* for an answer from there */
#define CHECK_POLL_NS (10 * RUNNER_MS)
#define REFUSED_POLL_NS (250 * RUNNER_MS)
#define PROBE_NS (100 * RUNNER_MS)
#define IN_FLIGHT_NS (500 * RUNNER_MS) /* for so long, messages of a process that has ended may still arrive */
#define SILENT_NS (2000 * RUNNER_MS)

/* ---- on the clone ---- */

static void set_state(struct replica *replica, enum clone_state state)
{
	WEFT_ASSERT(replica->clone.state != CLONE_REFUSED && replica->clone.state != CLONE_REVOKED);
	replica->clone.state = state;
	weft_sender_close(&replica->clone.probe);
	replica->peers.is_offline = state != CLONE_NONE;
	weft__joining_hurry(replica);
}

void weft__replica_go_offline(struct replica *replica, enum clone_state state, const char *reason)
{
	set_state(replica, state);
	replica->joining.hindrance[0] = 0;
	weft__joining_hindered(replica, "%s", reason);
}

void weft__replica_go_online(struct replica *replica)
{
	set_state(replica, CLONE_NONE);
	replica->joining.hindrance[0] = 0;
}

void weft__clone_check_start(struct replica *replica)
{
	const struct raft_membership *membership = weft__replica_membership(replica);
	const struct raft_member *own = membership ? weft__raft_membership_find(membership, replica->self.id) : NULL;
	struct weft_sender_opts opts = {.size = sizeof opts, .wait_for_peer = true};

	if (replica->clone.state == CLONE_REVOKED || weft__fork_restore(replica) || weft__superseded_restore(replica) ||
	    !own || !*own->address || strcmp(own->address, replica->self.address) == 0)
		return;
	set_state(replica, CLONE_CHECKING);
	opts.addresses = own->address;
	if (weft_sender_open(replica->worker, replica->peers.channels[PEER_TALK], replica->self.name, &opts,
			     &replica->clone.probe) < 0) /* it has no such network now */
		set_state(replica, CLONE_NONE);
	replica->clone.deadline_ns = weft_worker_renew_now(replica->worker) + OLD_ADDRESS_NS;
}

bool weft__clone_review(struct replica *replica, uint64_t now_ns)
{
	struct clone_check *check = &replica->clone;

	if (check->state == CLONE_CHECKING && weft_sender_status(check->probe) == 0)
		weft__replica_go_offline(replica, CLONE_REFUSED, "it " CLONE_ADVICE);
	else if (check->state == CLONE_CHECKING && (now_ns >= check->deadline_ns || weft_sender_stranger(check->probe)))
		set_state(replica, CLONE_NONE);
	if (check->state != CLONE_NONE)
		replica->joining.greet_ns = now_ns + (check->state == CLONE_CHECKING ? CHECK_POLL_NS : REFUSED_POLL_NS);
	return check->state != CLONE_NONE;
}

/* ---- on its peers ---- */

static bool admit(struct peer *peer, uint64_t id, uint64_t now_ns)
{
	struct peer_process *process = &peer->process;

	if (process->incarnation != peer->peers->incarnation)
		process->newcomer = process->id = 0;
	process->incarnation = peer->peers->incarnation;
	process->id = id ?: process->id;
	process->heard_ns = now_ns;
	return true;
}

/* If any peer could refuse, two with different views could stop both processes. */
static bool may_refuse(const struct replica *replica, const struct peer *peer)
{
	return weft__replica_leads(replica) || peer->process.id == replica->status.leader ||
	       (replica->raft && weft__mirror_child_id(replica->mirroring.protocol, peer->name));
}

/* For a message with the id of the peer's process, from another incarnation. */
static bool admit_newcomer(struct replica *replica, struct peer *peer, uint64_t now_ns)
{
	struct peer_process *process = &peer->process;

	if (process->newcomer != replica->peers.incarnation) {
		process->newcomer = replica->peers.incarnation;
		process->newcomer_ns = now_ns;
	}
	if (process->heard_ns > process->newcomer_ns + IN_FLIGHT_NS) {
		process->newcomer_ns = now_ns;
		weft__peer_shun(peer, true);
		if (may_refuse(replica, peer)) {
			process->refused = process->newcomer;
			weft_log(WEFT_LOG_WARN, "member", "%s refuses a second %s, which " CLONE_ADVICE,
				 replica->self.name, peer->name);
			weft_problem_raise(WEFT_PROBLEM_WARNING, "peer", peer->name, WEFT_PROBLEM_RECENT_NS,
					   "runs twice, from copies of one data directory");
		}
	} else if (now_ns >= process->newcomer_ns + SILENT_NS) {
		return admit(peer, process->id, now_ns);
	} else if (peer->id && now_ns >= process->probed_ns + PROBE_NS) { /* a mirror sends heartbeats anyway */
		process->probed_ns = now_ns;
		weft__greet(replica, peer);
	}
	return false;
}

bool weft__clone_admits(struct replica *replica, struct peer *peer, uint64_t id, bool may_replace)
{
	uint64_t incarnation = replica->peers.incarnation, now_ns = weft_worker_now(replica->worker);
	struct peer_process *process = peer ? &peer->process : NULL;

	if (!process || !incarnation)
		return true;
	if (incarnation == process->refused) {
		weft__peer_shun(peer, true);
		return false;
	}
	if (incarnation == process->incarnation || !process->incarnation || !peer->outlets[PEER_TALK].ready)
		return admit(peer, id, now_ns);
	if (!process->id && replica->raft)
		process->id = weft__mirror_child_id(replica->mirroring.protocol, peer->name);
	if (id ? id == process->id : incarnation == process->newcomer)
		return admit_newcomer(replica, peer, now_ns);
	return !may_replace || admit(peer, id, now_ns);
}

bool weft__clone_admits_greeting(struct replica *replica, const char *name, const Pb__Greeting *greeting)
{
	struct peer *peer = weft__peers_named(&replica->peers, name);
	Pb__PeerMessage message = PB__PEER_MESSAGE__INIT;
	Pb__Greeting refusal = PB__GREETING__INIT;

	if (greeting->is_answer && weft__greeting_refusal(greeting) == REFUSAL_CLONE) {
		weft__replica_go_offline(replica, CLONE_REFUSED, "it " CLONE_ADVICE);
		return false;
	}
	/* The newcomer has answered a probe, so the link leads to it. */
	if (peer && greeting->is_answer && peer->process.newcomer == replica->peers.incarnation)
		peer->process.incarnation = 0;
	if (weft__clone_admits(replica, peer, greeting->id, false))
		return true;
	refusal.id = replica->self.id;
	refusal.is_answer = true;
	refusal.refusal = REFUSAL_CLONE;
	refusal.hindrance = (char *)RUNNER_CLONE;
	message.greeting = &refusal;
	if (peer && peer->process.refused == replica->peers.incarnation)
		weft__post_talk(replica, NULL, &message);
	return false;
}
