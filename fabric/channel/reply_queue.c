/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replies that wait for room on their path, or for a buffer. The handler cannot try again, so a reply that finds no buffer or
 * operation waits on the heap, up to memory_max_bytes for each worker. Beyond that, the requester gets an error.
 */
#include "channel/backlog.h"
#include "channel/link_overload.h"
#include "channel/reply.h"
#include "context/memory.h"
#include "context/op.h"
#include "link/flush.h"
#include "link/upcalls.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft_internal/lender_stalls.h>
#include <weft_internal/reclaim.h>

#define MAPPED_MIN_BYTES ((size_t)1 << 20)
#define BUFFER_WAIT_NS UINT64_C(10000000000)
#define PILE_SHARE 16u  /* of memory_max_bytes */
#define LOCAL_SHARE 64u /* of memory_max_bytes: what a local requester may always borrow */

static struct weft_op *op_at(const struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct weft_op, link);
}

bool weft__may_have_more(unsigned int has, unsigned int free_count, unsigned int served)
{
	unsigned int firsts = served < WEFT__LINK_FIRSTS ? WEFT__LINK_FIRSTS - served : 0;

	return has ? has < free_count && firsts < free_count : free_count > 0;
}

static bool holds_replies(const struct weft__link *link, uint16_t lane_id)
{
	const struct weft__rx_lane *lane = weft__rx_lane_at(link, lane_id);

	return lane && lane->holds_replies;
}

/* Replies may outlast their lane, so its successor's count must not wrap. */
static void count_queued(const struct weft__link *link, uint16_t lane_id, size_t added_bytes, size_t removed_bytes)
{
	struct weft__rx_lane *lane = weft__rx_lane_at(link, lane_id);

	weft__channels(link->context)->replies.queued_bytes += added_bytes - removed_bytes;
	if (lane)
		lane->queued_reply_bytes += added_bytes - MIN(removed_bytes, lane->queued_reply_bytes);
}

bool weft__replies_wait(const struct weft__reply_to *to)
{
	WEFT_LIST_FOR_EACH(at, &to->link->users.replies)
		if (op_at(at)->as.reply.class_ == to->class_ &&
		    (op_at(at)->as.reply.lane == to->lane || !holds_replies(to->link, op_at(at)->as.reply.lane)))
			return true;
	return false;
}

bool weft__replies_pile_up(const struct weft__context *context)
{
	return weft__channels(context)->replies.queued_bytes > context->node->opts.memory_max_bytes / PILE_SHARE;
}

/* Only the first replies of many links get this far; see copy_to_heap. */
bool weft__replies_are_full(const struct weft__context *context)
{
	return weft__channels(context)->replies.heap_bytes / 5 > context->node->opts.memory_max_bytes / 4;
}

bool weft__pool_is_half_used(const struct weft__context *context)
{
	return weft__pool_out_bytes(context->pool) > context->node->opts.memory_max_bytes / 2;
}

/* Other attached workers are left out: only the node's own exist until it closes, and can be read without its lock. */
static size_t node_used_bytes(const struct weft__context *context)
{
	size_t used_bytes = weft__pool_out_bytes(context->pool);

	for (unsigned int i = 0; i < context->node->opts.worker_count; i++)
		if (context->node->contexts[i] && context->node->contexts[i] != context)
			used_bytes += weft__pool_out_bytes(context->node->contexts[i]->pool);
	return used_bytes;
}

/*
 * A loan cannot be taken back, so the last quarter of the memory is for local requesters that read their replies. It counts
 * segments, because they may be full at half of their size, and buffers, because segments outlast a peak.
 */
static bool has_borrowed_its_share(const struct weft__link *link)
{
	size_t max_bytes = link->context->node->opts.memory_max_bytes;

	return weft__shm_lent_capacity_bytes(link->path) > max_bytes / LOCAL_SHARE &&
	       weft__arena_total_bytes(link->context->node->arena) > max_bytes - max_bytes / 4 &&
	       node_used_bytes(link->context) > max_bytes / 2;
}

/* The reply keeps its buffer while it waits, because a copy might never get one back. */
bool weft__reply_awaits_reader(const struct weft__link *link, const struct weft_buf *buf)
{
	return buf->pool && has_borrowed_its_share(link) &&
	       weft__shm_unread_loans(link->path) * (uint64_t)buf->capacity_bytes >
		       link->context->node->opts.memory_max_bytes / LOCAL_SHARE;
}

/* Such a reply counts with its whole buffer, so that its sender's requests are put off before the pool is empty. */
static size_t unused_bytes(const struct weft_op *op)
{
	return op->as.reply.awaits_reader ? op->as.reply.buf->capacity_bytes - op->as.reply.len_bytes : 0;
}

/*
 * A requester may need further replies before it can release any. Once it has kept them past a deadline, release_by_ns is
 * WEFT_NEVER, and its replies wait only until it has read the earlier ones.
 */
static bool awaits_release(struct weft__link *link)
{
	uint64_t *by_ns = &link->users.release_by_ns, now_ns;

	if (!has_borrowed_its_share(link)) {
		if (*by_ns != WEFT_NEVER)
			*by_ns = 0;
		return false;
	}
	if (weft__shm_unread_loans(link->path))
		return true;
	now_ns = weft_worker_renew_now(link->context->worker);
	if (!*by_ns)
		*by_ns = now_ns + WEFT__RELEASE_WAIT_NS;
	else if (now_ns >= *by_ns)
		*by_ns = WEFT_NEVER;
	return *by_ns != WEFT_NEVER;
}

/* -WEFT_EAGAIN while the pool grows, or its buffers are in use. */
static int copy_to_pool(struct weft__link *link, const void *data, size_t len_bytes, struct weft_buf **out)
{
	struct weft__context *context = link->context;
	int rc;

	if (awaits_release(link)) {
		weft__shm_report_empty_pool(link->path->port); /* a requester that keeps replies can then copy them */
		return -WEFT_EAGAIN;
	}
	rc = weft_pool_get(context->pool, len_bytes ?: 1, out);
	if (rc < 0)
		return rc == -WEFT_EAGAIN ? weft__context_grow(context, len_bytes) : rc;
	if (len_bytes)
		memcpy((*out)->data, data, len_bytes);
	context->stats.copied_messages++;
	context->stats.copied_bytes += len_bytes;
	return 0;
}

/* malloc would keep large blocks long after a peak. */
static struct weft_op *heap_get(size_t len_bytes)
{
	void *block;

	if (len_bytes < MAPPED_MIN_BYTES)
		return malloc(len_bytes);
	block = mmap(NULL, len_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
	return block == MAP_FAILED ? NULL : block;
}

static void heap_put(struct weft_op *op)
{
	if (op->as.reply.heap_bytes < MAPPED_MIN_BYTES)
		free(op);
	else
		munmap(op, op->as.reply.heap_bytes);
}

/* Error codes may exceed the limit, since they report it. So may a link's first reply, which is not to blame for it. */
static struct weft_op *copy_to_heap(const struct weft__link *link, const void *data, size_t len_bytes)
{
	struct weft__context *context = link->context;
	struct weft__reply_batch *replies = &weft__channels(context)->replies;
	size_t heap_bytes = sizeof(struct weft_op) + len_bytes, max_bytes = context->node->opts.memory_max_bytes;
	struct weft_op *op;

	if (len_bytes <= sizeof(int32_t))
		max_bytes *= 2;
	else if (!link->users.reply_count)
		max_bytes += max_bytes / 2;
	if (replies->heap_bytes + heap_bytes > max_bytes || link->users.reply_count == UINT16_MAX ||
	    !(op = heap_get(heap_bytes)))
		return NULL;
	*op = (struct weft_op){.context = context, .kind = WEFT__OP_REPLY, .as.reply.heap_bytes = heap_bytes};
	if (len_bytes)
		memcpy(op + 1, data, len_bytes);
	replies->heap_bytes += heap_bytes;
	context->stats.copied_bytes += len_bytes;
	return op;
}

static bool enqueue(const struct weft__reply_to *to, bool is_error, const void *data, struct weft_buf *buf,
		    size_t len_bytes)
{
	struct weft__link *link = to->link;
	struct weft__context *context = link->context;
	struct weft__reply_batch *replies = &weft__channels(context)->replies;
	struct weft_op *op;

	if (buf && weft__may_have_more(link->users.reply_count, context->ops.free_count, replies->link_count)) {
		op = weft__op_get(context, WEFT__OP_REPLY);
		op->as.reply.heap_bytes = 0;
	} else if (!(op = copy_to_heap(link, data, buf ? 0 : len_bytes))) {
		return false;
	}
	op->as.reply.buf = buf;
	op->as.reply.give_up_ns = 0;
	op->as.reply.len_bytes = len_bytes;
	op->as.reply.request_id = to->request_id;
	op->as.reply.deadline_ns = is_error ? WEFT_NEVER : to->deadline_ns;
	op->as.reply.lane = to->lane;
	op->as.reply.class_ = to->class_;
	op->as.reply.is_error = is_error;
	op->as.reply.awaits_reader = buf && weft__reply_awaits_reader(link, buf);
	replies->queued_bytes += unused_bytes(op);
	weft_list_push_back(&link->users.replies, &op->link);
	replies->link_count += !link->users.reply_count++;
	count_queued(link, to->lane, len_bytes, 0);
	link->lanes.numbers[to->lane].replies++;
	weft__link_busy(link);
	if (weft__replies_pile_up(context))
		weft__backlog_begin(context, 0);
	return true;
}

static void dequeue(struct weft__link *link, struct weft_op *op)
{
	struct weft__reply_batch *replies = &weft__channels(link->context)->replies;

	weft_list_remove(&op->link);
	replies->link_count -= !--link->users.reply_count;
	count_queued(link, op->as.reply.lane, 0, op->as.reply.len_bytes);
	replies->queued_bytes -= unused_bytes(op);
	replies->heap_bytes -= op->as.reply.heap_bytes;
	link->lanes.numbers[op->as.reply.lane].replies--;
	if (op->as.reply.buf)
		weft_buf_put(op->as.reply.buf);
	if (op->as.reply.heap_bytes)
		heap_put(op);
	else
		weft__op_put(op);
}

/*
 * A reply that has to wait anyway must not take the buffers that an earlier one waits for, nor so many that a requester that does
 * not read starves the others.
 */
static bool may_take_buffer(const struct weft__link *link)
{
	return !link->users.reply_count ||
	       (op_at(link->users.replies.prev)->as.reply.buf && !weft__replies_pile_up(link->context) &&
		!weft__pool_is_half_used(link->context));
}

int weft__reply_send(const struct weft__reply_to *to, bool is_error, const void *data, struct weft_buf *buf,
		     size_t len_bytes)
{
	struct weft__context *context = to->link->context;
	enum weft__reply_action action = weft__replies_wait(to) ? WEFT__REPLY_HOLD : WEFT__REPLY_SEND;
	int rc;

	if (action == WEFT__REPLY_SEND && !is_error && to->deadline_ns != WEFT_NEVER)
		action = weft__reply_action(to, len_bytes);
	if (action == WEFT__REPLY_DROP) {
		if (buf)
			weft_buf_put(buf);
		return 0;
	}
	rc = buf || !may_take_buffer(to->link) ? 0 : copy_to_pool(to->link, data, len_bytes, &buf);
	if (rc < 0 && rc != -WEFT_EAGAIN && !weft__reply_is_small(to->link, len_bytes))
		return rc;
	if (buf && action == WEFT__REPLY_SEND && weft__reply_tx(to, is_error, NULL, buf, len_bytes)) {
		weft_buf_put(buf);
		return 0;
	}
	if (enqueue(to, is_error, data, buf, len_bytes))
		return 0;
	if (buf)
		weft_buf_put(buf);
	return weft_set_error(
		WEFT_ENOMEM,
		"no memory for a reply of %zu bytes to \"%s\": %zu bytes of replies wait, and memory_max_bytes is %zu",
		len_bytes, to->link->peer, weft__channels(context)->replies.queued_bytes,
		context->node->opts.memory_max_bytes);
}

bool weft__reply_fail(const struct weft__reply_to *to, int status)
{
	int32_t code = status;

	if (enqueue(to, true, &code, NULL, sizeof code))
		return true;
	weft_log(WEFT_LOG_WARN, "link", "peer %s has too many unread replies action closed", to->link->peer);
	weft__link_end(to->link, -WEFT_ENOSPC);
	return false;
}

void weft__reply_retract(const struct weft__reply_to *to)
{
	const struct weft_list *replies = &to->link->users.replies;

	for (struct weft_list *at = replies->prev; at != replies; at = at->prev)
		if (op_at(at)->as.reply.request_id == to->request_id && op_at(at)->as.reply.lane == to->lane) {
			dequeue(to->link, op_at(at));
			return;
		}
}

/* Moves a large reply from the heap into a buffer, or turns it into an error if there will be none. */
static void find_buffer(struct weft__link *link, struct weft_op *op)
{
	uint64_t now_ns = weft_worker_now(op->context->worker);
	struct weft_error_scope scope;
	int32_t code;

	weft_error_scope_begin(&scope);
	code = copy_to_pool(link, op + 1, op->as.reply.len_bytes, &op->as.reply.buf);
	weft_error_scope_end(&scope, 0); /* no call of the program has failed */
	if (!op->as.reply.give_up_ns)
		op->as.reply.give_up_ns = now_ns + BUFFER_WAIT_NS;
	if (code == 0 || (code == -WEFT_EAGAIN && now_ns < op->as.reply.give_up_ns))
		return;
	if (code == -WEFT_EAGAIN && op->as.reply.give_up_ns > 1) /* those behind it get one attempt each */
		WEFT_LIST_FOR_EACH(at, &link->users.replies)
			op_at(at)->as.reply.give_up_ns = 1;
	code = -WEFT_ENOMEM;
	memcpy(op + 1, &code, sizeof code);
	count_queued(link, op->as.reply.lane, sizeof code, op->as.reply.len_bytes);
	op->as.reply.len_bytes = sizeof code;
	op->as.reply.is_error = true;
}

bool weft__replies_flush(struct weft__link *link)
{
	bool full[WEFT_CLASS_COUNT] = {false};
	uint64_t held_lanes = 0;

	WEFT_LIST_FOR_EACH(at, &link->users.replies) {
		struct weft_op *op = op_at(at);
		struct weft__reply_to to = {link, op->as.reply.request_id, op->as.reply.lane, op->as.reply.class_,
					    op->as.reply.deadline_ns};
		enum weft__reply_action action;

		if (full[to.class_] || held_lanes >> to.lane & 1)
			continue;
		action = weft__reply_action(&to, op->as.reply.len_bytes);
		held_lanes |= (uint64_t)(action == WEFT__REPLY_HOLD) << to.lane;
		if (action == WEFT__REPLY_DROP)
			dequeue(link, op);
		if (action != WEFT__REPLY_SEND)
			continue;
		if (!op->as.reply.buf && !weft__reply_is_small(link, op->as.reply.len_bytes))
			find_buffer(link, op);
		if (weft__reply_tx(&to, op->as.reply.is_error, op + 1, op->as.reply.buf, op->as.reply.len_bytes))
			dequeue(link, op);
		else
			full[to.class_] = true;
	}
	return weft_list_empty(&link->users.replies);
}

void weft__replies_drop(struct weft__link *link)
{
	WEFT_LIST_FOR_EACH(at, &link->users.replies)
		dequeue(link, op_at(at));
}
