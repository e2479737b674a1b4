/* SPDX-License-Identifier: Apache-2.0 */
/*
 * After a bridge has restarted, its upstream compares the number of required subscribers with the last one (required.h). A new
 * subscriber must not make up for one that has died meanwhile. So it is uncounted until the publisher confirms that it has counted it.
 * One that has closed must not look dead. So while its session has the stream, a second number includes it until its end is confirmed.
 *
 * Each hop acknowledges both sums, with a version that changes when either grows. The publisher returns the version in an offer. A hop
 * whose version is still the same does likewise for its own peers. A frame that is lost with a bridge can cause a needless failure.
 *
 * A subscriber that is older than the publisher is owed all messages, and is counted from the start.
 */
#ifndef WEFT_TOPIC_UNCOUNTED_H
#define WEFT_TOPIC_UNCOUNTED_H

#include "topic/protocol.h"

/* Behind a peer that sends no count, there is at least one. */
static inline uint32_t topic_required_of(const struct topic_reader *reader)
{
	return reader->required_count ?: reader->is_required && !reader->tells_required_end;
}

/* For a required subscription's new reader, or for a session's reader that has become required without a count. */
void weft__topic_uncounted_add(const struct topic_core *core, struct topic_reader *reader);
/* Counted subscribers have ended, and no reader holds their number. */
void weft__topic_uncounted_add_ended(const struct topic_core *core, struct topic_stream *stream, uint32_t count);
/* The reader's subscribers have the whole stream, and stay in its count. */
void weft__topic_uncounted_keep(const struct topic_reader *reader);
/* For an acknowledgement. */
struct topic_uncounted weft__topic_uncounted(const struct topic_stream *stream);
/* With the acknowledgement whose count has become the reader's required_count or required_min. */
void weft__topic_uncounted_on_ack(const struct topic_core *core, struct topic_reader *reader,
				  struct topic_uncounted uncounted);
/* The publisher has counted the subscribers of the stream's version. The stream must be polled afterwards. */
void weft__topic_uncounted_confirm(struct topic_stream *stream);

#endif
