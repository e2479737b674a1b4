/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The number of subscribers does not prove that a restarted bridge has found the earlier ones, since new ones count too. So
 * acknowledgements also list the sessions that have blocking subscribers, and a reader compares that list with its last one.
 *
 * Required subscribers and recorders are left out, because another may replace them (required.h, recording.h).
 *
 * A list that is too long is replaced by the sum of its ids. A session then seems to be missing until the bridge is
 * complete, so a flush can fail needlessly.
 */
#ifndef WEFT_TOPIC_SESSION_SET_H
#define WEFT_TOPIC_SESSION_SET_H

#include "topic/protocol.h"

#define TOPIC_SESSION_IDS_MAX 1024u

/* The sum of the ids that the stream's acknowledgements list. 0: they list none. */
uint32_t weft__topic_session_set_sum(const struct topic_core *core, const struct topic_stream *stream);
/* Appends the list to an acknowledgement. */
void weft__topic_session_set_encode(const struct topic_core *core, const struct topic_stream *stream,
				    struct weft__encoder *out);
/* Reads the list that may end an acknowledgement. Unless is_final, the reader also keeps the sessions that it lacks. */
void weft__topic_session_set_receive(struct topic_reader *reader, struct weft__decoder *in, bool is_final);

#endif
