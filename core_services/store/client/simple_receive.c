/* SPDX-License-Identifier: Apache-2.0 */
/*
 * weft/simple.h: the queue of received messages, and replies.
 */
#include "client/simple.h"

#include <stdlib.h>
#include <string.h>
#include <weft/assert.h>

/* Beyond these a queued message also keeps its loan, which withholds its sender's credit. */
#define QUEUE_MESSAGES 256
#define QUEUE_BYTES ((size_t)16 << 20)
#define KEPT_MAX 1024 /* half of the worker's loans: replies need some */

struct message {
	struct weft_simple_message public;
	struct weft_simple *simple; /* of a request; NULL after close */
	struct weft_call *call;     /* until it is answered */
	uint64_t deadline_ns;
	struct weft_loan *kept;
	struct weft_list link;
	char peer[WEFT_NAME_MAX + 1];
	_Alignas(max_align_t) char data[];
};

static struct message *message_of(struct weft_simple_message *public)
{
	return WEFT_CONTAINER_OF(public, struct message, public);
}

static struct message *message_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct message, link);
}

int weft__simple_copy(const struct weft_rx *rx, struct weft_simple_message **out)
{
	struct message *message = malloc(sizeof *message + rx->len_bytes + 1);

	if (!message)
		return weft_set_error(WEFT_ENOMEM, "no memory for %zu bytes from \"%s\"", rx->len_bytes, rx->peer);
	*message = (struct message){.public = {message->data, rx->len_bytes, message->peer, rx->tag, rx->is_request},
				    .deadline_ns = weft_rx_deadline(rx)};
	memccpy(message->peer, rx->peer, 0, WEFT_NAME_MAX);
	if (rx->len_bytes)
		memcpy(message->data, rx->data, rx->len_bytes);
	message->data[rx->len_bytes] = 0;
	*out = &message->public;
	return 0;
}

void weft__simple_on_message(struct weft_rx *rx, void *user)
{
	struct weft_simple_message *copy = NULL;
	struct weft_simple *simple = user;
	struct message *message;
	int rc = weft__simple_check_open(simple);

	if (rc == 0 && (rc = weft__simple_copy(rx, &copy)) < 0)
		simple->has_dropped = true;
	if (copy && rx->is_request)
		rc = weft_rx_defer(rx, &message_of(copy)->call);
	if (!copy || rc < 0) {
		if (rx->is_request)
			weft_reply_error(rx, rc);
		free(copy);
		return;
	}
	message = message_of(copy);
	message->simple = simple;
	if ((simple->queued_count >= QUEUE_MESSAGES || simple->queued_bytes >= QUEUE_BYTES) &&
	    simple->kept_count < KEPT_MAX && weft_rx_keep(rx, &message->kept) == 0)
		simple->kept_count++;
	simple->queued_count++;
	simple->queued_bytes += rx->len_bytes;
	weft_list_push_back(&simple->queue, &message->link);
}

static struct message *dequeue(struct weft_simple *simple)
{
	struct message *message = WEFT_CONTAINER_OF(weft_list_pop_front(&simple->queue), struct message, link);

	simple->queued_count--;
	simple->queued_bytes -= message->public.len_bytes;
	if (message->kept) {
		weft_loan_release(message->kept);
		simple->kept_count--;
	}
	return message;
}

void weft__simple_drop_messages(struct weft_simple *simple)
{
	while (!weft_list_empty(&simple->queue))
		free(dequeue(simple));
	WEFT_LIST_FOR_EACH(at, &simple->unanswered)
		WEFT_CONTAINER_OF(at, struct message, link)->simple = NULL;
}

/* Moves to the front the oldest message of the client whose turn it is. */
static void promote_next(struct weft_simple *simple)
{
	struct weft_call *oldest = message_at(simple->queue.next)->call, *next = oldest ? weft_call_next(oldest) : NULL;
	struct weft_list *request = simple->queue.prev, *first = simple->queue.next;

	if (next == oldest)
		return;
	while (request != &simple->queue && message_at(request)->call != next)
		request = request->prev;
	WEFT_ASSERT(request != &simple->queue);
	while (strcmp(message_at(first)->peer, message_at(request)->peer) != 0)
		first = first->next;
	weft_list_remove(first);
	weft_list_push_front(&simple->queue, first);
}

/* A request whose requester has exited is served until its deadline, because it may have been sent for its effect. */
static void select_next(struct weft_simple *simple)
{
	while (!weft_list_empty(&simple->queue)) {
		struct weft_call *call;
		int rc;

		promote_next(simple);
		call = message_at(simple->queue.next)->call;
		rc = call ? weft_call_start(call) : 0;
		if (rc == 0 || rc == -WEFT_EPEERRESET)
			return;
		(void)weft_call_reply(call, rc, NULL, 0);
		free(dequeue(simple));
	}
}

static int attempt_receive(struct simple_op *op)
{
	struct weft_simple *simple = op->simple;
	struct message *message;

	if (weft__simple_check_open(simple) < 0)
		return -WEFT_ECLOSED;
	if (simple->has_dropped) {
		simple->has_dropped = false;
		return weft_set_error_static(WEFT_ENOMEM, "a message was dropped: there was no memory to copy it");
	}
	select_next(simple);
	if (weft_list_empty(&simple->queue))
		return weft_set_error_static(WEFT_EAGAIN, "no message has arrived");
	message = dequeue(simple);
	if (message->call)
		weft_list_push_back(&simple->unanswered, &message->link);
	op->message = &message->public;
	return 0;
}

int weft_simple_receive(struct weft_simple *simple, uint64_t deadline_ns, struct weft_simple_message **out)
{
	struct simple_op op = {.attempt = attempt_receive, .simple = simple, .deadline_ns = deadline_ns};
	int rc;

	if (!out)
		return weft_set_error(WEFT_EINVAL, "a receive needs a place for the message");
	rc = weft__simple_run(&op);
	if (rc == 0)
		*out = op.message;
	return rc;
}

static int attempt_reply(struct simple_op *op)
{
	struct message *request = message_of(op->message);
	struct weft_call *call = request->call;

	if (op->len_bytes > op->simple->max_message_bytes)
		return weft_set_error(WEFT_EMSGSIZE,
				      "a reply of %zu bytes exceeds the channel's max_message_bytes, %zu",
				      op->len_bytes, op->simple->max_message_bytes);
	request->call = NULL;
	weft_list_remove(&request->link);
	return weft_call_reply(call, op->reply_status, op->data ? op->data : "", op->len_bytes);
}

static int reply(struct simple_op *op)
{
	if (!op->message || !message_of(op->message)->call)
		return weft_set_error(WEFT_EINVAL, "the message is not a request, or has been answered");
	op->attempt = op->attempt ?: attempt_reply;
	op->polls = true;
	op->simple = message_of(op->message)->simple;
	return op->simple ? weft__simple_run(op) : weft_set_error(WEFT_ECLOSED, "the request's handle is closed");
}

int weft_simple_reply(struct weft_simple_message *request, const void *data, size_t len_bytes, uint64_t deadline_ns)
{
	return reply(&(struct simple_op){
		.message = request, .data = data, .len_bytes = len_bytes, .deadline_ns = deadline_ns});
}

static int attempt_status(struct simple_op *op)
{
	return weft_call_status(message_of(op->message)->call);
}

uint64_t weft_simple_deadline(struct weft_simple_message *request)
{
	return message_of(request)->deadline_ns;
}

int weft_simple_status(struct weft_simple_message *request)
{
	return reply(&(struct simple_op){.attempt = attempt_status, .message = request, .deadline_ns = WEFT_NEVER});
}

int weft_simple_reply_error(struct weft_simple_message *request, int status)
{
	if (status >= 0)
		return weft_set_error(WEFT_EINVAL, "status %d: an error reply needs a negative code", status);
	return reply(&(struct simple_op){.message = request, .reply_status = status});
}

void weft_simple_free(struct weft_simple_message *message)
{
	struct weft_error_scope scope;

	if (message && message_of(message)->call) {
		weft_error_scope_begin(&scope);
		weft_simple_reply_error(message, -WEFT_ECANCELED);
		weft_error_scope_end(&scope, 0);
	}
	free(message);
}
