/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The life of streams and their readers.
 */
#include "topic/barrier.h"
#include "topic/linger.h"
#include "topic/loss.h"
#include "topic/required.h"
#include "topic/restart.h"
#include "topic/sync.h"

#define IDLE_STREAMS_MAX 16384u
#define TOMBSTONES 196608u /* fills a table of 8 MiB */
#define TOMBSTONE_NS UINT64_C(120000000000)
#define STREAMS_PER_POLL 64u
#define HEAP_LIMIT_BYTES ((size_t)256 << 20)

void weft__topic_core_init(struct topic_core *core, struct weft_worker *worker, uint64_t seed)
{
	struct weft_list *lists[] = {&core->peers, &core->subscriptions, &core->streams,
				     &core->dirty, &core->waiting,       &core->ready};

	memset(core, 0, offsetof(struct topic_core, frame));
	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++)
		weft_list_init(lists[i]);
	core->worker = worker;
	core->deadline_ns = core->peers_deadline_ns = WEFT_NEVER;
	core->grace_ns = TOPIC_GRACE_NS;
	core->session_id = weft_hash_u64(seed) | 1;
	core->full_since_ns = core->losses.joined_ns = core->losses.held_until_ns = WEFT_NEVER;
	core->limits = (struct topic_limits){TOPIC_STREAMS_MAX, IDLE_STREAMS_MAX, TOMBSTONES, TOMBSTONE_NS,
					     HEAP_LIMIT_BYTES};
	weft_list_init(&core->whole.streams);
	weft_list_init(&core->shrunk.streams);
	weft_list_init(&core->groups);
	weft_list_init(&core->published.holders);
	weft_list_init(&core->received.holders);
	weft_list_init(&core->starved);
	weft_list_init(&core->linger.streams);
	weft_list_init(&core->barriers.streams);
	weft_list_init(&core->syncs.requests);
	weft_random_seed(&core->random, seed);
	weft__topic_index_init(&core->index, weft_random_next(&core->random));
	core->tombstones.key = core->index.by_token.key[1];
}

struct topic_reader *weft__topic_reader_open(struct topic_stream *stream)
{
	struct topic_reader *reader = calloc(1, sizeof *reader);

	if (!reader)
		return NULL;
	stream->readers_opened++;
	stream->check = TOPIC_CHECK_NONE;
	reader->stream = stream;
	reader->start = reader->cursor = topic_max(topic_head(stream), stream->offer.head);
	weft_list_init(&reader->in_subscription);
	weft_list_init(&reader->in_ready);
	weft_list_init(&reader->in_unacked);
	weft_list_push_back(&stream->readers, &reader->link);
	stream->hold = 0;
	return reader;
}

struct topic_reader *weft__topic_reader_find(const struct topic_stream *stream, const struct topic_peer *peer)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->peer == peer)
			return TOPIC_READER(at);
	return NULL;
}

uint64_t weft__topic_reader_owed(const struct topic_reader *reader)
{
	return topic_max(reader->owed < topic_head(reader->stream) ? reader->owed : 0, reader->owed_downstream);
}

uint64_t weft__topic_stream_owed(const struct topic_stream *stream)
{
	uint64_t owed = stream->owed;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		owed = topic_max(owed, weft__topic_reader_owed(TOPIC_READER(at)));
	return owed;
}

void weft__topic_reader_close(struct topic_core *core, struct topic_reader *reader)
{
	weft__topic_trees_drop(core, reader);
	weft__topic_required_on_close(core, reader);
	reader->stream->owed = topic_max(reader->stream->owed, weft__topic_reader_owed(reader));
	if (reader->lag)
		*reader->subscription->lag -= reader->lag;
	if (reader->peer) {
		if (topic_delays_recovery(reader)) /* the next status can end it */
			topic_request(core, reader->peer, TOPIC_DUE_QUERY);
		weft__topic_loss_on_close(core, reader);
		topic_clear_unacked(reader);
		topic_count_lent(core, reader, -(int32_t)reader->lent_blocks);
	}
	if (reader->partial)
		weft_loan_release(reader->partial);
	weft__topic_receipts_release(reader);
	free(reader->sessions.ids);
	weft_list_remove(&reader->link);
	weft_list_remove(&reader->in_subscription);
	weft_list_remove(&reader->in_ready);
	weft_list_remove(&reader->in_unacked);
	free(reader);
}

struct topic_stream *weft__topic_stream_find(struct topic_core *core, uint64_t id)
{
	struct weft_hash_node *node;

	if (core->last && core->last->id == id)
		return core->last;
	node = weft_hash_table_first(&core->by_id, id); /* ids are random */
	return core->last = node ? WEFT_CONTAINER_OF(node, struct topic_stream, by_id) : NULL;
}

int weft__topic_stream_open(struct topic_core *core, uint64_t id, const char *topic, bool may_exceed_limit,
			    struct topic_stream **out)
{
	size_t topic_bytes = strlen(topic) + 1;
	struct topic_stream *stream;

	if (core->by_id.count - core->idle_count - core->linger.count >= core->limits.streams && !may_exceed_limit)
		return weft_set_error(WEFT_ENOSPC, "topic \"%s\": a session handles at most %u publishers at once",
				      topic, core->limits.streams);
	stream = calloc(1, sizeof *stream + topic_bytes);
	if (!stream || !weft_hash_table_reserve(&core->by_id, core->by_id.count + 1) ||
	    !(stream->node = weft__topic_index_add(&core->index, topic))) {
		free(stream);
		return weft_set_error(WEFT_ENOMEM, "no memory for topic \"%s\"", topic);
	}
	stream->id = id;
	memcpy(stream->topic, topic, topic_bytes);
	weft_list_init(&stream->readers);
	weft_list_init(&stream->in_dirty);
	weft_list_init(&stream->in_waiting);
	weft_list_init(&stream->in_wills);
	weft_list_init(&stream->budget.link);
	weft_list_init(&stream->heap.link);
	weft_list_init(&stream->barrier.link);
	weft_list_push_back(&core->streams, &stream->link);
	weft_list_push_back(&stream->node->streams, &stream->in_node);
	weft_hash_table_insert(&core->by_id, &stream->by_id, id);
	if (core->on_stream)
		core->on_stream(core, stream, true);
	*out = stream;
	return 0;
}

void weft__topic_stream_close(struct topic_core *core, struct topic_stream *stream)
{
	if (core->on_stream)
		core->on_stream(core, stream, false);
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		weft__topic_reader_close(core, TOPIC_READER(at));
	weft__topic_relay_leave(core, stream);
	weft__topic_stream_seek(stream, stream->next);
	weft__topic_queue_free(&stream->queue);
	if (stream->state == TOPIC_STREAM_IDLE)
		weft__topic_stream_set_state(core, stream, TOPIC_STREAM_ORPHANED, NULL);
	weft__topic_clear_problem(stream);
	weft_list_remove(&stream->link);
	weft_list_remove(&stream->in_node);
	weft_list_remove(&stream->budget.link);
	weft_list_remove(&stream->barrier.link);
	weft__topic_heap_remove(stream);
	weft__topic_index_prune(&core->index, stream->node);
	weft_list_remove(&stream->in_dirty);
	weft_list_remove(&stream->in_waiting);
	weft_list_remove(&stream->in_wills);
	weft_hash_table_remove(&core->by_id, &stream->by_id);
	core->last = NULL;
	free(stream->recording.past);
	free(stream->traces);
	free(stream);
}

void weft__topic_core_fini(struct topic_core *core)
{
	WEFT_ASSERT(weft_list_empty(&core->peers) && weft_list_empty(&core->subscriptions));
	weft__topic_linger_expire(core, WEFT_NEVER);
	WEFT_LIST_FOR_EACH(at, &core->streams)
		weft__topic_stream_close(core, TOPIC_STREAM(at));
	weft_hash_table_fini(&core->by_id, NULL);
	weft_hash_table_fini(&core->relays, NULL);
	weft__topic_tombstones_free(core);
	weft__topic_index_fini(&core->index);
	free(core->recordings);
	WEFT_LIST_FOR_EACH(at, &core->groups)
		free(WEFT_CONTAINER_OF(at, struct topic_group, link));
}

void weft__topic_stream_detach(struct topic_core *core, struct topic_stream *stream)
{
	weft__topic_loss_on_detach(core, stream);
	weft__topic_stream_set_state(core, stream, TOPIC_STREAM_ORPHANED, NULL);
	stream->ended_ns = core->now_ns;
	/* A subscriber that knows the end reports the rest as missed, and must not get it later. */
	if (stream->next < stream->end && !core->is_bridge && weft__topic_stream_acked(stream, true) != UINT64_MAX)
		stream->owed = stream->next;
	weft__topic_stream_seek(stream, stream->end && !core->is_bridge ? stream->end : stream->next);
	weft__topic_recording_match(core, stream);
	topic_touch(core, stream);
}

void weft__topic_stream_rewind(struct topic_stream *stream, uint64_t sequence)
{
	if (!stream->upstream || sequence >= stream->floor)
		return;
	weft__topic_queue_trim(&stream->queue, UINT64_MAX);
	stream->live = topic_max(stream->live, stream->next);
	stream->floor = sequence;
	weft__topic_stream_seek(stream, sequence);
	topic_request_ack(stream, TOPIC_ACK_SEEK);
}

uint64_t weft__topic_stream_acked(const struct topic_stream *stream, bool blocking_only)
{
	uint64_t acked = UINT64_MAX;

	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (blocking_only ? TOPIC_READER(at)->is_blocking : !topic_is_gone(TOPIC_READER(at)->peer))
			acked = topic_min(acked, TOPIC_READER(at)->acked);
	return acked;
}

unsigned int weft__topic_stream_subscribers(const struct topic_stream *stream)
{
	uint64_t count = 0;

	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		const struct topic_reader *reader = TOPIC_READER(at);

		if (reader->is_closing || topic_is_gone(reader->peer))
			continue;
		/* A dip would let upstream release a restarted bridge before that has found all hosts. */
		count += topic_restart_is_pending(reader) && !topic_is_timed_out(reader->peer) ? reader->counted
											       : reader->subscribers;
	}
	return (unsigned int)topic_min(count, UINT32_MAX);
}

bool weft__topic_stream_is_refused(const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->refusal != TOPIC_NOT_REFUSED)
			return true;
	return false;
}

uint64_t weft__topic_stream_hold(const struct topic_core *core, const struct topic_stream *stream)
{
	return topic_is_awaited(core, stream)
		       ? 0
		       : topic_min(weft__topic_stream_acked(stream, true), topic_recording_hold(stream));
}

bool weft__topic_stream_make_room(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_queue *queue = &stream->queue;

	while (topic_queue_is_full(queue)) {
		uint64_t end = topic_block_end(topic_queue_at(queue, 0));

		if (queue->messages >= TOPIC_QUEUE_MESSAGES)
			end = topic_min(end, queue->first + queue->messages - TOPIC_QUEUE_MESSAGES + 1);
		if (end > stream->hold)
			stream->hold = weft__topic_stream_hold(core, stream);
		if (queue->first >= stream->hold) {
			weft__topic_scaling_sample(core, stream);
			return !weft__topic_window_is_full(stream);
		}
		stream->floor = topic_min(end, stream->hold);
		weft__topic_queue_trim(queue, stream->floor);
	}
	return true;
}

void weft__topic_stream_trim(struct topic_stream *stream, uint64_t sequence)
{
	weft__topic_queue_trim(&stream->queue, sequence);
	stream->floor = topic_max(stream->floor, topic_min(sequence, stream->next));
}

void weft__topic_stream_trim_history(const struct topic_core *core, struct topic_stream *stream, uint64_t sequence)
{
	sequence = topic_min(sequence, topic_recording_hold(stream));
	if (!topic_is_awaited(core, stream))
		weft__topic_stream_trim(stream, topic_min(sequence, weft__topic_stream_acked(stream, false)));
}

static void limit_history(const struct topic_core *core, struct topic_stream *stream)
{
	uint64_t kept = stream->history == WEFT_TOPIC_HISTORY_NONE ? 0 : stream->history;

	weft__topic_stream_trim_history(core, stream, stream->next - topic_min(kept, stream->next));
}

/* Whether its subscriptions have all been told that contact is lost, and all would resume at next. */
static bool has_reported_loss(const struct topic_stream *stream, bool *are_level)
{
	*are_level = true;
	WEFT_LIST_FOR_EACH(at, &stream->readers) {
		if (stream->end || !TOPIC_READER(at)->is_loss_reported)
			return false;
		*are_level &= TOPIC_READER(at)->cursor == stream->next;
	}
	return true;
}

/*
 * A session remembers a stream after its upstream has gone: to resume it, and to deliver nothing twice. A bridge remembers one to
 * tell a host that returns what it missed. Beyond its limit, it has told the publisher instead.
 */
static void retire(struct topic_core *core, struct topic_stream *stream)
{
	bool is_full = stream->state != TOPIC_STREAM_IDLE && core->idle_count >= core->limits.idle_streams, are_level;

	if (stream->queue.count)
		return;
	weft__topic_queue_free(&stream->queue);
	free(stream->traces);
	stream->traces = NULL;
	if (!core->is_bridge && !has_reported_loss(stream, &are_level))
		return;
	if (core->is_bridge ? is_full && (stream->owed || !stream->end)
			    : (weft_list_empty(&stream->readers) || (is_full && are_level)) &&
				      weft__topic_tombstone_add(core, stream))
		weft__topic_stream_close(core, stream);
	else if (stream->state != TOPIC_STREAM_IDLE)
		weft__topic_stream_set_state(core, stream, TOPIC_STREAM_IDLE, NULL);
}

/* Streams take turns on a full link: those that got nothing into it go first when it has room again. */
static void take_turn(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->link_use == TOPIC_LINK_OPEN)
		return;
	weft_list_remove(&stream->in_waiting);
	weft_list_push_back(stream->link_use == TOPIC_LINK_FILLED ? &core->waiting : &core->starved,
			    &stream->in_waiting);
}

static void poll_trees(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->fan_out.relay)
		weft__topic_relay_poll(core, stream);
	if (stream->fan_out.trees ||
	    (core->host_count && stream->zone != TOPIC_ZONE_HOSTS && !topic_has_priority(stream)))
		weft__topic_trees_poll(core, stream);
}

/* Frees the stream once it has closed and is delivered. */
static void poll_published(struct topic_core *core, struct topic_stream *stream)
{
	weft__topic_report_blocking(core, stream);
	if (topic_awaits_check(stream))
		weft__topic_check_poll(core, stream);
	if (topic_is_confirming(stream))
		weft__topic_confirmation_poll(core, stream);
	if (topic_awaits_check(stream) || topic_is_confirming(stream) || stream->state == TOPIC_STREAM_PUBLISHING ||
	    !weft_list_empty(&stream->readers) || topic_is_awaited(core, stream) || topic_awaits_recorders(stream))
		return;
	if (stream->state != TOPIC_STREAM_FAILED && !topic_has_lingered(stream)) {
		core->has_undelivered |= stream->owed || topic_is_unchecked(stream) || topic_is_unconfirmed(stream);
		core->has_denied |= topic_is_denied(stream) || stream->check == TOPIC_CHECK_DENIED;
	}
	if (stream->obstacle == TOPIC_UNREACHED && !stream->owed)
		weft_log(
			WEFT_LOG_WARN, "fallback",
			"a weftd has not confirmed topic %s, so subscribers on other hosts may miss it without a report",
			stream->topic);
	if (topic_is_unconfirmed(stream) && stream->state != TOPIC_STREAM_FAILED)
		weft_log(WEFT_LOG_WARN, "fallback", "cannot confirm topic %s: %s", stream->topic,
			 TOPIC_UNCONFIRMED_TEXT);
	weft__topic_loss_on_finish(core, stream);
	if (core->on_finished)
		core->on_finished(core, stream);
	if (!weft__topic_linger_begin(core, stream))
		weft__topic_stream_close(core, stream);
}

static void stream_poll(struct topic_core *core, struct topic_stream *stream)
{
	WEFT_DASSERT(stream->linger.state != TOPIC_LINGERING);
	weft_list_remove(&stream->in_waiting); /* whatever it still waits for puts it back */
	/* The end may be known long before the last message arrives, and readers get their time from then on. */
	if (!stream->polled_end && stream->next == stream->end)
		stream->ended_ns = core->now_ns;
	stream->polled_end = stream->next == stream->end ? stream->end : 0;
	weft__topic_burst_end(core, stream);
	if (stream->state == TOPIC_STREAM_WITHDRAWN)
		weft__topic_withdrawn_poll(core, stream);
	if (stream->barrier.first.version)
		weft__topic_barrier_poll(core, stream);
	if (stream->block_limit_ns)
		weft__topic_limit_blocking(core, stream);
	if (stream->recording.state != TOPIC_UNRECORDED)
		weft__topic_recording_poll(core, stream);
	if (stream->history)
		limit_history(core, stream);
	if (stream->was_required)
		weft__topic_removals_poll(core, stream);
	poll_trees(core, stream);
	weft__topic_transmit(core, stream);
	take_turn(core, stream);
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->subscription)
			weft__topic_subscription_poll(core, TOPIC_READER(at));
	if (stream->zone == TOPIC_ZONE_NONE) {
		poll_published(core, stream);
		return;
	}
	if (stream->state == TOPIC_STREAM_WITHDRAWN && weft_list_empty(&stream->readers)) /* the last has just closed */
		weft__topic_stream_detach(core, stream);
	weft__topic_stream_trim(stream, weft__topic_stream_acked(stream, false));
	if (stream->state == TOPIC_STREAM_RECEIVING && !topic_is_away(stream->upstream)) {
		weft__topic_receive_poll(core, stream);
		weft__topic_acknowledge(core, stream);
		take_turn(core, stream);
	}
	if (stream->receive.pace == TOPIC_QUIET && !stream->queue.count && core->by_id.count >= TOPIC_MANY_STREAMS)
		weft__topic_queue_compact(&stream->queue);
	weft__topic_heap_count(core, stream);
	if (stream->upstream)
		return;
	if (core->is_bridge && weft_list_empty(&stream->readers))
		weft__topic_stream_close(core, stream);
	else if (!core->is_bridge || weft__topic_stream_acked(stream, false) == UINT64_MAX)
		retire(core, stream);
}

void weft__topic_writable(struct topic_core *core)
{
	struct weft_list *link;

	while (!weft_list_empty(&core->starved)) {
		struct topic_stream *stream = WEFT_CONTAINER_OF(core->starved.prev, struct topic_stream, in_waiting);

		weft_list_remove(&stream->in_waiting);
		weft_list_remove(&stream->in_dirty);
		weft_list_push_front(&core->dirty, &stream->in_dirty);
	}
	while ((link = weft_list_pop_front(&core->waiting)))
		topic_touch(core, WEFT_CONTAINER_OF(link, struct topic_stream, in_waiting));
	core->is_interest_due |= core->is_interest_blocked;
	core->are_closes_due |= core->close_count != 0;
}

void weft__topic_set_discovering(struct topic_core *core, bool is_discovering)
{
	core->is_discovering = is_discovering;
	WEFT_LIST_FOR_EACH(at, &core->streams)
		topic_touch(core, TOPIC_STREAM(at));
}

unsigned int weft__topic_poll(struct topic_core *core)
{
	unsigned int count = 0;
	struct weft_list *link;

	if (core->now_ns >= core->deadline_ns) {
		core->deadline_ns = WEFT_NEVER;
		weft__topic_writable(core);
		weft__topic_peers_poll(core);
	}
	if (core->is_interest_stale || core->is_interest_due)
		weft__topic_interest_poll(core);
	if (core->are_closes_due)
		weft__topic_closes_send(core);
	for (; count < STREAMS_PER_POLL && (link = weft_list_pop_front(&core->dirty)); count++)
		stream_poll(core, WEFT_CONTAINER_OF(link, struct topic_stream, in_dirty));
	if (weft_list_empty(&core->waiting) && weft_list_empty(&core->starved) && !core->is_interest_blocked &&
	    !core->close_count)
		core->deadline_ns = core->peers_deadline_ns;
	if (core->linger.count)
		weft__topic_linger_expire(core, core->now_ns);
	if (!weft_list_empty(&core->syncs.requests))
		count += weft__topic_sync_poll(core);
	weft__topic_memory_poll(core);
	return count;
}
