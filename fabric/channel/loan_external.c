/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loans over memory that is not a pool buffer of their own: the application's, or a part of another loan. An operation holds the
 * buffer's descriptor, and finishes when the last driver or replay buffer has dropped its reference.
 */
#include "channel/channels.h"
#include "channel/loan.h"
#include "context/op.h"
#include "context/region.h"
#include "link/lend.h"
#include "link/promise.h"

#include <stdatomic.h>
#include <weft/assert.h>

#define LOAN_MAX_BYTES ((size_t)1 << 30)
#define NO_ROOM "all loans or operations of the worker are in use: try again after a turn"

/* A driver is often the caller, so the rest waits for the turn's callbacks. */
static void release(struct weft__external_buf *external)
{
	weft__op_finish(WEFT_CONTAINER_OF(external, struct weft_op, as.external.buf), 0);
}

static void give_back(struct weft_op *op)
{
	weft_loan_done_fn *done = op->as.external.done;

	if (op->as.external.region) /* release: pairs with the acquire of weft_region_close. */
		atomic_fetch_sub_explicit(&op->as.external.region->loan_count, 1, memory_order_release);
	op->as.external.region = NULL;
	op->as.external.done = NULL;
	if (done)
		done(op->user);
}

static void end(struct weft_op *op)
{
	op->context->ops.external_count--;
	if (op->as.external.parent)
		weft_loan_release(op->as.external.parent);
	give_back(op);
}

static struct weft_op *external_new(struct weft__context *context, const void *data, size_t len_bytes)
{
	struct weft_op *op = weft__op_get(context, WEFT__OP_EXTERNAL);

	if (!op)
		return NULL;
	context->ops.external_count++;
	op->end = end;
	weft__external_buf_init(&op->as.external.buf, data, len_bytes, release);
	op->as.external.parent = NULL;
	op->as.external.region = NULL;
	op->as.external.done = NULL;
	return op;
}

/* A buffer over a part of the loan, with a hold of it. NULL: all operations are in use. */
static struct weft_buf *part_of(struct weft_loan *loan, size_t offset_bytes, size_t len_bytes)
{
	struct weft_op *op = external_new(loan->context, (const char *)loan->data + offset_bytes, len_bytes);
	struct weft_buf *buf;

	if (!op)
		return NULL;
	WEFT_DASSERT(loan->holds > 0 && offset_bytes + len_bytes <= loan->len_bytes);
	loan->holds++;
	op->as.external.parent = loan;
	op->as.external.buf.is_borrowed = loan->from || (loan->buf && weft__buf_is_borrowed(loan->buf));
	buf = &op->as.external.buf.buf;
	if (loan->buf) {
		buf->segment_id = loan->buf->segment_id;
		buf->offset_bytes = loan->buf->offset_bytes + offset_bytes;
	} else { /* what came over a network lies in our own pool */
		weft__external_buf_locate(&op->as.external.buf, loan->context->pool);
	}
	return buf;
}

void weft__loan_unlend(struct weft_buf *buf)
{
	struct weft_op *op = WEFT_CONTAINER_OF(buf, struct weft_op, as.external.buf.buf);

	if (buf->pool || buf->refs > 1 || !op->as.external.parent) {
		weft_buf_put(buf);
		return;
	}
	end(op);
	weft__op_put(op);
}

struct weft_buf *weft__loan_lendable(struct weft_loan *loan, const struct weft_path *path)
{
	struct weft_buf *buf = loan->buf;

	if (!loan->len_bytes)
		return NULL;
	if (buf)
		weft_buf_ref(buf);
	else if (loan->from &&
		 !(path->port->driver->caps & WEFT_DRIVER_SHARES)) /* a reader there may hold it for ever */
		buf = part_of(loan, 0, loan->len_bytes);
	if (!buf || weft__path_can_lend(path, buf))
		return buf;
	weft__loan_unlend(buf);
	return NULL;
}

/* Takes the reference. A loan is spare. */
static struct weft_loan *loan_of(struct weft__context *context, struct weft_buf *buf)
{
	struct weft_loan *loan = weft__loan_alloc(context);

	WEFT_ASSERT(loan);
	loan->buf = buf;
	loan->data = buf->data;
	loan->len_bytes = buf->capacity_bytes;
	return loan;
}

int weft_loan_slice(struct weft_loan *loan, size_t offset_bytes, size_t len_bytes, struct weft_loan **out)
{
	struct weft_buf *buf;

	WEFT__ASSERT_OWNER(loan->context);
	if (offset_bytes > loan->len_bytes || len_bytes > loan->len_bytes - offset_bytes)
		return weft_set_error(WEFT_EINVAL, "%zu bytes at offset %zu are not within a loan of %zu bytes",
				      len_bytes, offset_bytes, loan->len_bytes);
	buf = weft__loans_spare(loan->context) ? part_of(loan, offset_bytes, len_bytes) : NULL;
	if (!buf)
		return weft_set_error_static(WEFT_EAGAIN, NO_ROOM);
	*out = loan_of(loan->context, buf);
	return 0;
}

static bool may_send_from(const struct weft_region *region, const void *data, size_t len_bytes)
{
	size_t offset_bytes = (uintptr_t)data - (uintptr_t)region->registered.data;

	return region->registered.sends && offset_bytes <= region->registered.len_bytes &&
	       len_bytes <= region->registered.len_bytes - offset_bytes;
}

int weft_loan_wrap(struct weft_worker *worker, struct weft_region *region, const void *data, size_t len_bytes,
		   weft_loan_done_fn *done, void *user, struct weft_loan **out)
{
	struct weft__context *context = weft__context_of(worker);
	struct weft_op *op;

	WEFT__ASSERT_OWNER(context);
	if (!data && len_bytes)
		return weft_set_error(WEFT_EINVAL, "a loan of %zu bytes at NULL", len_bytes);
	if (len_bytes > LOAN_MAX_BYTES)
		return weft_set_error(WEFT_EMSGSIZE, "a loan of %zu bytes: the limit is 1 GiB", len_bytes);
	if (region && (region->node != context->node || !may_send_from(region, data, len_bytes)))
		return weft_set_error(WEFT_EINVAL, "the region is not for sending, is another node's, or does not "
						   "contain the loan");
	op = weft__loans_spare(context) ? external_new(context, data, len_bytes) : NULL;
	if (!op)
		return weft_set_error_static(WEFT_EAGAIN, NO_ROOM);
	op->user = user;
	op->as.external.done = done;
	op->as.external.region = region;
	if (region) {
		atomic_fetch_add_explicit(&region->loan_count, 1, memory_order_relaxed);
		op->as.external.buf.buf.segment_id = WEFT_BUF_FIRST_REGION + region->registered.index;
	}
	*out = loan_of(context, &op->as.external.buf.buf);
	return 0;
}

void weft__loans_leave_ended_links(struct weft__context *context)
{
	for (unsigned int i = 0; context->ops.external_count && i < WEFT__LOANS; i++) {
		struct weft_loan *loan = &weft__channels(context)->loans.table[i];
		struct weft__link *link = loan->from;

		if (!link || link->state != WEFT__LINK_DOWN)
			continue;
		loan->buf = weft__pool_buf_at(context->pool, loan->data);
		if (!loan->buf) /* it lies in a local peer's memory */
			continue;
		weft_buf_ref(loan->buf);
		loan->from = NULL;
		link->users.kept_loans--;
		link->users.kept_bytes -= loan->len_bytes;
	}
}

void weft__loans_complete(struct weft__context *context)
{
	struct weft__op_table *ops = &context->ops;

	weft__ops_run_finished(context, WEFT__OPS);
	/* What is left the application still holds. A completion may release more of that. */
	for (unsigned int i = 0; i < WEFT__OPS && ops->free_count < WEFT__OPS && ops->table; i++)
		if (ops->table[i].kind == WEFT__OP_EXTERNAL)
			give_back(&ops->table[i]);
	weft__ops_run_finished(context, WEFT__OPS);
}
