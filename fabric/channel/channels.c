/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Setting up and tearing down channel/'s part of a worker's context.
 */
#include "channel/channels.h"
#include "channel/loan.h"
#include "channel/reply.h"
#include "channel/request.h"
#include "channel/sender.h"
#include "link/promise.h"
#include "path/table.h"

#include <stdlib.h>
#include <string.h>
#include <weft_internal/node_flags.h>

static void init_lists(struct weft__channels *channels)
{
	weft_list_init(&channels->placing);
	weft_list_init(&channels->endpoints.all);
	weft_list_init(&channels->senders.events);
	for (unsigned int i = 0; i < WEFT_PRIORITY_COUNT; i++)
		weft_list_init(&channels->senders.blocked[i]);
	weft_list_init(&channels->requests.senders);
	weft_list_init(&channels->loans.free);
	weft_list_init(&channels->loans.kept);
	weft_list_init(&channels->loans.orphans);
	weft_list_init(&channels->calls.free);
}

bool weft__channels_init(struct weft__context *context)
{
	struct weft__channels *channels = weft__channels(context);

	init_lists(channels);
	weft_timer_init(&channels->requests.sweep, weft__requests_sweep, context);
	weft_timer_init(&context->retry.timer, weft__senders_retry, context);
	context->retry.wait_ns = WEFT__RETRY_FIRST_NS;
	channels->loans.table = weft__table_new(WEFT__LOANS, sizeof *channels->loans.table);
	channels->calls.table = weft__table_new(WEFT__CALLS, sizeof *channels->calls.table);
	if (!channels->loans.table || !channels->calls.table)
		return false;
	/* So that no message waits for a page. */
	if (!context->node->simulation && !(context->node->opts.flags & WEFT__NODE_LAZY_MEMORY)) {
		memset(channels->loans.table, 0, WEFT__LOANS * sizeof *channels->loans.table);
		memset(channels->calls.table, 0, WEFT__CALLS * sizeof *channels->calls.table);
	}
	channels->links.promises.free_loans = WEFT__LOANS;
	channels->calls.free_count = WEFT__CALLS;
	return weft__node_table_init(context->node, &channels->calls.callers);
}

void weft__channels_fini(struct weft__context *context)
{
	struct weft__channels *channels = weft__channels(context);

	if (context->worker) {
		weft_timer_cancel(context->worker, &context->retry.timer);
		weft_timer_cancel(context->worker, &channels->requests.sweep);
	}
	weft__callers_drop(context);
	weft__heap_loans_free(context);
	free(channels->traces.pending);
	weft__table_free(channels->loans.table, WEFT__LOANS, sizeof *channels->loans.table);
	weft__table_free(channels->loans.slots, WEFT__LOANS, channels->loans.slot_bytes);
	weft__table_free(channels->loans.large_slots, WEFT__LOANS, WEFT__LARGE_SLOT_BYTES);
	weft__table_free(channels->calls.table, WEFT__CALLS, sizeof *channels->calls.table);
}
