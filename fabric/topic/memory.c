/* SPDX-License-Identifier: Apache-2.0 */
/*
 * All streams share the worker's loans and the pools that their buffers come from. So that stalled streams cannot use these up,
 * the stream that has stood still longest moves its blocks to the heap. If it has large messages, it first gives up its history.
 */
#include "topic/protocol.h"

#define LOANS_MAX 1536u /* three quarters of a worker's */
/* Received messages are often borrowed, and a link lends at most 1024 buffers and a quarter of the sender's memory. */
#define RECEIVED_LOANS_MAX 768u
#define BORROWED_MAX 960u /* with those that only links to other hosts still hold */
#define RECEIVED_BYTES_MAX ((size_t)32 << 20)
/* Once the worker is short, histories give way beyond these: half of its loans, a quarter of a node's default memory. */
#define SHORT_LOANS_MAX 1024u
#define SHORT_BYTES_MAX ((size_t)256 << 20)
#define STALL_NS UINT64_C(100000000)

#define HOLDER(at) WEFT_CONTAINER_OF(at, struct topic_stream, budget.link)

static void charge(struct topic_core *core, struct topic_stream *stream)
{
	stream->queue.budget = stream->zone == TOPIC_ZONE_NONE ? &core->published : &core->received;
	stream->budget.charged_ns = core->now_ns;
	weft_list_remove(&stream->budget.link);
	weft_list_push_back(&stream->queue.budget->holders, &stream->budget.link);
}

static void evict(struct topic_core *core, struct topic_stream *stream)
{
	if (stream->queue.large)
		weft__topic_stream_trim_history(core, stream, UINT64_MAX);
	weft__topic_queue_spill(&stream->queue);
	weft__topic_heap_count(core, stream);
	weft_list_remove(&stream->budget.link);
}

static void evict_stalled(struct topic_core *core, struct topic_budget *budget, size_t limit_bytes)
{
	WEFT_LIST_FOR_EACH(at, &budget->holders) {
		if (budget->bytes <= limit_bytes || core->now_ns < HOLDER(at)->budget.charged_ns + STALL_NS)
			return;
		evict(core, HOLDER(at));
	}
}

static void reclaim(struct topic_core *core)
{
	size_t limit = topic_min(RECEIVED_LOANS_MAX, BORROWED_MAX - topic_min(core->lent_blocks, TOPIC_HOSTS_LENT_MAX));

	while (core->received.loans >= limit && !weft_list_empty(&core->received.holders))
		evict(core, HOLDER(core->received.holders.next));
	while (core->published.loans + core->received.loans >= LOANS_MAX && !weft_list_empty(&core->published.holders))
		evict(core, HOLDER(core->published.holders.next));
}

void weft__topic_memory_poll(struct topic_core *core)
{
	evict_stalled(core, &core->received, RECEIVED_BYTES_MAX);
	weft__topic_heap_limit(core);
	if (core->received.bytes > RECEIVED_BYTES_MAX && !weft_list_empty(&core->received.holders))
		core->deadline_ns = topic_min(core->deadline_ns, core->now_ns + STALL_NS);
}

void weft__topic_memory_short(struct topic_core *core, size_t wanted_bytes)
{
	evict_stalled(core, &core->received, 0);
	if (core->published.loans + core->received.loans <= SHORT_LOANS_MAX &&
	    core->published.bytes + core->received.bytes + wanted_bytes <= SHORT_BYTES_MAX)
		return;
	evict_stalled(core, &core->published, 0);
	WEFT_LIST_FOR_EACH(at, &core->streams) {
		struct topic_stream *stream = TOPIC_STREAM(at);

		if (!stream->queue.loans || !stream->queue.large)
			continue;
		if (weft_list_empty(&stream->budget.link)) /* what is left is too large to copy */
			weft__topic_stream_trim(stream, weft__topic_stream_hold(core, stream));
		else
			weft__topic_stream_trim_history(core, stream, UINT64_MAX);
	}
}

int weft__topic_loan_get(struct topic_core *core, size_t len_bytes, struct weft_loan **out)
{
	int rc = weft_loan_get(core->worker, len_bytes, out);

	if (rc == -WEFT_EAGAIN)
		weft__topic_memory_short(core, len_bytes);
	return rc;
}

bool weft__topic_push_loan(struct topic_core *core, struct topic_stream *stream, uint32_t count, struct weft_loan *loan)
{
	const struct topic_block block = {.sequence = stream->next,
					  .data = weft_loan_data(loan),
					  .storage.loan = loan,
					  .len_bytes = (uint32_t)weft_loan_len(loan),
					  .count = (uint16_t)(count ?: 1),
					  .is_large = !count};

	reclaim(core);
	if (!weft__topic_queue_reserve(&stream->queue)) {
		weft_loan_release(loan);
		return false;
	}
	charge(core, stream);
	weft__topic_queue_push(&stream->queue, &block);
	stream->next += block.count;
	return true;
}

bool weft__topic_open_block(struct topic_core *core, struct topic_stream *stream, size_t len_bytes, size_t loan_bytes)
{
	struct weft_loan *loan = NULL;
	struct weft_error_scope scope;

	if (loan_bytes) {
		reclaim(core);
		weft_error_scope_begin(&scope);
		if (weft_loan_get(core->worker, loan_bytes, &loan) == 0)
			charge(core, stream);
		weft_error_scope_end(&scope, 0);
	}
	return weft__topic_queue_open_block(&stream->queue, stream->next, len_bytes, loan);
}

static struct topic_block *spilled_at_cursor(struct topic_reader *reader)
{
	uint64_t sequence = reader->cursor;
	struct topic_block *block = topic_queue_find(&reader->stream->queue, &sequence, &reader->bookmark);

	return block && sequence == reader->cursor && block->is_large && !block->storage.loan ? block : NULL;
}

int weft__topic_restore(struct topic_core *core, struct topic_reader *reader)
{
	struct topic_block *block;
	struct weft_loan *loan;
	int rc;

	if (!spilled_at_cursor(reader))
		return 0;
	reclaim(core); /* which may trim this queue */
	block = spilled_at_cursor(reader);
	if (!block)
		return 0;
	rc = weft__topic_loan_get(core, block->len_bytes, &loan);
	if (rc < 0)
		return rc;
	charge(core, reader->stream);
	weft__topic_queue_restore(&reader->stream->queue, block, loan);
	return 0;
}
