/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Pending operations: their table, and the callbacks that end them.
 */
#include "context/op.h"
#include "path/table.h"

#include <string.h>
#include <weft/assert.h>
#include <weft_internal/node_flags.h>

bool weft__ops_init(struct weft__context *context)
{
	struct weft__op_table *ops = &context->ops;

	weft_list_init(&ops->finished);
	weft_list_init(&ops->free);
	ops->free_count = WEFT__OPS;
	ops->table = weft__table_new(WEFT__OPS, sizeof *ops->table);
	/* So that no message waits for a page. */
	if (ops->table && !context->node->simulation && !(context->node->opts.flags & WEFT__NODE_LAZY_MEMORY))
		memset(ops->table, 0, WEFT__OPS * sizeof *ops->table);
	return ops->table;
}

void weft__ops_fini(struct weft__context *context)
{
	weft__table_free(context->ops.table, WEFT__OPS, sizeof *context->ops.table);
}

static void end_send(struct weft_op *op)
{
	if (op->done)
		op->done(op, op->status, op->user);
}

struct weft_op *weft__op_get(struct weft__context *context, enum weft__op_kind kind)
{
	struct weft_list *link = weft_list_pop_front(&context->ops.free);
	struct weft_op *op;

	if (!link) {
		if (!context->ops.free_count)
			return NULL;
		link = &context->ops.table[WEFT__OPS - context->ops.free_count].link;
		weft_list_init(link);
	}
	context->ops.free_count--;
	op = WEFT_CONTAINER_OF(link, struct weft_op, link);
	op->kind = kind;
	op->context = context;
	op->status = 0;
	op->end = end_send;
	op->done = NULL;
	op->lane = NULL;
	return op;
}

void weft__op_put(struct weft_op *op)
{
	WEFT_DASSERT(op->kind != WEFT__OP_FREE && op->context->ops.free_count < WEFT__OPS);
	weft_list_remove(&op->link);
	op->kind = WEFT__OP_FREE;
	/* Last in, first out: its lines are the likeliest to be cached. */
	weft_list_push_front(&op->context->ops.free, &op->link);
	op->context->ops.free_count++;
}

void weft__op_finish(struct weft_op *op, int status)
{
	WEFT_DASSERT(op->kind != WEFT__OP_FREE && op->kind != WEFT__OP_STAGED);
	weft_list_remove(&op->link);
	op->status = status;
	op->kind = WEFT__OP_FINISHED;
	weft_list_push_back(&op->context->ops.finished, &op->link);
}

void weft__op_home(struct weft_op *op)
{
	WEFT_DASSERT(op->as.lent.holders > 0);
	if (!--op->as.lent.holders)
		weft__op_finish(op, 0);
}

unsigned int weft__ops_run_finished(struct weft__context *context, unsigned int max)
{
	unsigned int count = 0;

	while (count < max && !weft_list_empty(&context->ops.finished)) {
		struct weft_op *op = WEFT_CONTAINER_OF(context->ops.finished.next, struct weft_op, link);

		weft_list_remove(&op->link);
		op->end(op);
		weft__op_put(op);
		count++;
	}
	return count;
}
