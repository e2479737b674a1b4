/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ports of a queue share its socket or queue pair, and each grants by itself. So those that receive bulk get equal parts of its
 * capacity. A leaf's part is also limited to what it may borrow, since the member drops what it cannot hand over.
 */
#include "member/switch_private.h"

#include <sys/param.h>

#define PERIOD_NS (UINT64_C(1) << 24)
#define BULK_BYTES 262144u     /* in a period; a port that receives less holds next to nothing of the queue */
#define SHARE_MIN_BYTES 32768u /* smaller grants would cost more than the losses that they avoid */

static void divide(struct weft_switch_queue *queue)
{
	struct switch_capacity *capacity = &queue->capacity;
	const struct weft_net_driver *driver = queue->card->driver;
	uint32_t nic_bytes = driver->rx_capacity_bytes ? driver->rx_capacity_bytes(queue->card) : 0;
	unsigned int receivers = MAX(MAX(capacity->receivers, capacity->last_receivers), 1);
	/* A connection has half of its leaf's quota, and headers take a sixteenth of that. */
	uint64_t quota_bytes = queue->sw->opts.leaf_quota_bytes / 32 * 15, leaf_bytes = quota_bytes ?: UINT64_MAX;

	capacity->share_bytes = MAX(nic_bytes / receivers, MIN(nic_bytes, SHARE_MIN_BYTES));
	if (nic_bytes)
		leaf_bytes = MIN(leaf_bytes, capacity->share_bytes);
	capacity->leaf_kib = (uint16_t)MIN(MAX(leaf_bytes, SHARE_MIN_BYTES) / 1024, UINT16_MAX);
}

void weft__switch_count_load(struct weft_switch_queue *queue, struct switch_rx_load *load, uint64_t len_bytes)
{
	struct switch_capacity *capacity = &queue->capacity;
	uint64_t period = weft_worker_now(queue->worker) / PERIOD_NS + 1;

	if (WEFT_UNLIKELY(capacity->period != period)) {
		capacity->last_receivers = capacity->period + 1 == period ? capacity->receivers : 0;
		capacity->receivers = 0;
		capacity->period = period;
		divide(queue);
	}
	if (load->period != period)
		*load = (struct switch_rx_load){.period = period};
	if (load->bytes < BULK_BYTES && load->bytes + len_bytes >= BULK_BYTES) {
		capacity->receivers++;
		divide(queue);
	}
	load->bytes += len_bytes;
}
