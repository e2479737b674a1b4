/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loss notices. A stream reports its own gaps. Where no stream is left to do so, a notice tells the subscriptions behind a peer that
 * messages of any publisher may be missing. It has an age, and concerns only the subscriptions that are older. It also has a
 * Bloom filter of the first tokens of its topics, which spares most subscriptions of other applications.
 *
 * A bridge sees no stream that no other host is known to want. So sessions report their activity to it, from which it can tell
 * whether a subscription that it learns of late has missed a publisher.
 */
#ifndef WEFT_TOPIC_LOSS_H
#define WEFT_TOPIC_LOSS_H

#include "topic/protocol.h"

#include <weft_internal/replay_topics.h>

#define TOPIC_LOSS_ANY UINT64_MAX               /* the filter of unknown topics */
#define TOPIC_DETECTION_NS UINT64_C(5000000000) /* topic_detection_ns with the default probe interval */

/* Of a bridge: how long a host may be cut off before it counts as unreachable. */
static inline uint64_t topic_detection_ns(const struct topic_core *core)
{
	return topic_max(core->losses.detection_ns, TOPIC_DETECTION_NS);
}

/* Whether the last message of a stream that is published here is older than the bridge's latest outage. */
static inline bool topic_loss_predates_outage(const struct topic_stream *stream, const struct topic_peer *bridge)
{
	return !stream->publish.burst && stream->publish.burst_end_ns < bridge->loss.outage_ns;
}

/* Sends the peer a notice as soon as it can be reached. It merges with an older one. */
void weft__topic_loss_notify(struct topic_core *core, struct topic_peer *peer, uint64_t age_ns, uint64_t filter);
/* The same, but a host without subscribers is sent nothing until it has one, which keeps an idle cluster silent. */
void weft__topic_loss_queue(struct topic_core *core, struct topic_peer *peer, struct topic_notice notice);
/* Asks the bridge to create the unrecorded markers of a filter. Returns the transport's error. */
int weft__topic_loss_send_unrecorded(struct topic_core *core, struct topic_peer *bridge, uint64_t filter);
/* Tells this session's subscriptions, or the peers that this bridge forwards to, that the peer's messages may be missing. */
void weft__topic_loss_report(struct topic_core *core, const struct topic_peer *from, uint64_t age_ns, uint64_t filter);
/* The same for a bridge, about messages that were published on its host. span_ns: as in struct topic_notice. */
void weft__topic_loss_notify_hosts(struct topic_core *core, uint64_t age_ns, uint64_t span_ns, uint64_t filter);
/* Tells the host's subscriptions within these ages of the filter's publishers that have ended since they opened. */
void weft__topic_loss_notify_new(struct topic_core *core, struct topic_peer *peer, uint64_t filter, uint64_t min_age_ns,
				 uint64_t max_age_ns);
/* Extends the peer's pending notice to all older subscriptions. */
void weft__topic_loss_widen(struct topic_core *core, struct topic_peer *peer);
bool weft__topic_loss_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t number,
			      struct weft__decoder *in);
bool weft__topic_activity_receive(struct topic_core *core, struct topic_peer *peer, uint64_t unmatched,
				  struct weft__decoder *in);
/* Sends the peer's notice if it is due. Returns when to call again. */
uint64_t weft__topic_loss_poll(struct topic_core *core, struct topic_peer *peer);

/* The peer has been added. */
void weft__topic_loss_on_peer(struct topic_core *core, struct topic_peer *peer);
/* The peer has returned, or has sent its interest or its status. */
void weft__topic_loss_review(struct topic_core *core, struct topic_peer *peer);
/* The peer has become unreachable. Call it before the peer's state says so. */
void weft__topic_loss_on_suspend(const struct topic_core *core, struct topic_peer *peer);

static inline bool topic_is_first_interest(const struct topic_core *core, const struct topic_peer *peer)
{
	return core->now_ns < peer->loss.first_interest_end_ns;
}

/* The peer has announced a pattern that it did not have. */
static inline void weft__topic_loss_on_pattern(const struct topic_core *core, struct topic_peer *peer,
					       const char *pattern)
{
	if (topic_is_first_interest(core, peer))
		peer->loss.first_patterns |= weft__topic_loss_filter(pattern);
	if (peer->loss.interest_state != TOPIC_INTEREST_CURRENT)
		peer->loss.new_patterns |= weft__topic_loss_filter(pattern);
}

/* The peer has sent its interest or its status. */
void weft__topic_loss_on_interest(struct topic_core *core, struct topic_peer *peer);
/* The peer has become a stream's upstream. */
void weft__topic_loss_on_attach(const struct topic_core *core, const struct topic_stream *stream);
/* A host that is gone has left the member table. has_left: its weftd said that it was stopping. */
void weft__topic_loss_on_expiry(struct topic_core *core, struct topic_peer *peer, bool has_left);
/* The session has ended with a last will for the topic. It may never have had a bridge to report its activity to. */
void weft__topic_loss_on_will(struct topic_core *core, const struct topic_peer *peer, const char *topic);
/* Before the peer is removed. */
void weft__topic_loss_on_remove(struct topic_core *core, const struct topic_peer *peer);
/* Before the first message of a stream that is published here, and before such a stream is freed. */
void weft__topic_loss_on_publish(struct topic_core *core, const struct topic_stream *stream);
void weft__topic_loss_on_finish(struct topic_core *core, const struct topic_stream *stream);
/* Before such a stream is freed, for a bridge that has not answered the session yet. */
void weft__topic_loss_on_unanswered(struct topic_core *core, struct topic_peer *bridge,
				    const struct topic_stream *stream);
/* The session has opened on a host of a cluster whose bridge is down. */
void weft__topic_loss_on_bridge_down(struct topic_core *core, bool leaves_markers);
/* The bridge's predecessors have had publishers of the filter's topics. */
void weft__topic_loss_on_restart(struct topic_core *core, uint64_t filter);
/* They may have missed the subscriptions of this new peer that are younger than age_ns. WEFT_NEVER: they have never met it. */
void weft__topic_loss_on_outdated(const struct topic_core *core, struct topic_peer *peer, uint64_t age_ns);
/* The age of the host's oldest subscriptions that may need a notice when it returns. 0: none does. */
uint64_t weft__topic_loss_unreported_age(const struct topic_core *core, const struct topic_peer *peer);
/* The bridge's predecessor has kept streams for the host since age_ns ago. */
void weft__topic_loss_on_absent(struct topic_core *core, struct topic_peer *peer, uint64_t age_ns);
/* Whether another session tells the next bridge of this session's stream, so that it needs no marker. */
bool weft__topic_loss_is_reported_by_peer(struct topic_core *core, const struct topic_stream *stream);
/* Before a peer's reader closes. */
void weft__topic_loss_on_close(struct topic_core *core, const struct topic_reader *reader);
/* Before a stream loses its upstream. */
void weft__topic_loss_on_detach(struct topic_core *core, const struct topic_stream *stream);

/* stall.c: the peer has announced a pattern that it did not have. */
void weft__topic_stall_on_pattern(struct topic_core *core, struct topic_peer *peer, const char *pattern);
/* Publishers of the filter's topics have ended, and may have had unknown subscribers on other hosts. */
void weft__topic_stall_on_unmatched(struct topic_core *core, uint64_t filter);

/* late_interest.c: the peer has sent its interest or its status, or its recovery has run out of time. */
void weft__topic_late_on_interest(struct topic_core *core, struct topic_peer *peer);
void weft__topic_late_on_overdue(struct topic_core *core, struct topic_peer *peer);

/* How long other hosts wait for a restarted bridge to find its sessions. It tells one that takes half the grace time. */
static inline uint64_t topic_search_ns(uint64_t grace_ns)
{
	return grace_ns / 5 * 3;
}

/* outage.c: this host has gained a pattern. */
void weft__topic_outage_on_pattern(struct topic_core *core, const char *pattern);
void weft__topic_outage_on_resume(struct topic_core *core, struct topic_peer *peer, bool has_restarted);
/* Both for the optional end of a status. */
void weft__topic_outage_encode(const struct topic_core *core, const struct topic_peer *peer, struct weft__encoder *out);
void weft__topic_outage_receive(struct topic_core *core, struct topic_peer *peer, struct weft__decoder in);

static inline struct topic_peer *topic_find_bridge(const struct topic_core *core)
{
	WEFT_LIST_FOR_EACH(at, &core->peers)
		if (topic_is_bridge(TOPIC_PEER(at)))
			return TOPIC_PEER(at);
	return NULL;
}

/* The age of a notice to a host that has just been added. Younger subscriptions were still becoming known, and are told only if synced. */
static inline uint64_t topic_join_margin_ns(const struct topic_core *core)
{
	return topic_min(core->grace_ns, TOPIC_GRACE_NS);
}

/*
 * Whether this host's publishers may have gone on without a host that the bridge does not know. A session that was there first holds
 * its messages for the grace time, and a later one only while the bridge is starting.
 */
static inline bool topic_have_publishers_run(const struct topic_core *core)
{
	return core->now_ns >= core->losses.held_until_ns ||
	       (core->losses.has_new_session && (!core->is_starting || core->now_ns >= core->startup_deadline_ns));
}

#endif
