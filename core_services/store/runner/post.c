/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Between raft, which knows members by their ids, and the fabric, which knows them by their names.
 */
#include "runner/runner.h"

#include <string.h>

static const struct raft_member *member_by_id(const struct replica *replica, uint64_t id)
{
	return replica->raft ? weft__raft_membership_find(weft__replica_membership(replica), id) : NULL;
}

struct peer *weft__post_member(struct replica *replica, const struct raft_member *member)
{
	struct peer *peer = weft__peers_want(&replica->peers, member->name, true);

	if (!peer)
		return NULL;
	if (!peer->id)
		peer->id = member->id;
	weft__peer_hearsay(peer, member->address);
	return peer;
}

const char *weft__post_name(const struct replica *replica, uint64_t id)
{
	const struct raft_member *member = member_by_id(replica, id);
	const struct peer *peer = weft__peers_by_id(&replica->peers, id);

	return member ? member->name : peer ? peer->name : id == replica->self.id ? replica->self.name : "";
}

/* A leader need not be in the membership that we have: then it is known by what it has sent. */
static struct peer *peer_by_id(struct replica *replica, uint64_t id)
{
	struct peer *peer = weft__peers_by_id(&replica->peers, id);
	const struct raft_member *member = peer ? NULL : member_by_id(replica, id);

	return member ? weft__post_member(replica, member) : peer;
}

struct peer *weft__post_reach(struct replica *replica, uint64_t id, enum peer_lane lane)
{
	struct peer *peer = peer_by_id(replica, id);

	return peer && peer->outlets[lane].ready && !weft__joining_missing_founder(replica) ? peer : NULL;
}

void weft__post_send(struct replica *replica, const struct raft_action *action)
{
	struct peer *peer = weft__post_reach(replica, action->peer, PEER_RAFT);
	char *message = replica->peers.out;

	if (!peer)
		return;
	if (action->overtakes && peer->outlets[PEER_PULSE].ready) {
		weft__peer_send(peer, PEER_PULSE, action->head, action->head_bytes);
		return;
	}
	memcpy(message, action->head, action->head_bytes);
	if (action->len_bytes)
		memcpy(message + action->head_bytes, action->data, action->len_bytes);
	weft__peer_send(peer, PEER_RAFT, message, action->head_bytes + action->len_bytes);
}

/* What waited for room would go only in the next turn, and hold up the pulses behind it until then. */
void weft__post_pulse(struct replica *replica, const struct raft_action *action)
{
	struct peer *peer = weft__post_reach(replica, action->peer, PEER_PULSE);

	if (peer)
		(void)weft_send(peer->outlets[PEER_PULSE].sender, action->head, action->head_bytes);
}

void weft__post_talk(struct replica *replica, struct peer *peer, Pb__PeerMessage *message)
{
	/* A group is nobody's business until its first entry is durable: till then its founder may forget it. */
	bool is_secret = !replica->status.durable_index && weft__joining_is_founder(replica);
	size_t len_bytes;

	message->version = RUNNER_VERSION;
	message->version_least = RUNNER_VERSION_LEAST;
	message->cluster = (char *)replica->opts.cluster;
	message->group = is_secret ? 0 : replica->raft_opts.group;
	len_bytes = pb__peer_message__pack(message, (uint8_t *)replica->peers.out);
	if (!peer)
		weft__peers_reply(&replica->peers, replica->peers.out, len_bytes);
	else if (message->greeting && !message->greeting->is_answer)
		weft__peer_ask(peer, replica->peers.out, len_bytes);
	else
		weft__peer_send(peer, PEER_TALK, replica->peers.out, len_bytes);
}

static bool receive_raft(struct replica *replica, const char *name, const void *data, size_t len_bytes)
{
	uint64_t id = weft__raft_message_sender(data, len_bytes);
	const struct raft_member *member = member_by_id(replica, id);
	struct peer *peer = weft__peers_by_id(&replica->peers, id);
	bool is_member = member != NULL;
	int rc;

	if ((member && strcmp(member->name, name) != 0) || (!member && peer && strcmp(peer->name, name) != 0))
		return false;
	if (!weft__clone_admits(replica, peer, id, true))
		return true;
	rc = weft__replica_step(replica, &(struct raft_event){RAFT_RECEIVE, id, .data = data, .len_bytes = len_bytes});
	if (rc == -WEFT_ECONFLICT) {
		weft_log(
			WEFT_LOG_ERROR, "member",
			"%s has committed changes that its leader %s lacks, and stops: some member's directory was cut short, or is an old copy. To keep them, `weft raft recover` from this one; to drop them, run `weft repair --discard-log`",
			replica->self.name, name);
		replica->failed = true;
	}
	if (rc == -WEFT_EPROTO) {
		weft__superseded_notify(replica, name, data, len_bytes);
		weft__fork_hear_raft(replica, name, data, len_bytes);
	}
	if (rc < 0)
		return rc != -WEFT_EPROTO && rc != -WEFT_EVERSION;
	replica->received_bytes += len_bytes;
	if (peer)
		peer->id = 0;
	peer = weft__peers_want(&replica->peers, name, is_member);
	if (peer)
		peer->id = id;
	if (peer && is_member) {
		peer->heard_ns = weft_worker_now(replica->worker);
		weft__peer_shun(peer, false);
	}
	return true;
}

static bool receive_talk(struct replica *replica, const char *name, const void *data, size_t len_bytes)
{
	Pb__PeerMessage *message = pb__peer_message__unpack(weft__scratch_reset(&replica->scratch), len_bytes, data);
	struct peer *peer = weft__peers_named(&replica->peers, name);

	if (!message)
		return false;
	if (message->superseded_group)
		return weft__superseded_receive(replica, name, message);
	if (message->greeting) {
		weft__greeting_receive(replica, name, message);
		return true;
	}
	if (weft__greeting_misfit(replica, message) || !message->group || !replica->raft || !peer ||
	    !(peer->id || peer->has_mirror_lanes))
		return false;
	if (!weft__clone_admits(replica, peer, 0, false))
		return true;
	if (*message->denial)
		weft__requests_denied(replica, message);
	else
		weft__admin_receive(replica, peer, message);
	return true;
}

static bool receive_mirror(struct replica *replica, const char *name, const void *data, size_t len_bytes)
{
	if (!weft__clone_admits(replica, weft__peers_named(&replica->peers, name), 0, false))
		return true;
	replica->stirred = true;
	return replica->raft && weft__mirror_receive(replica->mirroring.protocol, name, data, len_bytes,
						     weft_worker_renew_now(replica->worker)) == 0;
}

void weft__post_receive(void *user, enum peer_lane lane, const char *name, const void *data, size_t len_bytes)
{
	struct replica *replica = user;

	if (!replica->failed && !(lane >= PEER_MIRROR ? receive_mirror
				  : lane == PEER_TALK ? receive_talk
						      : receive_raft)(replica, name, data, len_bytes))
		replica->refused++;
}

void weft__post_change(void *user, struct peer *peer, enum peer_lane lane, bool up)
{
	struct replica *replica = user;

	if (replica->failed)
		return;
	if (!up)
		peer->process.incarnation = 0;
	if (lane >= PEER_MIRROR) {
		if (!up)
			weft__mirror_peer_down(replica->mirroring.protocol, peer->name);
		replica->stirred = true;
		return;
	}
	if (lane == PEER_TALK) {
		if (!up)
			peer->applies = false;
		else if (!weft__joining_is_over(replica) && !weft__joining_ignores(replica, peer))
			weft__greet(replica, peer);
		return;
	}
	if (!peer->id || lane == PEER_PULSE || (lane == PEER_SNAPSHOT && !up))
		return;
	weft__replica_step(replica, &(struct raft_event){up ? RAFT_PEER_UP : RAFT_PEER_DOWN, .peer = peer->id});
	if (lane == PEER_RAFT && up && peer->id == replica->status.leader)
		weft__requests_repeat(replica);
	if (!up && member_by_id(replica, peer->id))
		weft_log(WEFT_LOG_INFO, "member", "%s has lost its link to %s", replica->self.name, peer->name);
}
