/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The topic protocol, as a state machine without I/O or a clock. Publishers, subscribers and bridges all run it.
 *
 * A stream is the messages of one publisher. Each process on its route has a queue for it, filled by the application or by one
 * upstream peer, and a reader (a position in the queue) for each interested peer or subscription. Every hop is go-back-N with
 * idempotent frames, so it may lose, repeat or reorder them. A hop acknowledges what its blocking readers have acknowledged,
 * which makes back-pressure end to end and keeps unconsumed messages at the publisher. Only the publisher keeps a history.
 */
#ifndef WEFT_TOPIC_PROTOCOL_H
#define WEFT_TOPIC_PROTOCOL_H

#include "topic/peer.h"
#include "topic/recording.h"
#include "topic/stream.h"

/* ---- names.c ---- */

bool weft__topic_is_valid(const char *name, bool is_pattern);
/* -WEFT_EINVAL, with the last error. */
int weft__topic_check(const char *name, bool is_pattern);
bool weft__topic_matches(const char *pattern, const char *topic);

/* ---- access.c ---- */

bool weft__topic_may_read(const struct topic_core *core, const struct topic_peer *peer, const char *topic);
bool weft__topic_may_subscribe(const struct topic_core *core, const struct topic_peer *peer, const char *pattern);
bool weft__topic_may_publish_any(const struct topic_core *core, const struct topic_peer *peer);
enum topic_medium weft__topic_medium_for(const struct topic_core *core, const struct topic_peer *peer);
/* Both tell the peer if it is denied: a pattern is, if it can match no topic that the peer may read. */
bool weft__topic_check_publisher(struct topic_core *core, struct topic_peer *peer, uint64_t id, const char *topic);
void weft__topic_check_pattern(struct topic_core *core, struct topic_peer *peer, const char *pattern);
bool weft__topic_denial_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id,
				const struct weft__decoder *in);
/* For a stream that is published here. The check is skipped if the stream has had a reader, or weftd has no rules. */
void weft__topic_check_begin(struct topic_core *core, struct topic_stream *stream);
void weft__topic_check_poll(struct topic_core *core, struct topic_stream *stream);
bool weft__topic_check_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t verdict,
			       struct weft__decoder *in);
/* Also applies it to the streams that there are. */
void weft__topic_set_authorizer(struct topic_core *core, weft_authorize_fn *authorize, void *user);

/* ---- interest.c ---- */

struct topic_interest *weft__topic_interest_find(const struct topic_node *pattern, const struct topic_peer *peer);
void weft__topic_interest_link(struct topic_core *core, struct topic_interest *interest, struct topic_node *pattern);
void weft__topic_interest_unlink(struct topic_core *core, struct topic_interest *interest);
void weft__topic_interests_clear(struct topic_core *core, struct topic_peer *peer);
/* The peer has restarted. */
void weft__topic_interests_inherit(struct topic_peer *peer);
/* Applies the peer's state to its interests and readers. */
void weft__topic_interests_refresh(struct topic_core *core, struct topic_peer *peer);
bool weft__topic_interest_receive(struct topic_core *core, struct topic_peer *peer, uint64_t digest, uint64_t version,
				  struct weft__decoder *in);
bool weft__topic_changes_receive(struct topic_core *core, struct topic_peer *peer, uint64_t version,
				 struct weft__decoder *in);

/* ---- announce.c ---- */

/* Sets its demand, which peers hear of in the next poll. */
void weft__topic_interest_set(struct topic_core *core, struct topic_interest *interest, enum topic_demand demand);
/* NULL without memory. */
struct topic_group *weft__topic_group_join(struct topic_core *core, const struct topic_peer *peer);
void weft__topic_group_leave(struct topic_group *group);
/* Whether messages between their peers pass through here. */
bool weft__topic_forwards(const struct topic_group *a, const struct topic_group *b);
/* Sends whole lists under a new version. */
void weft__topic_announce_again(struct topic_core *core);
/* Adds ">" to the list of a session whose socket is full, until it gets the whole list. False: it has not been sent. */
bool weft__topic_announce_wildcard(struct topic_core *core, struct topic_peer *peer);
/* A hash of the names of the other hosts that have an interest, apart from that one. Never 0. */
uint64_t weft__topic_hosts_digest(const struct topic_core *core, const struct topic_peer *except);
void weft__topic_interest_poll(struct topic_core *core);
/* The peer has returned, and is told everything again. */
void weft__topic_announce_reset(struct topic_core *core, struct topic_peer *peer, bool has_restarted);

/* ---- match.c ---- */

/* Both open and update readers: for all who want the stream, and on all streams that the pattern matches. */
void weft__topic_stream_match(struct topic_core *core, struct topic_stream *stream);
void weft__topic_interest_match(struct topic_core *core, const struct topic_interest *interest);
/* Applies the removals of interest that no longer wait: see required.h. */
void weft__topic_removals_poll(struct topic_core *core, struct topic_stream *stream);

/* ---- state.c ---- */

/* upstream: for TOPIC_STREAM_RECEIVING, _UNCONFIRMED and _WITHDRAWN; else NULL. */
void weft__topic_stream_set_state(struct topic_core *core, struct topic_stream *stream, enum topic_stream_state state,
				  struct topic_peer *upstream);
void weft__topic_stream_set_obstacle(struct topic_stream *stream, enum topic_obstacle obstacle);
void weft__topic_peer_set_state(struct topic_peer *peer, enum topic_contact contact, enum topic_recovery recovery);

/* ---- tombstone.c ---- */

/* Valid until the next one is added. NULL if there is none. */
const struct topic_tombstone *weft__topic_tombstone_find(const struct topic_core *core, uint64_t id);
/* False without memory. */
bool weft__topic_tombstone_add(struct topic_core *core, const struct topic_stream *stream);
/* If the offered stream may have had a tombstone that was dropped: the time before which. Else 0. */
uint64_t weft__topic_tombstone_horizon(const struct topic_core *core, const struct topic_offer *offer);
void weft__topic_tombstones_free(struct topic_core *core);

/* ---- peer.c ---- */

/* False without memory. */
bool weft__topic_peer_add(struct topic_core *core, struct topic_peer *peer);
void weft__topic_peer_remove(struct topic_core *core, struct topic_peer *peer);
/* Hands all state to a peer that has not been added, which takes the other's place. */
void weft__topic_peer_move(struct topic_core *core, struct topic_peer *from, struct topic_peer *to);
/* It is unreachable. Nothing is sent to it until it is resumed. */
void weft__topic_peer_suspend(struct topic_core *core, struct topic_peer *peer);
void weft__topic_peer_resume(struct topic_core *core, struct topic_peer *peer, bool has_restarted);
/* A heartbeat has found that a session's bridge has acknowledged nothing new. It may suspend the peer. */
void weft__topic_peer_watch(struct topic_core *core, struct topic_peer *peer);
/* A frame has come from a peer that has missed heartbeats. */
void weft__topic_peer_heard(struct topic_core *core, struct topic_peer *peer);
/* After its interest or status has changed. */
void weft__topic_peer_review(struct topic_core *core, struct topic_peer *peer);
void weft__topic_peers_poll(struct topic_core *core);
/* Its recovering peer has found the subscribers. */
void weft__topic_reader_release(struct topic_core *core, struct topic_reader *reader);
bool weft__topic_status_receive(struct topic_core *core, struct topic_peer *peer, uint64_t digest, uint64_t version,
				struct weft__decoder *in);
/* A hash of the hosts that have ever had an interest and are not gone. Never 0. */
uint64_t weft__topic_interested_hosts(const struct topic_core *core, bool *are_complete);
/* Frames to or from it were lost: exchange all state again. */
void weft__topic_peer_resync(struct topic_core *core, struct topic_peer *peer);

/* ---- stream.c ---- */

void weft__topic_core_init(struct topic_core *core, struct weft_worker *worker, uint64_t seed);
/* Peers and subscriptions must have been removed. */
void weft__topic_core_fini(struct topic_core *core);
/* Sends what is due and fills core->ready. Returns how much it did. */
unsigned int weft__topic_poll(struct topic_core *core);
void weft__topic_writable(struct topic_core *core);
void weft__topic_set_discovering(struct topic_core *core, bool is_discovering);

struct topic_stream *weft__topic_stream_find(struct topic_core *core, uint64_t id);
/* -WEFT_ENOSPC, -WEFT_ENOMEM. */
int weft__topic_stream_open(struct topic_core *core, uint64_t id, const char *topic, bool may_exceed_limit,
			    struct topic_stream **out);
void weft__topic_stream_close(struct topic_core *core, struct topic_stream *stream);
/* Its upstream is gone. */
void weft__topic_stream_detach(struct topic_core *core, struct topic_stream *stream);
/* Drops what no blocking reader needs until the queue has room. False: it stays full. */
bool weft__topic_stream_make_room(struct topic_core *core, struct topic_stream *stream);
/* The lowest acknowledgement of its readers, or of the blocking ones; UINT64_MAX if there are none. */
uint64_t weft__topic_stream_acked(const struct topic_stream *stream, bool blocking_only);
unsigned int weft__topic_stream_subscribers(const struct topic_stream *stream);
/* A message that blocking subscribers may lack because they were given up, or 0. Of several such events, the latest. */
uint64_t weft__topic_stream_owed(const struct topic_stream *stream);
/* Whether a hop has no room for it. */
bool weft__topic_stream_is_refused(const struct topic_stream *stream);
/* Messages from here on may not be dropped. */
uint64_t weft__topic_stream_hold(const struct topic_core *core, const struct topic_stream *stream);
/* Drops the messages below sequence that no reader lacks. */
void weft__topic_stream_trim_history(const struct topic_core *core, struct topic_stream *stream, uint64_t sequence);
/* Drops the messages below sequence. */
void weft__topic_stream_trim(struct topic_stream *stream, uint64_t sequence);

struct topic_reader *weft__topic_reader_open(struct topic_stream *stream);
struct topic_reader *weft__topic_reader_find(const struct topic_stream *stream, const struct topic_peer *peer);
/* The start of an unacknowledged loss at the reader or behind it, or 0. */
uint64_t weft__topic_reader_owed(const struct topic_reader *reader);
/* The first message that a peer's subscribers may lack. */
uint64_t weft__topic_reader_first_owed(const struct topic_reader *reader);
void weft__topic_reader_close(struct topic_core *core, struct topic_reader *reader);
/* Fetches the stream again from sequence, if the queue starts later and there is an upstream. */
void weft__topic_stream_rewind(struct topic_stream *stream, uint64_t sequence);

/* ---- scaling.c ---- */

/* Whether all hops to its blocking subscribers can scale their queues. */
bool weft__topic_is_scalable(const struct topic_stream *stream);
/* Whether this hop and all those to its blocking subscribers have had TOPIC_OFFER_ADAPTIVE, and know it. */
bool weft__topic_is_adaptable(const struct topic_stream *stream);
/* A recording has committed that many more of its messages. */
void weft__topic_scaling_adapt(struct topic_core *core, struct topic_stream *stream, uint64_t count);
/* Sets TOPIC_OFFER_SCALED, _BURSTY or _ADAPTIVE for the rest of the stream, and tells the readers. */
void weft__topic_scale(struct topic_core *core, struct topic_stream *stream, uint8_t flags);
/* Whether this hop and the later ones know TOPIC_OFFER_BURSTY. The origin tells its publisher so only if the stream is bursty. */
bool weft__topic_absorbs_bursts(const struct topic_core *core, const struct topic_stream *stream);
/* Unacknowledged messages fill its queue's unscaled limits. */
void weft__topic_scaling_sample(struct topic_core *core, struct topic_stream *stream);
/* Whether it has no room, if all that it holds is unacknowledged. */
bool weft__topic_window_is_full(const struct topic_stream *stream);

/* ---- blocking.c ---- */

void weft__topic_limit_blocking(struct topic_core *core, struct topic_stream *stream);
struct topic_blocker weft__topic_blocker(const struct topic_stream *stream);
/* Of a published stream: updates its gauges, and the problem that names who blocks it. */
void weft__topic_report_blocking(struct topic_core *core, struct topic_stream *stream);
void weft__topic_clear_problem(struct topic_stream *stream);

/* ---- memory.c ---- */

/* Each of these may trim or spill any queue. */
void weft__topic_memory_poll(struct topic_core *core);
/* The worker had no loan. */
void weft__topic_memory_short(struct topic_core *core, size_t wanted_bytes);
/* Errors as weft_loan_get. */
int weft__topic_loan_get(struct topic_core *core, size_t len_bytes, struct weft_loan **out);
/* Takes the loan, and appends it to a queue with room: count small messages, or a large one if 0. False without memory. */
bool weft__topic_push_loan(struct topic_core *core, struct topic_stream *stream, uint32_t count,
			   struct weft_loan *loan);
/* Starts a block for len_bytes: in a loan of loan_bytes if that is not 0 and there is one, else on the heap. False without memory. */
bool weft__topic_open_block(struct topic_core *core, struct topic_stream *stream, size_t len_bytes, size_t loan_bytes);
/* Gives the reader's next message a loan again, if it is large and on the heap. Errors as weft_loan_get. */
int weft__topic_restore(struct topic_core *core, struct topic_reader *reader);

/* ---- heap.c ---- */

/* After a stream's queue or readers have changed. */
void weft__topic_heap_count(struct topic_core *core, struct topic_stream *stream);
void weft__topic_heap_remove(struct topic_stream *stream);
/* Discards received messages until they are within the limit. It may move any stream's next back. */
void weft__topic_heap_limit(struct topic_core *core);

/* ---- publish.c ---- */

int weft__topic_publisher_open(struct topic_core *core, const char *topic, struct topic_stream **out);
/* Appends data, or a loan that it takes, to a queue with room. -WEFT_ENOMEM. */
int weft__topic_publish(struct topic_core *core, struct topic_stream *stream, const void *data, size_t len_bytes,
			struct weft_loan *loan);
/* At each poll. */
void weft__topic_burst_end(const struct topic_core *core, struct topic_stream *stream);
/* Asks for prompt acknowledgements of the messages below end. */
void weft__topic_stream_flush(struct topic_core *core, struct topic_stream *stream, uint64_t end);
/* No message has a number from end on. */
void weft__topic_stream_end(struct topic_core *core, struct topic_stream *stream, uint64_t end);
/* Ends a published stream, if it has not ended. It is freed once its readers are done. */
void weft__topic_publisher_close(struct topic_core *core, struct topic_stream *stream);

/* ---- transmit.c ---- */

/* One step for each reader, without waiting for the poll. */
void weft__topic_send_now(struct topic_core *core, struct topic_stream *stream);
/* Writes the offer for a peer that has never answered to core->frame, and returns its length. */
size_t weft__topic_first_offer(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer);
/* Leaves the end and the newest messages of a stream with a peer that has never answered. */
void weft__topic_leave_tail(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer);
/* Its peer wants to continue there. */
void weft__topic_reader_seek(struct topic_reader *reader, uint64_t sequence, uint32_t offset);
void weft__topic_transmit(struct topic_core *core, struct topic_stream *stream);

/* ---- close.c ---- */

/* False: the transport took nothing. */
bool weft__topic_send_close(struct topic_core *core, struct topic_route route, uint64_t id);
/* The same for a stream that has no reader to try again. The peer would otherwise keep the stream for ever. */
void weft__topic_queue_close(struct topic_core *core, struct topic_route route, uint64_t id);
void weft__topic_closes_send(struct topic_core *core);
void weft__topic_closes_free(struct topic_core *core, struct topic_peer *peer);
void weft__topic_close_receive(struct topic_core *core, struct topic_stream *stream, uint64_t reason,
			       uint64_t generation);
uint64_t weft__topic_next_generation(void);
void weft__topic_withdrawn_poll(struct topic_core *core, struct topic_stream *stream);

/* ---- offer.c ---- */

/* Of an offer's body. False: it is malformed. */
bool weft__topic_offer_decode(struct weft__decoder *in, struct topic_offer *out);
bool weft__topic_offer_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t start,
			       struct weft__decoder *in);
void weft__topic_refusal_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id);

/* ---- receive.c ---- */

/* Sets next, and drops the message that is being assembled. */
void weft__topic_stream_seek(struct topic_stream *stream, uint64_t next);
/* Its newest messages were discarded. It asks for them when its readers have taken the rest, or after a backoff. */
void weft__topic_receive_pause(struct topic_core *core, struct topic_stream *stream);
/* Counts and drops what is malformed. */
void weft__topic_receive(struct topic_core *core, struct topic_peer *peer, const void *frame, size_t len_bytes);
void weft__topic_receive_body(struct topic_core *core, struct topic_peer *peer, const struct topic_header *header,
			      struct weft__decoder *in);
/* A block with its topic_block_word. Takes the loan that data is; without one it copies. data NULL: it could not be kept. */
void weft__topic_receive_block(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t word,
			       struct iovec data, struct weft_loan *loan);
/* Tries again what lacked memory or room. */
void weft__topic_receive_poll(struct topic_core *core, struct topic_stream *stream);

/* ---- acknowledge.c ---- */

void weft__topic_acknowledge(struct topic_core *core, struct topic_stream *stream);
bool weft__topic_ack_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t acked,
			     struct weft__decoder *in);
/* All members of the stream's trees have acknowledged the messages below acked. */
void weft__topic_ack_combined(struct topic_reader *reader, uint64_t acked);

/* ---- tree/origin.c and tree/source.c ---- */

/* Builds, feeds and dissolves the trees of a stream that comes from this host. */
void weft__topic_trees_poll(struct topic_core *core, struct topic_stream *stream);
/* Dissolves the trees, if the reader is a member. It keeps its position. */
void weft__topic_trees_drop(struct topic_core *core, struct topic_reader *reader);
void weft__topic_trees_note_ack(struct topic_core *core, struct topic_reader *reader, unsigned int flags, bool is_seek);
/* Both for a stream that has trees: whether a host must not be sent data directly now, and that it was sent some. */
bool weft__topic_trees_hold_back(const struct topic_reader *reader);
void weft__topic_trees_charge(struct topic_reader *reader, size_t len_bytes);
bool weft__topic_tree_receive(struct topic_core *core, struct topic_peer *peer, uint64_t id, uint64_t trees_id,
			      struct weft__decoder *in);

/* ---- tree/relay.c ---- */

/* NULL unless the tag is that of a packet which the peer is to send down a tree. */
struct topic_relay *weft__topic_relay_find(struct topic_core *core, const struct topic_peer *peer, uint64_t tag);
/* Takes the loan that data is; without one it copies. */
void weft__topic_relay_packet(struct topic_core *core, struct topic_relay *relay, uint64_t tag, uint64_t word,
			      struct iovec data, struct weft_loan *loan);
bool weft__topic_relay_receive(struct topic_core *core, struct topic_stream *stream, struct topic_peer *peer,
			       unsigned int type, uint64_t trees_id, struct weft__decoder *in);
void weft__topic_relay_leave(struct topic_core *core, struct topic_stream *stream);
/* Both for a stream that has a relay. Forget comes before a peer is removed. */
void weft__topic_relay_poll(struct topic_core *core, struct topic_stream *stream);
void weft__topic_relay_forget(struct topic_core *core, struct topic_stream *stream, const struct topic_peer *peer);

/* ---- traces.c ---- */

void weft__topic_trace_keep(struct topic_stream *stream, uint64_t sequence, const struct weft_trace_context *context);
/* The frame with the context of the message that the reader is about to get. Returns its length, or 0 if there is none. */
size_t weft__topic_trace_frame(const struct topic_reader *reader, uint8_t frame[TOPIC_TRACE_FRAME_BYTES]);
/* Sends that frame, if there is one. Errors as send. */
int weft__topic_trace_send(const struct topic_reader *reader, topic_send_fn *send);
bool weft__topic_trace_receive(struct topic_core *core, const struct topic_peer *peer, uint64_t id, uint64_t sequence,
			       struct weft__decoder *in);

/* NULL if the message has none. */
static inline const struct weft_trace_context *topic_trace_of(const struct topic_stream *stream, uint64_t sequence)
{
	const struct topic_trace *trace = stream->traces ? &stream->traces[sequence % TOPIC_TRACE_SLOTS] : NULL;

	return trace && trace->sequence == sequence && trace->context.state ? &trace->context : NULL;
}

/* ---- subscription.c ---- */

/* The caller zeroes it and sets pattern, depth and history. False without memory. */
bool weft__topic_subscribe(struct topic_core *core, struct topic_subscription *subscription);
void weft__topic_unsubscribe(struct topic_core *core, struct topic_subscription *subscription);
void weft__topic_subscription_match(struct topic_core *core, struct topic_subscription *subscription,
				    struct topic_stream *stream);
/* Marks a subscription's reader as ready, or closes it if it is done. */
void weft__topic_subscription_poll(struct topic_core *core, struct topic_reader *reader);
/* The next message or report, valid until the next call; NULL if there is none. */
const struct weft_topic_message *weft__topic_take(struct topic_core *core, struct topic_subscription *subscription);

static inline uint64_t topic_after(uint64_t now_ns, uint64_t delay_ns)
{
	return now_ns + topic_min(delay_ns, WEFT_NEVER - now_ns);
}

static inline void topic_enlist(struct weft_list *list, struct weft_list *link)
{
	if (weft_list_empty(link))
		weft_list_push_back(list, link);
}

static inline void topic_request(struct topic_core *core, struct topic_peer *peer, enum topic_due due)
{
	peer->announce.due |= due;
	core->is_interest_due = true;
}

static inline void topic_touch(struct topic_core *core, struct topic_stream *stream)
{
	topic_enlist(&core->dirty, &stream->in_dirty);
}

/* Polls the stream again at deadline_ns, or when a transport becomes writable. */
static inline void topic_wake_at(struct topic_core *core, struct topic_stream *stream, uint64_t deadline_ns)
{
	topic_enlist(&core->waiting, &stream->in_waiting);
	core->deadline_ns = topic_min(core->deadline_ns, deadline_ns);
}

static inline bool topic_has_work(const struct topic_core *core)
{
	return !weft_list_empty(&core->dirty) || core->is_interest_stale || core->is_interest_due ||
	       core->are_closes_due;
}

/* Whether a peer that has not answered yet may want this published stream, which therefore drops nothing. */
static inline bool topic_is_awaited(const struct topic_core *core, const struct topic_stream *stream)
{
	return core->is_discovering && stream->zone == TOPIC_ZONE_NONE && core->is_awaited(core, stream);
}

/* The tree costs every host a copy, so it pays only when many of them want one. */
static inline bool topic_prefers_broadcast(const struct topic_core *core, unsigned int hosts)
{
	return hosts >= 8 && hosts >= core->host_count / 8;
}

static inline void topic_count_lent(struct topic_core *core, struct topic_reader *reader, int32_t change)
{
	reader->lent_blocks += (uint32_t)change;
	reader->peer->window.lent_blocks += (uint32_t)change;
	core->lent_blocks += (uint32_t)change;
}

static inline struct topic_route topic_route_to(const struct topic_reader *reader)
{
	return (struct topic_route){reader->peer, reader->data_worker, reader->stream->lane,
				    topic_has_priority(reader->stream)};
}

/* A number that this version cannot address counts as none. */
static inline uint8_t topic_decode_worker(struct weft__decoder *in)
{
	uint64_t number = weft__decode_uint(in, 1);

	return number <= TOPIC_DATA_WORKERS_MAX ? (uint8_t)number : 0;
}

/* What travels with a lent block besides its stream's id. */
static inline uint64_t topic_block_word(const struct topic_block *block)
{
	return (uint64_t)(block->is_large ? 0 : block->count) << TOPIC_TYPE_SHIFT | block->sequence;
}

/* A message with a trace context starts a block, because the context has to be sent before it. */
static inline bool topic_may_extend(const struct topic_stream *stream, uint32_t count, size_t len_bytes)
{
	return topic_queue_fits(&stream->queue, stream->next, count, len_bytes) &&
	       !topic_trace_of(stream, stream->next);
}

/*
 * The common case of weft__topic_stream_make_room and weft__topic_publish: a burst goes on in its block. False: it did nothing.
 * A block has room only if the queue had some when it was opened, so the limits on large messages need no check.
 */
static inline bool topic_continue_burst(struct topic_stream *stream, const void *data, size_t len_bytes)
{
	struct topic_queue *queue = &stream->queue;
	uint32_t entry_bytes = TOPIC_LENGTH_BYTES + (uint32_t)len_bytes;

	if (stream->publish.burst <= TOPIC_BURST_MESSAGES || len_bytes > TOPIC_SMALL_MAX_BYTES ||
	    entry_bytes > queue->room_bytes || stream->traces ||
	    topic_queue_at(queue, queue->count - 1)->count == TOPIC_BLOCK_MESSAGES)
		return false;
	/* Only a scaled window has more than TOPIC_QUEUE_MESSAGES. */
	if (queue->small_bytes >= TOPIC_QUEUE_SMALL_BYTES &&
	    (queue->messages <= TOPIC_QUEUE_MESSAGES ||
	     queue->small_bytes >= TOPIC_QUEUE_SCALE * TOPIC_QUEUE_SMALL_BYTES))
		return false;
	if (queue->messages == TOPIC_QUEUE_MESSAGES) {
		if (queue->first >= stream->hold || queue->first + 1 == topic_block_end(topic_queue_at(queue, 0)))
			return false;
		stream->floor = ++queue->first;
		queue->messages--;
	}
	stream->next++;
	stream->publish.burst++;
	topic_write_entry(topic_queue_extend(queue, 1, entry_bytes), data, len_bytes);
	return true;
}

static inline struct topic_header topic_decode_header(struct weft__decoder *in)
{
	uint64_t id = weft__decode_uint(in, 8), word = weft__decode_uint(in, 8);
	const struct topic_header header = {id, word & ((UINT64_C(1) << TOPIC_TYPE_SHIFT) - 1),
					    (unsigned int)(word >> TOPIC_TYPE_SHIFT)};

	in->failed |= header.sequence > TOPIC_SEQUENCE_MAX;
	return header;
}

/* Whether frames of this type describe their sender, and not a stream. */
static inline bool topic_is_peer_frame(unsigned int type)
{
	return type == TOPIC_INTEREST || type == TOPIC_CHANGES || type == TOPIC_STATUS || type == TOPIC_LOSS;
}

/* Starts a frame in core->frame. */
static inline struct weft__encoder topic_frame(struct topic_core *core, enum topic_frame_type type, uint64_t id,
					       uint64_t sequence)
{
	struct weft__encoder out = WEFT__ENCODER(core->frame);

	weft__encode_uint(&out, id, 8);
	weft__encode_uint(&out, (uint64_t)type << TOPIC_TYPE_SHIFT | sequence, 8);
	return out;
}

#define TOPIC_READER(at) WEFT_CONTAINER_OF(at, struct topic_reader, link)
#define TOPIC_INTEREST(at) WEFT_CONTAINER_OF(at, struct topic_interest, in_node)
#define TOPIC_STREAM(at) WEFT_CONTAINER_OF(at, struct topic_stream, link)
#define TOPIC_PEER(at) WEFT_CONTAINER_OF(at, struct topic_peer, link)
#define TOPIC_SUBSCRIPTION(at) WEFT_CONTAINER_OF(at, struct topic_subscription, link)

#endif
