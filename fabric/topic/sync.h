/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Confirms that a subscription has taken effect at all publishers. A request follows the interest, with its version. Each hop
 * replies once it has that version and the peers that it passes interest on to have replied. A request to a weftd is repeated
 * until it is answered. One to a session is not, since repetitions would pile up for a program that polls slowly.
 *
 * A stopped program must not fail the requests of other applications. So a session's status has the filter of its publishers'
 * topics, and a session whose filter does not match is not asked. Before it opens a matching publisher, it sends the new filter
 * and then reads its sockets. The asking hop sends the interest and then checks for unread frames, so one of them sees the other.
 * If the interest does not fit into the socket, a wildcard takes its place.
 */
#ifndef WEFT_TOPIC_SYNC_H
#define WEFT_TOPIC_SYNC_H

#include "topic/protocol.h"

#define TOPIC_SYNC_MARGIN_NS UINT64_C(1000000000) /* that a hop waits longer than the next, which knows who is silent */
#define TOPIC_SYNC_OWN_MAX 64u                    /* of a session's requests that run at once; the others queue */
#define TOPIC_SYNC_PEERS_MAX 1024u                /* requests of peers, including those that they have cancelled */

struct topic_sync {
	struct weft_list link; /* in the core's list until it has finished */
	/* A deferred one waits for a host that the bridge has not met, and is queued again at retry_ns. */
	enum { TOPIC_SYNC_QUEUED, TOPIC_SYNC_DEFERRED, TOPIC_SYNC_ASKING, TOPIC_SYNC_FINISHED } state;
	enum { TOPIC_SYNC_OK, TOPIC_SYNC_FAILED, TOPIC_SYNC_DENIED } result; /* as in a reply, less one */
	struct topic_blocker blocker; /* who has failed it. Without a process id, the host's weftd */
	struct topic_peer *requester; /* NULL: it belongs to a subscription */
	uint64_t requester_id, requester_version;
	char pattern[WEFT_TOPIC_NAME_MAX + 1];
	uint64_t filter; /* of the pattern: see loss.h */
	uint64_t number, retry_ns, waited_ns, finished_ns;
	bool is_retry; /* it replaces an old failure */
	unsigned int target_count;
	struct topic_sync_target {
		struct topic_peer *peer;
		uint64_t version; /* of our interest */
		bool is_sent;
	} * targets; /* that have not replied */
};

static inline bool topic_is_synced(const struct topic_subscription *subscription)
{
	const struct topic_sync *sync = subscription->sync;

	return sync && sync->state == TOPIC_SYNC_FINISHED && sync->result == TOPIC_SYNC_OK;
}

/* Sets subscription->sync, unless it has one that is not an old failure. False without memory. */
bool weft__topic_sync_begin(struct topic_core *core, struct topic_subscription *subscription);
/* Frees subscription->sync, if it has one. */
void weft__topic_sync_cancel(struct topic_subscription *subscription);
bool weft__topic_sync_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t version,
			      struct weft__decoder *in);
/* After the interest is announced. Returns how many requests have finished. */
unsigned int weft__topic_sync_poll(struct topic_core *core);
/* Both for add_hosts in topic_syncs. */
void weft__topic_sync_add_peer(struct topic_sync *sync, struct topic_peer *peer);
void weft__topic_sync_add_unmet(struct topic_sync *sync, const char *name, bool is_gone);
/* A peer is replaced by another or by its own successor, or with to NULL, is removed. */
void weft__topic_sync_on_move(struct topic_core *core, const struct topic_peer *from, struct topic_peer *to);
/* Before a publisher opens. True: the session's filter has grown, and its status is due. */
bool weft__topic_sync_on_publisher(struct topic_core *core, const char *topic);

#endif
