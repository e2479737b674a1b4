/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Appending to a stream that is published here. A lone message goes to the heap and is sent at once. A burst is written into
 * blocks that are lent at the next poll.
 */
#include "topic/loss.h"
#include "topic/sync.h"

#define BURST_NS UINT64_C(200000) /* after a longer burst, within which the next one continues it */

int weft__topic_publisher_open(struct topic_core *core, const char *topic, struct topic_stream **out)
{
	int rc = weft__topic_stream_open(core, weft_random_next(&core->random), topic, false, out);

	if (rc < 0)
		return rc;
	weft__topic_sync_on_publisher(core, topic);
	(*out)->next = (*out)->floor = 1;
	(*out)->opened_ns = core->now_ns;
	(*out)->flags = TOPIC_OFFER_LAZY;
	weft__topic_stream_set_state(core, *out, TOPIC_STREAM_PUBLISHING, NULL);
	weft__topic_recording_match(core, *out);
	weft__topic_stream_match(core, *out);
	return 0;
}

static bool has_borrower(const struct topic_stream *stream)
{
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->accepts_blocks)
			return true;
	return false;
}

static int append(struct topic_core *core, struct topic_stream *stream, const void *data, size_t len_bytes)
{
	uint32_t entry_bytes = TOPIC_LENGTH_BYTES + (uint32_t)len_bytes;

	WEFT_DASSERT(len_bytes <= TOPIC_SMALL_MAX_BYTES);
	if (WEFT_UNLIKELY(!topic_may_extend(stream, 1, entry_bytes)) &&
	    !weft__topic_open_block(core, stream, entry_bytes,
				    stream->publish.mode == TOPIC_SEND_AT_POLL && has_borrower(stream)
					    ? TOPIC_BLOCK_BYTES
					    : 0))
		return weft_set_error_static(WEFT_ENOMEM, "no memory for a message");
	topic_write_entry(topic_queue_extend(&stream->queue, 1, entry_bytes), data, len_bytes);
	stream->next++;
	return 0;
}

static void choose_batching(struct topic_core *core, struct topic_stream *stream)
{
	struct topic_queue *queue = &stream->queue;

	topic_touch(core, stream);
	stream->publish.mode = stream->publish.burst || weft_worker_now(core->worker) < stream->publish.batch_until_ns
				       ? TOPIC_SEND_AT_POLL
				       : TOPIC_SEND_AT_ONCE;
	if (stream->publish.mode == TOPIC_SEND_AT_POLL && queue->room_bytes &&
	    !topic_queue_at(queue, queue->count - 1)->storage.loan && has_borrower(stream))
		queue->room_bytes = 0;
}

int weft__topic_publish(struct topic_core *core, struct topic_stream *stream, const void *data, size_t len_bytes,
			struct weft_loan *loan)
{
	int rc = 0;

	if (WEFT_UNLIKELY(stream->next == 1))
		weft__topic_loss_on_publish(core, stream);
	if (!stream->publish.burst || stream->publish.burst == TOPIC_BURST_MESSAGES)
		choose_batching(core, stream);
	if (!loan)
		rc = append(core, stream, data, len_bytes);
	else if (!weft__topic_push_loan(core, stream, 0, loan))
		rc = weft_set_error_static(WEFT_ENOMEM, "no memory for a message");
	if (rc < 0)
		return rc;
	stream->publish.burst++;
	if (stream->publish.mode == TOPIC_SEND_AT_ONCE || (loan && stream->publish.burst <= TOPIC_BURST_MESSAGES))
		weft__topic_send_now(core, stream);
	return 0;
}

void weft__topic_burst_end(const struct topic_core *core, struct topic_stream *stream)
{
	if (!stream->publish.burst)
		return;
	stream->publish.batch_until_ns = stream->publish.burst > TOPIC_BURST_MESSAGES ? core->now_ns + BURST_NS : 0;
	stream->publish.burst_end_ns = core->now_ns;
	stream->publish.burst = 0;
}

void weft__topic_stream_flush(struct topic_core *core, struct topic_stream *stream, uint64_t end)
{
	if (end <= stream->publish.flush_end)
		return;
	stream->publish.flush_end = end;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		if (TOPIC_READER(at)->accepts_blocks && TOPIC_READER(at)->acked < end)
			TOPIC_READER(at)->is_offer_due = true;
	topic_touch(core, stream);
}

void weft__topic_stream_end(struct topic_core *core, struct topic_stream *stream, uint64_t end)
{
	stream->end = end;
	stream->flags |= TOPIC_OFFER_CLOSED;
	stream->ended_ns = core->now_ns;
	WEFT_LIST_FOR_EACH(at, &stream->readers)
		TOPIC_READER(at)->is_offer_due = true;
	topic_touch(core, stream);
}

void weft__topic_publisher_close(struct topic_core *core, struct topic_stream *stream)
{
	if (!stream->end)
		weft__topic_stream_end(core, stream, stream->next);
	if (stream->state == TOPIC_STREAM_PUBLISHING)
		weft__topic_stream_set_state(core, stream, TOPIC_STREAM_CLOSING, NULL);
	topic_touch(core, stream);
}
