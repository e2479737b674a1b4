/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the messages that a required subscriber lacks when it ends.
 *
 * The removal of its interest and the acknowledgements take different routes. An acknowledgement that overtakes the removal also
 * covers messages that arrived after the subscriber had gone, so it says where the last required subscriber ended. A removal that
 * overtakes the last acknowledgement would report a loss where there is none, so within a host it waits for a poll of the channel.
 */
#ifndef WEFT_TOPIC_REQUIRED_H
#define WEFT_TOPIC_REQUIRED_H

#include "topic/protocol.h"

void weft__topic_reader_set_required(struct topic_reader *reader, bool is_required);
/* Its subscriber has gone. If that was required, the messages that it has not acknowledged count as lost. */
void weft__topic_reader_abandon(const struct topic_reader *reader);
/* For an acknowledgement; 0: none. */
uint64_t weft__topic_required_end(const struct topic_stream *stream);
/* For a stream that an offer to a required reader has just opened, before it is matched. */
void weft__topic_required_on_open(struct topic_core *core, struct topic_stream *stream,
				  const struct topic_peer *upstream);
/* end: the peer's required_end. */
void weft__topic_required_on_ack(struct topic_reader *reader, uint64_t end);
/* On a bridge, before it announces a removal. */
void weft__topic_required_acknowledge(struct topic_core *core);
/* A reader for which the removal of the peer's interest would report a loss now, or NULL. */
const struct topic_reader *weft__topic_required_behind(const struct topic_core *core, const struct topic_peer *peer);

#endif
