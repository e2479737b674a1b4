/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Transfers count as one more busy client. Those that need only a few round trips get no pause, so they still overlap with
 * handlers. Nor does one whose peer has stopped.
 */
#include "channel/transfer_share.h"

#include "channel/endpoint.h"
#include "path/path.h"

#include <sys/param.h>

#define AGE_FACTOR 4u
#define IDLE_DIVISOR 4u

void weft__transfer_share_begin(struct weft__context *context)
{
	struct weft__transfer_share *share = &weft__channels(context)->transfer_share;
	uint64_t now_ns = weft_worker_now(context->worker);
	unsigned int flow_count = 0;

	WEFT_LIST_FOR_EACH(at, &weft__channels(context)->endpoints.all)
		flow_count += WEFT_CONTAINER_OF(at, struct weft__endpoint, in_context)->fair.flow_count;
	if (!share->until_ns) { /* else a light client has interrupted a pause, which goes on */
		share->until_ns = now_ns;
		share->before_ns = now_ns - MIN(now_ns, AGE_FACTOR * share->handler_ns);
		share->idle_max_ns = share->handler_ns / IDLE_DIVISOR;
	}
	share->until_ns += share->handler_ns / MAX(flow_count, 1);
	share->flow_count = flow_count;
	share->handler_ns = 0;
}

void weft__transfer_share_update(struct weft__context *context)
{
	struct weft__transfer_share *share = &weft__channels(context)->transfer_share;
	uint64_t now_ns = weft_worker_renew_now(context->worker), progress = 0, end_ns;

	for (unsigned int i = 0; i < context->port_count; i++)
		if (context->node->rails[i].datagrams)
			progress += weft__path_transfer_progress(context->ports[i], share->before_ns);
	if (progress != share->progress) {
		share->progress = progress;
		share->progress_ns = now_ns;
	}
	end_ns = MIN(share->until_ns, share->progress_ns + share->idle_max_ns);
	if (progress && now_ns < end_ns)
		weft__context_retry_by(context, end_ns);
	else
		share->until_ns = 0;
}
