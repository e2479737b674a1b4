/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loss notices. A stream reports its own gaps. Where no stream is left to do so, a notice tells the subscriptions behind a peer that
 * messages of any publisher may be missing. It has an age, and concerns only the subscriptions that are older. It also has a
 * Bloom filter of the first tokens of its topics, which spares most subscriptions of other applications.
 */
#ifndef WEFT_TOPIC_LOSS_H
#define WEFT_TOPIC_LOSS_H

#include "topic/protocol.h"

#include <weft_internal/replay_topics.h>

#define TOPIC_LOSS_ANY UINT64_MAX /* the filter of unknown topics */

/* Sends the peer a notice as soon as it can be reached. It merges with an older one. */
void weft__topic_loss_notify(struct topic_core *core, struct topic_peer *peer, uint64_t age_ns, uint64_t filter);
/* Asks the bridge to create the unrecorded markers of a filter. Returns the transport's error. */
int weft__topic_loss_send_unrecorded(struct topic_core *core, struct topic_peer *bridge, uint64_t filter);
/* Tells this session's subscriptions, or the peers that this bridge forwards to, that the peer's messages may be missing. */
void weft__topic_loss_report(struct topic_core *core, const struct topic_peer *from, uint64_t age_ns, uint64_t filter);
bool weft__topic_loss_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t number,
			      struct weft__decoder *in);
/* Sends the peer's notice if it is due. Returns when to call again. */
uint64_t weft__topic_loss_poll(struct topic_core *core, struct topic_peer *peer);

/* The peer has been added. */
void weft__topic_loss_on_peer(struct topic_core *core, struct topic_peer *peer);
/* The peer has returned, or has sent its interest or its status. */
void weft__topic_loss_review(struct topic_core *core, struct topic_peer *peer);
/* Before a peer's reader closes. */
void weft__topic_loss_on_close(struct topic_core *core, const struct topic_reader *reader);
/* Before a stream loses its upstream. */
void weft__topic_loss_on_detach(struct topic_core *core, const struct topic_stream *stream);

/* The age of a notice to a host that has just been added. Younger subscriptions were still becoming known, and are not told. */
static inline uint64_t topic_join_margin_ns(const struct topic_core *core)
{
	return topic_min(core->grace_ns, TOPIC_GRACE_NS);
}

#endif
