/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Aggregation: blocks that are too short to be striped over the data workers cross to another host as one message. That takes a
 * copy at each end, which costs the stream's own worker much less than encrypting and sending them.
 */
#ifndef WEFT_TOPIC_AGGREGATE_H
#define WEFT_TOPIC_AGGREGATE_H

#include "topic/protocol.h"

struct topic_aggregate {
	struct weft_loan *loan; /* the caller's; NULL: there is no aggregate */
	uint64_t end;           /* after its last message */
	bool is_delayed;        /* the reader should be sent nothing yet. Its stream will be polled again */
	bool lacks_room;        /* a delayed one waits for its link, and not for more blocks */
};

static inline struct topic_link_state topic_link_state_of(struct topic_route route)
{
	return route.peer->transport->link_state ? route.peer->transport->link_state(&route)
						 : (struct topic_link_state){0};
}

static inline uint64_t topic_mean_message_bytes(const struct topic_queue *queue)
{
	return (queue->small_bytes + queue->large_bytes) / topic_max(queue->messages, 1);
}

/* The queued messages from received to the reader's cursor. */
static inline uint64_t topic_in_flight(const struct topic_reader *reader, uint64_t received)
{
	return reader->cursor - topic_min(reader->cursor, topic_max(received, reader->stream->queue.first));
}

/* Copies the blocks at the reader's cursor, if they should be striped. The messages from received to the cursor are in flight. */
struct topic_aggregate weft__topic_aggregate(struct topic_core *core, struct topic_reader *reader,
					     struct topic_link_state link, uint64_t received);
/* Receives each of its blocks. Borrows data. */
void weft__topic_aggregate_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, struct iovec data);

#endif
