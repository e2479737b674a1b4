/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Between hosts, a request can overtake the subscription for its reply. So in a session that has received from its bridge, a
 * short-lived stream that has had no reader lingers after its close, and is offered if a pattern arrives meanwhile.
 * Holding the request back instead would cost every publisher of the subscribing session a round trip.
 *
 * A lingering stream is not in the core's list of streams, so nothing polls it. Its close has succeeded, so it never fails the
 * session, also after a late offer.
 */
#ifndef WEFT_TOPIC_LINGER_H
#define WEFT_TOPIC_LINGER_H

#include "topic/protocol.h"

#define TOPIC_LINGER_NS UINT64_C(1000000000)  /* about the time in which an outage is detected */
#define TOPIC_LINGER_BYTES ((size_t)16 << 20) /* of all streams */
#define TOPIC_LINGER_MIN_BYTES 4096u          /* that a stream counts as */

/* For a published stream that has finished. False: the caller frees it. */
bool weft__topic_linger_begin(struct topic_core *core, struct topic_stream *stream);
/* The bridge has become a reader of the lingering stream. */
void weft__topic_linger_on_reader(struct topic_core *core, struct topic_stream *stream);
/* Frees the streams that have expired at time_ns, and the oldest beyond the limit. */
void weft__topic_linger_expire(struct topic_core *core, uint64_t time_ns);

#endif
