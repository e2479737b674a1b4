/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a draining channel still has to receive and answer.
 */
#include "channel/endpoint.h"
#include "link/link.h"
#include "link/pending.h"
#include "path/queues.h"
#include "wire/meta.h"

#include <weft_internal/requests.h>

static bool is_transferring(const struct weft__rx_lane *lane)
{
	enum weft_class class_ = (enum weft_class)weft__class_of((enum weft_priority)lane->terms.priority);
	const struct weft__link *link = lane->link;
	struct weft__send_queues queues;

	if (link->state != WEFT__LINK_UP) /* the client may send again what the broken path has lost */
		return link->state == WEFT__LINK_FAILOVER;
	if (!weft__link_ends_with_acks(link))
		return false;
	return weft__path_is_receiving(link->path, class_, weft__meta(WEFT__REQUEST, 0, lane->id, 0)) ||
	       (weft__path_send_queues(link->path, class_, weft__meta(WEFT__REPLY, 0, lane->id, 0), &queues) &&
		queues.large.pending);
}

void weft__endpoint_count_transfers(struct weft_work_item *item, unsigned int events)
{
	struct weft__endpoint *endpoint = WEFT_CONTAINER_OF(item, struct weft__endpoint, count_transfers);
	uint8_t drain_key = atomic_load_explicit(&endpoint->drain_key, memory_order_relaxed);
	unsigned int count = 0, unconfirmed = 0;

	(void)events;
	WEFT_LIST_FOR_EACH(at, &endpoint->lanes) {
		const struct weft__rx_lane *lane = WEFT_CONTAINER_OF(at, struct weft__rx_lane, in_endpoint);

		count += is_transferring(lane);
		unconfirmed += drain_key && lane->terms.drain_key == drain_key;
	}
	atomic_store_explicit(&endpoint->unconfirmed_count, unconfirmed, memory_order_relaxed);
	atomic_store_explicit(&endpoint->transfer_count, count, memory_order_relaxed);
}

struct weft__channel_activity weft__channel_activity(struct weft_channel *channel, uint8_t drain_key)
{
	struct weft__channel_activity sum = {0};

	pthread_mutex_lock(&channel->node->lock);
	for (unsigned int i = 0; i < WEFT__WORKERS_MAX; i++) {
		struct weft__endpoint *endpoint = channel->node->contexts[i] ? channel->endpoints[i] : NULL;

		if (!endpoint)
			continue;
		sum.received_messages += __atomic_load_n(&endpoint->metrics->received_messages, __ATOMIC_RELAXED);
		sum.unanswered += atomic_load_explicit(&endpoint->unanswered, memory_order_relaxed);
		atomic_store_explicit(&endpoint->drain_key, drain_key, memory_order_relaxed);
		if (weft_worker_is_owner(endpoint->context->worker))
			weft__endpoint_count_transfers(&endpoint->count_transfers, 0);
		else
			weft_work_post(endpoint->context->worker, &endpoint->count_transfers, 0);
		sum.transfers += atomic_load_explicit(&endpoint->transfer_count, memory_order_relaxed);
		sum.unconfirmed += atomic_load_explicit(&endpoint->unconfirmed_count, memory_order_relaxed);
		sum.lanes += atomic_load_explicit(&endpoint->lane_count, memory_order_relaxed);
	}
	pthread_mutex_unlock(&channel->node->lock);
	return sum;
}
