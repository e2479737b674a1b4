/* SPDX-License-Identifier: Apache-2.0 */
/*
 * While a bridge stalls, its sessions do not learn of other hosts' new subscriptions, although no host becomes unreachable for it.
 * Afterwards it reads the new patterns and the reports of ended publishers in any order. If their filters overlap, the subscriptions
 * that opened during the stall get a loss notice.
 */
#include "mesh/mesh.h"
#include "topic/bridge.h"
#include "topic/loss.h"

#define MARGIN_NS UINT64_C(1000000000) /* for the delay of a frame */

/* By then, a host that has declared this one dead during the last stall has reconnected. */
static uint64_t reconnect_deadline_ns(const struct topic_core *core)
{
	return core->stall.ended_ns + 3 * topic_detection_ns(core);
}

static void note_stall(const struct topic_core *core, struct topic_peer *host, struct weft__membership_stall stall)
{
	bool is_unheard = stall.began_ns < reconnect_deadline_ns(core) && host->loss.current_ns < core->stall.ended_ns;

	host->stall.notified = 0;
	if (!is_unheard || !host->stall.began_ns)
		host->stall = (struct topic_peer_stall){.began_ns = stall.began_ns,
							.since_ns = topic_max(host->loss.current_ns,
									      stall.began_ns - topic_min(stall.began_ns,
													 MARGIN_NS))};
}

void weft__topic_stall_check(struct weft_topic_bridge *bridge)
{
	struct weft__membership_stall stall = weft__membership_last_stall(bridge->mesh->overlay.membership);
	struct topic_core *core = &bridge->endpoint.core;

	if (stall.began_ns == core->stall.began_ns)
		return;
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (TOPIC_PEER(at)->zone == TOPIC_ZONE_HOSTS)
			note_stall(core, TOPIC_PEER(at), stall);
	WEFT_LIST_FOR_EACH(at, &bridge->endpoint.connections)
		CONNECTION(at)->peer.stall.has_ended = CONNECTION(at)->watch.fd < 0 || !is_alive(CONNECTION(at));
	core->stall = (struct topic_stall){stall.began_ns, stall.ended_ns};
}

static void notify(struct topic_core *core, struct topic_peer *host, uint64_t filter)
{
	uint64_t until_ns = topic_min(core->stall.ended_ns, core->now_ns);

	filter &= host->stall.patterns & ~host->stall.notified;
	if (!filter || host->stall.since_ns > until_ns)
		return;
	host->stall.notified |= filter;
	weft__topic_loss_queue(core, host,
			       (struct topic_notice){true, until_ns, filter, until_ns - host->stall.since_ns, 0});
}

void weft__topic_stall_on_pattern(struct topic_core *core, struct topic_peer *peer, const char *pattern)
{
	uint64_t since_ns = topic_max(peer->stall.began_ns, core->losses.restarted_ns), filter, closed = 0;

	if (!peer->stall.began_ns || core->now_ns >= reconnect_deadline_ns(core) || weft__is_replay_topic(pattern))
		return;
	filter = weft__topic_loss_filter(pattern);
	peer->stall.patterns |= filter;
	peer->stall.pattern_ns = core->now_ns;
	for (unsigned int bit = 0; bit < TOPIC_FILTER_BITS; bit++)
		closed |= (uint64_t)(core->losses.closed_ns[bit] > since_ns) << bit;
	notify(core, peer, filter & closed);
}

/* A publisher that ends well after a pattern has arrived already knew of the pattern. */
void weft__topic_stall_on_unmatched(struct topic_core *core, uint64_t filter)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (core->now_ns < TOPIC_PEER(at)->stall.pattern_ns + MARGIN_NS)
			notify(core, TOPIC_PEER(at), filter);
}
