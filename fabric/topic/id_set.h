/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The number of subscribers does not prove that a restarted bridge has found the earlier ones, since new ones count too. So
 * acknowledgements also list the sessions that have blocking subscribers, and a reader compares that list with its last one.
 *
 * Required subscribers and recorders are left out, because another may replace them (required.h, recording.h).
 *
 * Likewise, a bridge's status lists the hosts of its digest, so that a session can tell a lost host from a new one.
 *
 * A list that is too long is replaced by the sum of its ids. An id then seems to be missing until the bridge is
 * complete, so a flush can fail needlessly.
 */
#ifndef WEFT_TOPIC_ID_SET_H
#define WEFT_TOPIC_ID_SET_H

#include "topic/protocol.h"

#define TOPIC_IDS_MAX 1024u

/* The sum of the ids that the stream's acknowledgements list. 0: they list none. */
uint32_t weft__topic_sessions_sum(const struct topic_core *core, const struct topic_stream *stream);
/* Appends the list to an acknowledgement. */
void weft__topic_sessions_encode(const struct topic_core *core, const struct topic_stream *stream,
				 struct weft__encoder *out);
/* Appends the list of hosts to a bridge's status. */
void weft__topic_hosts_encode(const struct topic_core *core, uint64_t digest, struct weft__encoder *out);
/* Reads the list that ends a frame. Unless is_final, the set keeps the ids that it lacks. A frame without a list clears the set. */
void weft__topic_id_set_receive(struct topic_id_set *set, struct weft__decoder *in, bool is_final);

#endif
