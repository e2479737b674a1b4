/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a replica does in every role: it follows the view, and exchanges statuses.
 */
#include "replay/replication/replica.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <weft/assert.h>

#define RETRY_NS UINT64_C(250000000)
#define BACKOFF_MAX 4u
#define BACKOFF_NS UINT64_C(60000000000)
#define LARGE_BYTES (UINT64_C(16) << 20)        /* only a large message makes such a block */
#define LARGE_EXTRA_NS (3 * REPLICA_TIMEOUT_NS) /* that the backups wait for a primary with REPLICA_LARGE_BLOCKS */
#define LARGE_HOLD_NS UINT64_C(10000000000)     /* for which it keeps that flag, since it also reads the block again */

struct replica_peer *weft__replication_peer(struct log_replica *replica, uint64_t recorder)
{
	REPLICA_FOR_EACH_PEER(peer, replica)
		if (peer->status.recorder == recorder)
			return peer;
	return NULL;
}

unsigned int weft__replication_running(const struct log_replica *replica)
{
	unsigned int count = 1;

	REPLICA_FOR_EACH_PEER(peer, replica)
		count += replica_is_running(replica, peer);
	return count;
}

bool weft__replication_has_primary(const struct log_replica *replica)
{
	return replica_leads(replica) ||
	       (replica->primary_heard_ns &&
		replica->now_ns < replica->primary_heard_ns + (REPLICA_TIMEOUT_NS << replica->backoff));
}

bool weft__replication_note_write(struct log_replica *replica, bool has_succeeded)
{
	replica->is_disk_failing |= !has_succeeded;
	replica->disk_retry_ns = has_succeeded ? 0 : replica->now_ns + RETRY_NS;
	return has_succeeded;
}

void weft__replication_set_time(struct log_replica *replica, uint64_t now_ns)
{
	/* A pause of this process, as in a slow write, is no evidence against the others. */
	uint64_t pause_ns = now_ns - MIN(now_ns, replica->now_ns + 2 * REPLICA_HEARTBEAT_NS);

	REPLICA_FOR_EACH_PEER(peer, replica) {
		peer->heard_ns += peer->heard_ns ? pause_ns : 0;
		peer->caught_up_ns += peer->caught_up_ns ? pause_ns : 0;
	}
	replica->primary_heard_ns += replica->primary_heard_ns ? pause_ns : 0;
	replica->now_ns = now_ns;
	if (now_ns >= replica->backoff_ns + BACKOFF_NS)
		replica->backoff = 0;
}

void weft__replication_configure(struct log_replica *replica, const struct replica_config *config)
{
	const struct replica_view *view = &config->view;

	if ((config->version == replica->config.version && config->cluster == replica->config.cluster) ||
	    replica->role == REPLICA_DIVERGED)
		return;
	if (view->epoch != replica->config.view.epoch || !replica_has_view(config)) {
		replica->role = REPLICA_DETACHED;
		replica->epoch_ns = replica->now_ns;
		replica->primary_heard_ns = replica_has_view(config) && view->incarnation &&
							    view->primary != replica->recorder
						    ? replica->now_ns
						    : 0;
	}
	replica->config = *config;
	replica->proposal.epoch = replica->propose_ns = 0;
	REPLICA_FOR_EACH_PEER(peer, replica) {
		if (peer->status.recorder && !replica_is_listed(config->recorders, peer->status.recorder)) {
			*peer = (struct replica_peer){0};
			replica->tracked_epoch = 0;
		}
	}
	for (size_t i = 0; i < REPLICAS_MAX && config->recorders[i]; i++)
		if (config->recorders[i] != replica->recorder && !weft__replication_peer(replica, config->recorders[i]))
			weft__replication_peer(replica, 0)->status.recorder = config->recorders[i];
}

/* A replica acts only on a config that it has saved, so the replicas can repair a store that has lost its latest changes. */
static bool save_config(struct log_replica *replica)
{
	struct replica_log log = replica->log;

	log.config = replica->config;
	if (!weft__replication_note_write(replica, replica->ops->save(replica->user, &log)))
		return false;
	replica->log = log;
	return true;
}

/* Drops what the elections since the log's epoch have left out. That makes the log a prefix of the view's. */
static bool reconcile(struct log_replica *replica)
{
	const struct replica_log *log = &replica->log;
	const struct replica_view *view = &replica->config.view, *saved = &log->config.view;
	uint64_t end = saved->epoch < view->oldest_epoch ? log->commit : log->end;

	for (size_t i = 0; i < REPLICA_HISTORY_MAX; i++)
		if (view->history[i].epoch > saved->epoch)
			end = MIN(end, view->history[i].start);
	if (end < log->commit ||
	    (log->end && (saved->identity.id != view->identity.id || saved->epoch > view->epoch))) {
		replica->role = REPLICA_DIVERGED;
		return false;
	}
	return weft__replication_note_write(replica, replica->ops->set_end(replica->user, end, end)) &&
	       save_config(replica);
}

static void enter_epoch(struct log_replica *replica)
{
	const struct replica_view *view = &replica->config.view;
	bool leads = view->incarnation == replica->incarnation;

	/* The member's copy of the store may be behind the saved config. */
	if (replica->config.cluster == replica->log.config.cluster &&
	    replica->config.version < replica->log.config.version)
		return;
	if (view->epoch != replica->log.config.view.epoch) { /* after a failed save, it enters the same epoch again */
		replica->forwarded_end = 0;
		replica->tracked_epoch = view->epoch;
		REPLICA_FOR_EACH_PEER(peer, replica) {
			memset(peer->sent, 0, sizeof peer->sent);
			peer->answered[REPLICA_FETCH_TAIL] = 0;
			peer->pipeline = (struct replica_pipeline){0};
		}
	}
	if (!reconcile(replica))
		return;
	if (leads && replica->log.end < view->base &&
	    !weft__replication_note_write(replica, replica->ops->set_end(replica->user, view->base, view->base)))
		return;
	replica->role = leads ? REPLICA_PRIMARY : REPLICA_BACKUP;
	replica->is_recovering = leads;
	replica->inherited_end = replica->log.end;
	memset(replica->status.fetches, 0, sizeof replica->status.fetches);
	for (size_t i = 0; i < replica->hole_count; i++) {
		replica->holes[i].end = MIN(replica->holes[i].end, replica->log.end);
		replica->holes[i].lacking = 0;
	}
	REPLICA_FOR_EACH_PEER(peer, replica) {
		peer->goal = replica->log.end;
		peer->caught_up_ns = replica->now_ns;
	}
}

void weft__replication_receive_status(struct log_replica *replica, const struct replica_status *status)
{
	struct replica_peer *peer = status->recorder ? weft__replication_peer(replica, status->recorder) : NULL;
	const struct replica_view *view = &replica->config.view;

	if (!peer)
		return;
	/* A replica was only slow. Without a backoff, writes that outlast the timeout would depose each primary. */
	if (peer->heard_ns && status->incarnation == peer->status.incarnation && !replica_is_running(replica, peer) &&
	    !replica_shares_epoch(replica, peer)) {
		replica->backoff = MIN(replica->backoff + 1, BACKOFF_MAX);
		replica->backoff_ns = replica->now_ns;
	}
	if (status->incarnation != peer->status.incarnation || status->repairs != peer->status.repairs)
		for (size_t i = 0; i < replica->hole_count; i++)
			replica->holes[i].lacking &= ~(1u << (peer - replica->peers));
	peer->status = *status;
	peer->heard_ns = replica->now_ns;
	if (status->recorder != view->primary || status->epoch != view->epoch)
		return;
	replica->primary_heard_ns = status->incarnation == view->incarnation ? replica->now_ns : 0;
	if (replica->primary_heard_ns && status->flags & REPLICA_LARGE_BLOCKS)
		replica->primary_heard_ns += LARGE_EXTRA_NS;
	if (!replica_has_view(&replica->config)) /* a restored view may name a primary that was deposed since */
		return;
	for (size_t i = 0; i < REPLICAS_MAX; i++)
		if (status->probes[i] == replica->status.probe)
			replica->read_end = MIN(replica->read_end, status->commit);
}

void weft__replication_peer_exited(struct log_replica *replica, uint64_t incarnation)
{
	REPLICA_FOR_EACH_PEER(peer, replica)
		if (peer->status.incarnation == incarnation)
			peer->heard_ns = 0;
	if (incarnation == replica->config.view.incarnation)
		replica->primary_heard_ns = 0;
}

void weft__replication_probe(struct log_replica *replica)
{
	replica->status.probe = (replica->status.probe ?: replica->incarnation) + 1;
	replica->read_end = UINT64_MAX;
}

bool weft__replication_is_current(const struct log_replica *replica)
{
	return replica->log.commit >= (replica_leads(replica) ? replica->inherited_end : replica->read_end);
}

static void update_status(struct log_replica *replica)
{
	struct replica_status *status = &replica->status;
	bool answers_probes = replica_leads(replica) && weft__replication_is_current(replica);

	status->recorder = replica->recorder;
	status->incarnation = replica->incarnation;
	status->flags = REPLICA_PIPELINING | (weft__replication_has_primary(replica) ? REPLICA_HAS_PRIMARY : 0) |
			(weft__replication_has_damaged_tail(replica) ? REPLICA_DAMAGED_TAIL : 0) |
			(replica->is_disk_failing ? REPLICA_DISK_FAILING : 0) |
			(replica->now_ns < replica->large_until_ns ? REPLICA_LARGE_BLOCKS : 0) |
			(replica_leads(replica) && replica->is_recovering ? REPLICA_RECOVERING : 0);
	status->epoch = replica->role == REPLICA_DETACHED ? 0 : replica->config.view.epoch;
	status->saved_epoch = replica->log.config.view.epoch;
	status->saved_version = replica->log.config.version;
	status->awaits_view = replica_has_view(&replica->config) ? 0 : replica->config.cluster;
	status->start = replica->log.start;
	status->commit = replica->log.commit;
	status->end = replica->log.end;
	for (size_t i = 0; i < REPLICAS_MAX; i++)
		status->probes[i] = answers_probes ? replica->peers[i].status.probe : 0;
}

static void send_status(struct log_replica *replica)
{
	replica->heartbeat_ns = replica->now_ns + REPLICA_HEARTBEAT_NS;
	replica->sent = replica->status;
	replica->ops->broadcast(replica->user, &replica->status);
}

void weft__replication_announce_write(struct log_replica *replica, uint64_t len_bytes)
{
	if (len_bytes < LARGE_BYTES)
		return;
	replica->large_until_ns = replica->now_ns + LARGE_HOLD_NS;
	replica->status.flags |= REPLICA_LARGE_BLOCKS;
	send_status(replica);
}

void weft__replication_poll(struct log_replica *replica)
{
	struct replica_log *log = &replica->log;

	if (replica->role == REPLICA_DETACHED && replica_has_view(&replica->config) &&
	    replica->now_ns >= replica->disk_retry_ns)
		enter_epoch(replica);
	if (replica->role == REPLICA_DIVERGED)
		return;
	if (replica->role != REPLICA_DETACHED && replica_is_newer(&replica->config, &log->config) &&
	    !save_config(replica))
		replica->role = REPLICA_DETACHED;
	if (replica->role != REPLICA_DETACHED) {
		REPLICA_FOR_EACH_PEER(peer, replica)
			if (replica_shares_epoch(replica, peer))
				log->commit = MAX(log->commit, MIN(peer->status.commit, log->end));
		weft__replication_transfer(replica);
	}
	if (replica_leads(replica))
		weft__replication_lead(replica);
	WEFT_ASSERT(log->commit <= log->end);
	update_status(replica);
	if (replica->status.awaits_view && !replica->proposal.epoch)
		weft__replication_create_view(replica);
	if (replica->role == REPLICA_BACKUP && !replica->proposal.epoch)
		weft__replication_elect(replica);
	if (replica->proposal.epoch && replica->now_ns >= replica->propose_ns) {
		replica->propose_ns = replica->now_ns + RETRY_NS;
		replica->ops->propose(replica->user, &replica->proposal);
	}
	if (replica->now_ns >= replica->heartbeat_ns ||
	    memcmp(&replica->status, &replica->sent, sizeof replica->sent) != 0)
		send_status(replica);
}

void weft__replication_fini(struct log_replica *replica)
{
	free(replica->holes);
}
