/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns a queue into what its readers are sent. A whole block in a loan is lent as it is. Anything else is copied into a frame:
 * lone messages, the rest of a block, and all that goes through the router or to version 0.1.
 */
#include "topic/step.h"

struct topic_step weft__topic_step_gap(struct topic_core *core, const struct topic_stream *stream, uint64_t from,
				       uint64_t to)
{
	struct weft__encoder out = topic_frame(core, TOPIC_GAP, stream->id, from);

	weft__encode_uint(&out, to, 8);
	return (struct topic_step){.frame_bytes = out.len_bytes, .cursor = to, .is_gap = true};
}

/* Appends the block's messages from sequence on, as far as they are well-formed. Returns the first that it left out. */
static uint64_t copy_messages(struct weft__encoder *out, const struct topic_block *block, uint64_t sequence,
			      struct topic_bookmark *bookmark)
{
	uint8_t *copy = out->buffer + out->len_bytes;
	size_t len_bytes;

	if (!weft__topic_block_seek(block, sequence, bookmark))
		return sequence;
	len_bytes = topic_min(block->len_bytes - bookmark->offset, TOPIC_FRAME_MAX_BYTES - out->len_bytes);
	memcpy(copy, block->data + bookmark->offset, len_bytes);
	bookmark->sequence += weft__topic_measure(copy, &len_bytes, topic_block_end(block) - sequence);
	bookmark->offset += (uint32_t)len_bytes;
	out->len_bytes += len_bytes;
	return bookmark->sequence;
}

static struct topic_step batch(struct topic_core *core, struct topic_reader *reader, const struct topic_block *block)
{
	struct weft__encoder out = topic_frame(core, TOPIC_BATCH, reader->stream->id, reader->cursor);
	uint64_t cursor = copy_messages(&out, block, reader->cursor, &reader->bookmark);

	if (cursor == reader->cursor)
		return weft__topic_step_gap(core, reader->stream, cursor, topic_block_end(block));
	return (struct topic_step){.frame_bytes = out.len_bytes, .cursor = cursor};
}

static struct topic_step fragment(struct topic_core *core, const struct topic_reader *reader, struct weft_loan *loan,
				  bool may_lend)
{
	struct weft__encoder out = topic_frame(core, TOPIC_FRAGMENT, reader->stream->id, reader->cursor);
	size_t total_bytes = weft_loan_len(loan);
	size_t offset = reader->offset < total_bytes ? reader->offset : 0;
	size_t len_bytes = topic_min(total_bytes - offset,
				     may_lend && offset ? reader->slice_bytes : TOPIC_FRAGMENT_BYTES);
	struct topic_step step = {.partial = loan, .cursor = reader->cursor, .offset = (uint32_t)(offset + len_bytes)};

	if (step.offset == total_bytes)
		step = (struct topic_step){.cursor = reader->cursor + 1};
	if (may_lend && offset) { /* the first fragment has told the total */
		step.slice_bytes = (uint32_t)len_bytes;
		return step;
	}
	weft__encode_uint(&out, total_bytes, 4);
	weft__encode_uint(&out, offset, 4);
	weft__encode_bytes(&out, (const uint8_t *)weft_loan_data(loan) + offset, len_bytes);
	step.frame_bytes = out.len_bytes;
	return step;
}

/* A borrower may keep the block, so nothing more is appended to it. */
static struct topic_step lend(struct topic_queue *queue, const struct topic_block *block)
{
	if (block == topic_queue_at(queue, queue->count - 1))
		queue->room_bytes = 0;
	weft_loan_trim(block->storage.loan, block->len_bytes);
	return (struct topic_step){.block = block, .cursor = topic_block_end(block)};
}

struct topic_step weft__topic_step_next(struct topic_core *core, struct topic_reader *reader, bool may_lend)
{
	struct topic_stream *stream = reader->stream;
	uint64_t sequence = reader->cursor;
	const struct topic_block *block;
	int rc;

	if (reader->partial) /* finished even if the queue has dropped it, or a slow reader would never get one whole */
		return fragment(core, reader, reader->partial, may_lend && reader->slice_bytes);
	rc = stream->queue.large ? weft__topic_restore(core, reader) : 0;
	if (rc == -WEFT_EAGAIN) {
		topic_wake_at(core, stream, core->now_ns + TOPIC_ACK_DELAY_NS);
		return (struct topic_step){.lacks_memory = true};
	}
	if (rc < 0)
		return weft__topic_step_gap(core, stream, sequence, sequence + 1);
	block = topic_queue_find(&stream->queue, &sequence, &reader->bookmark);
	if (!block || sequence != reader->cursor)
		return weft__topic_step_gap(core, stream, reader->cursor, block ? sequence : stream->next);
	if (block->is_large)
		return may_lend ? lend(&stream->queue, block) : fragment(core, reader, block->storage.loan, false);
	if (may_lend && reader->accepts_blocks && block->storage.loan && sequence == block->sequence)
		return lend(&stream->queue, block);
	return batch(core, reader, block);
}

void weft__topic_step_take(struct topic_reader *reader, const struct topic_step *step)
{
	if (step->partial)
		weft_loan_share(step->partial);
	if (reader->partial)
		weft_loan_release(reader->partial);
	reader->partial = step->partial;
	reader->cursor = step->cursor;
	reader->offset = step->offset;
	if (reader->cursor >= reader->stream->next)
		reader->delayed_until_ns = 0;
}

uint64_t weft__topic_tail_start(const struct topic_stream *stream)
{
	size_t left_bytes = TOPIC_BLOCK_BYTES;
	uint64_t start = 0;

	for (uint32_t i = stream->queue.count; i-- > 0;) {
		const struct topic_block *block = topic_queue_at(&stream->queue, i);
		uint64_t sequence = topic_max(block->sequence, stream->queue.first);
		struct topic_bookmark bookmark = {0};

		if (block->is_large || (start && start != topic_block_end(block)))
			break;
		while (sequence < topic_block_end(block) && weft__topic_block_seek(block, sequence, &bookmark) &&
		       block->len_bytes - bookmark.offset > left_bytes)
			sequence++;
		if (bookmark.sequence != sequence)
			break;
		start = sequence;
		left_bytes -= block->len_bytes - bookmark.offset;
		if (sequence != block->sequence)
			break;
	}
	return start;
}

size_t weft__topic_tail_frame(struct topic_core *core, const struct topic_stream *stream, uint64_t start)
{
	struct weft__encoder out = topic_frame(core, TOPIC_BATCH, stream->id, start);
	struct topic_bookmark bookmark = {0};
	const struct topic_block *block;

	while ((block = topic_queue_find(&stream->queue, &start, &bookmark))) {
		start = copy_messages(&out, block, start, &bookmark);
		if (start != topic_block_end(block))
			break;
	}
	return out.len_bytes;
}
