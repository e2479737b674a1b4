/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests of a route that wait at their sender, as in a socket's send buffer. Each has its slot and operation already, so it
 * expires and is canceled like any other. Its copy is then dropped when it reaches the head of the queue.
 */
#include "channel/request.h"
#include "channel/send.h"
#include "channel/traced.h"
#include "context/op.h"

#include <stdlib.h>
#include <string.h>
#include <weft_internal/requests.h>

struct weft__unsent {
	struct weft_list copies;
	size_t bytes;
};

struct unsent_copy {
	struct weft_list link;
	uint32_t slot, generation;
	unsigned int meta_flags;
	struct weft_trace_context trace;
	size_t len_bytes;
	char data[];
};

/* NULL: the request has ended, or is about to. */
static struct weft_op *op_of(const struct weft_sender *sender, const struct unsent_copy *copy)
{
	const struct weft__request_slot *slot = &sender->requests[copy->slot];

	return slot->op && slot->generation == copy->generation && !slot->op->status ? slot->op : NULL;
}

unsigned int weft__unsent_count(const struct weft_sender *sender)
{
	unsigned int count = 0;

	if (sender->unsent)
		WEFT_LIST_FOR_EACH(at, &sender->unsent->copies)
			count += op_of(sender, WEFT_CONTAINER_OF(at, struct unsent_copy, link)) != NULL;
	return count;
}

void weft__unsent_drop(struct weft_sender *sender)
{
	if (!sender->unsent)
		return;
	/* The analyser cannot tell that a removed copy is off the list. NOLINTNEXTLINE(clang-analyzer-unix.Malloc) */
	WEFT_LIST_FOR_EACH(at, &sender->unsent->copies)
		free(WEFT_CONTAINER_OF(at, struct unsent_copy, link));
	free(sender->unsent);
	sender->unsent = NULL;
}

static int send_copy(struct weft_sender *sender, struct weft_op *op, const struct unsent_copy *copy)
{
	int rc = weft__check_lane(sender, sender->lane0, copy->len_bytes);

	if (rc < 0)
		return rc;
	if (copy->meta_flags & WEFT__TRACED && !weft__trace_send(sender, &copy->trace))
		return weft__sender_again(sender, true);
	return weft__request_send(op, copy->data, copy->len_bytes, copy->meta_flags);
}

void weft__unsent_flush(struct weft_sender *sender)
{
	WEFT_LIST_FOR_EACH(at, &sender->unsent->copies) {
		struct unsent_copy *copy = WEFT_CONTAINER_OF(at, struct unsent_copy, link);
		struct weft_op *op = op_of(sender, copy);
		int rc = op ? send_copy(sender, op, copy) : 0;

		if (rc == -WEFT_EAGAIN) /* the sender's next event tries again */
			return;
		if (rc < 0)
			weft__request_finish(op, rc);
		sender->unsent->bytes -= sizeof *copy + copy->len_bytes;
		weft_list_remove(at);
		free(copy);
	}
	weft__unsent_drop(sender);
}

enum weft__readiness weft__sender_readiness(const struct weft_sender *sender)
{
	const struct weft_channel_opts *opts = &sender->endpoint->channel->opts;

	if (sender->status < 0 && !(sender->parked && sender->unsent) && weft_sender_status(sender) < 0)
		return sender->parked ? WEFT__SENDER_REOPENS : WEFT__SENDER_DOWN;
	if (sender->requests_out == opts->request_window || !sender->context->ops.free_count)
		return WEFT__SENDER_FULL;
	if (sender->unsent)
		return sender->unsent->bytes < opts->window_bytes ? WEFT__SENDER_QUEUES : WEFT__SENDER_FULL;
	if (sender->parked)
		return sender->link->state == WEFT__LINK_FAILOVER ? WEFT__SENDER_QUEUES : WEFT__SENDER_SENDS;
	return weft__lane_has_credit(sender->lane0, 1) ? WEFT__SENDER_SENDS : WEFT__SENDER_QUEUES;
}

static __attribute__((noinline)) int enqueue(struct weft_sender *sender, const void *data, size_t len_bytes,
					     uint64_t deadline_ns, weft_reply_fn *on_reply, void *user,
					     struct weft_op **out)
{
	struct weft_span span;
	struct weft_op *op;
	struct unsent_copy *copy;

	if (len_bytes > sender->max_message_bytes)
		return weft__too_long(sender, len_bytes);
	if (!sender->unsent && (sender->unsent = calloc(1, sizeof *sender->unsent)))
		weft_list_init(&sender->unsent->copies);
	copy = weft__sender_readiness(sender) > WEFT__SENDER_FULL ? malloc(sizeof *copy + len_bytes) : NULL;
	op = sender->unsent && copy ? weft__request_new(sender, deadline_ns, on_reply, user) : NULL;
	if (!op) {
		free(copy);
		return weft__sender_again(sender, !sender->context->ops.free_count);
	}
	*copy = (struct unsent_copy){.slot = op->as.request.slot,
				     .generation = op->as.request.generation,
				     .len_bytes = len_bytes};
	if (len_bytes)
		memcpy(copy->data, data, len_bytes);
	sender->context->stats.copied_messages++;
	sender->context->stats.copied_bytes += len_bytes;
	if (weft__trace_is_on()) {
		copy->meta_flags = weft__request_span_begin(sender, &span);
		copy->trace = span.context;
		weft__request_span_attach(op, &span);
	}
	sender->unsent->bytes += sizeof *copy + len_bytes;
	weft_list_push_back(&sender->unsent->copies, &copy->link);
	if (out)
		*out = op;
	return 0;
}

int weft__request_or_queue(struct weft_sender *sender, const void *data, size_t len_bytes, uint64_t deadline_ns,
			   weft_reply_fn *on_reply, void *user, struct weft_op **op)
{
	int rc;

	if (WEFT_UNLIKELY(sender->unsent))
		weft__unsent_flush(sender);
	rc = sender->unsent ? -WEFT_EAGAIN : weft_request(sender, data, len_bytes, deadline_ns, on_reply, user, op);
	return rc == -WEFT_EAGAIN ? enqueue(sender, data, len_bytes, deadline_ns, on_reply, user, op) : rc;
}
