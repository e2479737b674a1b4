/* SPDX-License-Identifier: Apache-2.0 */
/*
 * After a bridge has restarted, a subscription asks for the messages after the last one that it has had. One whose first offer was
 * lost with the bridge has no such position. So the upstream's offers say up to where it has had acknowledgements, and when the
 * bridge was lost. Later hops pass that on, and the subscriptions that are older start there. They can thus get a few
 * messages that were still unacknowledged when they opened, which is better than skipping later ones.
 *
 * A route has two bridges. A subscription that opens between their restarts starts at the later one's sequence number.
 */
#ifndef WEFT_TOPIC_RESTART_H
#define WEFT_TOPIC_RESTART_H

#include "topic/protocol.h"

/* The reader's peer has restarted. */
void weft__topic_restart_begin(struct topic_reader *reader);
/* Appends the offer's optional fields. */
void weft__topic_restart_encode(const struct topic_core *core, const struct topic_reader *reader,
				struct weft__encoder *out);
/* For an offer that attaches the stream. The messages below known have been here before. */
struct topic_restarts weft__topic_restarts_of_offer(const struct topic_core *core, const struct topic_offer *offer,
						    uint64_t known);
/* The first message that the subscription is owed, or UINT64_MAX. */
uint64_t weft__topic_restart_owed(const struct topic_core *core, const struct topic_stream *stream,
				  const struct topic_subscription *subscription);
/* Whether a bridge on the stream's route may still be finding its earlier subscribers. */
bool weft__topic_restart_is_recent(const struct topic_core *core, const struct topic_stream *stream);

/* A bridge acknowledges 0 while one of its blocking readers has not answered. */
static inline void topic_restart_on_ack(struct topic_reader *reader)
{
	for (unsigned int hop = 0; reader->acked && hop < TOPIC_RESTART_HOPS; hop++) {
		struct topic_restart *restart = &reader->restarts.of[hop];

		*restart = (struct topic_restart){topic_max(restart->sequence, reader->acked), 0};
	}
}

/* Whether no acknowledgement has counted since a restart on the reader's route. */
static inline bool topic_restart_is_pending(const struct topic_reader *reader)
{
	return reader->restarts.of[TOPIC_PUBLISHER_BRIDGE].time_ns ||
	       reader->restarts.of[TOPIC_SUBSCRIBER_BRIDGE].time_ns;
}

/* Upstream had acknowledgements up to this message at the latest restart. 0: there has been none. */
static inline uint64_t topic_restarted_at(const struct topic_stream *stream)
{
	return topic_max(stream->offer.restarts.of[TOPIC_PUBLISHER_BRIDGE].sequence,
			 stream->offer.restarts.of[TOPIC_SUBSCRIBER_BRIDGE].sequence);
}

#endif
