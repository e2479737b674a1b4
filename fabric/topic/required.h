/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reports the messages that a required subscriber lacks when it ends.
 *
 * The removal of its interest and the acknowledgements take different routes. An acknowledgement that overtakes the removal also
 * covers messages that arrived after the subscriber had gone, so it says where the latest required subscriber ended. A removal that
 * overtakes the last acknowledgement would report a loss where there is none. So a bridge's removal waits up to a second for that
 * acknowledgement. A session may not poll again, so its removal only waits for a poll of the channel.
 *
 * No interest is removed while another required subscriber remains behind the hop. So acknowledgements also count them, and a hop
 * reports a loss when the count falls or the end rises. Both are state and not events, so a restarted bridge repeats no report.
 *
 * A subscriber that dies while its bridge is down leaves no end. So after a restart, the hop before the bridge keeps the last count
 * until as many subscribers have been found again, without the new ones (uncounted.h).
 */
#ifndef WEFT_TOPIC_REQUIRED_H
#define WEFT_TOPIC_REQUIRED_H

#include "topic/protocol.h"

#define TOPIC_REQUIRED_UNKNOWN UINT32_MAX /* as a count: a hop has yet to hear from some of its peers */

/* The fields of an acknowledgement. */
struct topic_required_ack {
	uint64_t end;
	uint32_t count, ended;
	uint32_t min;    /* a lower bound that replaces an unknown or outdated count at a restart; 0: none */
	bool is_partial; /* the peer may not have found all subscribers */
	struct topic_uncounted uncounted;
};

void weft__topic_reader_set_required(const struct topic_core *core, struct topic_reader *reader, bool is_required);
/* Its subscriber has gone. If that was required, the messages that it has not acknowledged count as lost. */
void weft__topic_reader_abandon(const struct topic_core *core, struct topic_reader *reader);
/* Subscribers that have the whole stream stay in the count. */
void weft__topic_required_on_close(const struct topic_core *core, struct topic_reader *reader);
/* For an acknowledgement. */
uint32_t weft__topic_required_count(const struct topic_stream *stream);
/* Likewise: the counted subscribers whose end the publisher has yet to confirm. */
uint32_t weft__topic_required_ended(const struct topic_stream *stream);
/* Likewise: a lower bound of the count, also while that is unknown. */
uint32_t weft__topic_required_min(const struct topic_stream *stream);
/* The successor of the reader's peer has to find as many. */
void weft__topic_required_on_restart(struct topic_reader *reader);
/* For a stream that an offer to a required reader has just opened, before it is matched. */
void weft__topic_required_on_open(struct topic_core *core, struct topic_stream *stream,
				  const struct topic_peer *upstream);
/* Before the acknowledgement's other fields are applied. */
void weft__topic_required_on_ack(const struct topic_core *core, struct topic_reader *reader,
				 const struct topic_required_ack *ack);
/* For an acknowledgement without those fields: of an older version, or of a restarted bridge with no required subscriber. */
void weft__topic_required_on_plain_ack(const struct topic_core *core, struct topic_reader *reader, bool is_partial);
/* Whether the removal of the reader's interest still waits. It then has a removal_deadline_ns. */
bool weft__topic_required_defers_removal(struct topic_core *core, struct topic_reader *reader);
/* A reader for which the removal of the peer's interest would report a loss now, or NULL. */
const struct topic_reader *weft__topic_required_behind(const struct topic_core *core, const struct topic_peer *peer);

#endif
