/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fences the voters that return after their cluster was recovered without them, since they could be a second majority. They still
 * send Raft's messages to their former peers, which answer with a notice. A recovered member never volunteers it, so recovering a
 * copy of a data directory elsewhere does not stop the original cluster. A voter that the recovered cluster has removed cannot get
 * a notice, so it stops when a handshake proves that its certificate is revoked.
 */
#include "raft/message.h"
#include "runner/ca_guard.h"
#include "runner/runner.h"

#include <stdio.h>
#include <weft_internal/credentials_hash.h>
#include <weft_internal/superseded.h>

#define ADVICE \
	"it was left out of a recovery: run `weft repair`; if that recovery was a mistake, delete superseded-* in data_dir"
#define REVOKED_ADVICE "its certificate is revoked: run `weft repair`"
#define SUSPENDED_ADVICE \
	"its certificate is revoked: issue a new one; if it is not, delete revoked-* in data_dir, and restart"

/* Only a cluster from `weft init` records that. */
static bool was_recovered_from(const struct replica *replica, uint64_t group)
{
	char name[17];

	snprintf(name, sizeof name, "%016" PRIx64, group);
	return weft__ca_guard_has_record(replica, "recovered/", name);
}

/* The recovered member has kept its id, so another group that knows this id is an earlier one. */
static bool supersedes(const struct replica *replica, const struct raft_head *head)
{
	return (head->to == replica->self.id && weft__storage_is_recovered(replica->storage)) ||
	       was_recovered_from(replica, head->group);
}

void weft__superseded_notify(struct replica *replica, const char *name, const void *data, size_t len_bytes)
{
	Pb__PeerMessage notice = PB__PEER_MESSAGE__INIT;
	struct raft_message message;
	struct peer *peer;

	if (!replica->raft || weft__raft_message_decode(data, len_bytes, &message) < 0 ||
	    message.head.group == replica->raft_opts.group || !supersedes(replica, &message.head))
		return;
	notice.superseded_group = message.head.group;
	peer = weft__peers_want(&replica->peers, name, false);
	if (peer)
		weft__post_talk(replica, peer, &notice);
}

bool weft__superseded_receive(struct replica *replica, const char *name, const Pb__PeerMessage *notice)
{
	if (!replica->raft || notice->superseded_group != replica->raft_opts.group ||
	    notice->group == replica->raft_opts.group || was_recovered_from(replica, notice->group) ||
	    !weft__roles_named(weft__replica_membership(replica), name))
		return false;
	weft__replica_go_offline(replica, CLONE_REFUSED, ADVICE);
	weft__marker_save(replica, MARKER_SUPERSEDED, replica->raft_opts.group);
	return true;
}

static void suspend(struct replica *replica, uint64_t credentials_hash)
{
	replica->clone.revoked_hash = credentials_hash;
	weft__replica_go_offline(replica, CLONE_SUSPENDED, SUSPENDED_ADVICE);
}

/*
 * A voter that enrolls hosts is revoked for good. Where certificates are issued by hand, even in a cluster from `weft init`, a CRL
 * may arrive before the new certificate, or a later one may lift a hold. Such a voter stays offline until its files change: a node
 * forgets a peer's refusal and imported CRLs, and the peers that know better may be out of reach by then.
 */
void weft__superseded_check_certificate(struct replica *replica)
{
	const struct raft_member *own = weft__raft_membership_find(weft__replica_membership(replica), replica->self.id);
	uint64_t hash;
	bool is_revoked;

	if (replica->clone.state != CLONE_NONE && replica->clone.state != CLONE_SUSPENDED)
		return;
	hash = weft__node_credentials_hash(replica->node); /* first, or a new certificate could get the verdict */
	if (replica->clone.revoked_hash && hash != replica->clone.revoked_hash) { /* the old files may come back */
		weft__marker_remove(replica, MARKER_REVOKED, replica->clone.revoked_hash);
		replica->clone.revoked_hash = 0;
	}
	is_revoked = own && own->voter && weft_node_is_revoked(replica->node);
	if (is_revoked && weft__ca_guard_has_record(replica, "servers/", replica->self.name)) {
		weft__replica_go_offline(replica, CLONE_REVOKED, REVOKED_ADVICE);
		weft__marker_save(replica, MARKER_REVOKED, replica->raft_opts.group);
	} else if (is_revoked && replica->clone.state == CLONE_NONE) {
		weft__marker_save(replica, MARKER_REVOKED, hash);
		suspend(replica, hash);
	} else if (!is_revoked && replica->clone.state == CLONE_SUSPENDED && !replica->clone.revoked_hash) {
		weft__replica_go_online(replica);
	}
}

bool weft__superseded_restore(struct replica *replica)
{
	uint64_t hash = weft__node_credentials_hash(replica->node);

	if (!replica->raft)
		return false;
	if (weft__marker_exists(replica, MARKER_SUPERSEDED, replica->raft_opts.group))
		weft__replica_go_offline(replica, CLONE_REFUSED, ADVICE);
	else if (weft__marker_exists(replica, MARKER_REVOKED, replica->raft_opts.group))
		weft__replica_go_offline(replica, CLONE_REVOKED, REVOKED_ADVICE);
	else if (hash && weft__marker_exists(replica, MARKER_REVOKED, hash))
		suspend(replica, hash);
	else
		return false;
	return true;
}
