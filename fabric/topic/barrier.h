/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a message behind the subscriptions that its session opened before it, so that a request does not overtake the
 * subscription for its reply. Interest and data take different routes. So on each hop a barrier frame precedes the message, with
 * the version of the sender's interest, and the receiver holds the message until it has that version and has passed it on.
 *
 * The receiver waits because the publisher may not poll again, and would need a round trip. Trees carry no barriers.
 *
 * The loss of a barrier leaves no gap in the data. So a receiver that may have lost frames assumes one, until the next offer
 * gives the version.
 */
#ifndef WEFT_TOPIC_BARRIER_H
#define WEFT_TOPIC_BARRIER_H

#include "topic/protocol.h"

/* The longest wait on a hop. The short one fits into the margin that each hop adds to a limit on blocking. */
#define TOPIC_BARRIER_NS UINT64_C(1000000000)
#define TOPIC_BARRIER_SHORT_NS UINT64_C(50000000)
#define TOPIC_BARRIER_BACKLOG 32u

void weft__topic_barrier_on_subscribe(struct topic_core *core, const char *pattern);
/* The version that the reader's peer has to wait for, or 0. */
uint64_t weft__topic_barrier_version(const struct topic_core *core, const struct topic_reader *reader);
/* Call it if topic_needs_barrier, after the interest is announced. It overwrites core->frame. Errors as send. */
int weft__topic_barrier_send(struct topic_core *core, struct topic_reader *reader, topic_send_fn *send);
void weft__topic_barrier_receive(struct topic_core *core, const struct topic_peer *peer, uint64_t id, uint64_t version);
/* Frames from the stream's upstream may have been lost. */
void weft__topic_barrier_on_resync(struct topic_core *core, struct topic_stream *stream);
void weft__topic_barrier_on_offer(struct topic_stream *stream, uint64_t version);
/* Lifts the stream's barriers that are satisfied or have expired. */
void weft__topic_barrier_poll(struct topic_core *core, struct topic_stream *stream);
/* Whether the reader's wait does not count against the limit on blocking. */
bool weft__topic_barrier_pauses_limit(const struct topic_reader *reader);
/* Before the version of the peer's interest advances. */
void weft__topic_barrier_on_interest(struct topic_core *core, struct topic_peer *peer);
/* The groups' announced versions cover all interest that the bridge has received. */
void weft__topic_barrier_on_announce(struct topic_core *core);

static inline const struct topic_epoch *topic_epoch_of(const struct topic_core *core, const struct topic_stream *stream)
{
	return stream->zone == TOPIC_ZONE_NONE ? &core->barriers.subscribed : &stream->barrier.lifted;
}

static inline bool topic_needs_barrier(const struct topic_core *core, const struct topic_reader *reader)
{
	return reader->epoch != topic_epoch_of(core, reader->stream)->count;
}

/* Whether a reader that drops has room for another message. One of depth 1 waits too, until the next message replaces its own. */
static inline bool topic_has_short_backlog(const struct topic_reader *reader)
{
	const struct topic_stream *stream = reader->stream;

	return stream->next - stream->barrier.first.sequence <
		       topic_min(topic_max(reader->depth ?: UINT32_MAX, 2), TOPIC_BARRIER_BACKLOG) &&
	       stream->queue.large_bytes < TOPIC_QUEUE_LARGE_BYTES / 4;
}

static inline bool topic_is_at_barrier(const struct topic_reader *reader)
{
	const struct topic_barrier *barrier = &reader->stream->barrier.first;

	return barrier->version && reader->cursor >= barrier->sequence &&
	       (reader->is_blocking || topic_has_short_backlog(reader));
}

#endif
