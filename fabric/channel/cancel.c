/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Canceling an operation of any kind.
 */
#include "channel/arriving.h"
#include "channel/request.h"
#include "channel/send.h"
#include "link/upcalls.h"

void weft_op_cancel(struct weft_op *op)
{
	if (weft__node_forked(op->context->node))
		return;
	WEFT__ASSERT_OWNER(op->context);
	switch (op->kind) {
	case WEFT__OP_POSTED:
		weft__arriving_withdraw(op->as.posted.filler);
		weft__op_finish(op, -WEFT_ECANCELED);
		break;
	case WEFT__OP_STAGED:
		weft__staged_finish(op, -WEFT_ECANCELED);
		break;
	case WEFT__OP_LATEST:
		weft__latest_drop(op->lane, -WEFT_ECANCELED);
		break;
	case WEFT__OP_REQUEST:
		weft__request_cancel(op);
		break;
	default:
		break; /* too late: it will end by itself */
	}
}
