/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The room in the congestion window, and bursts that take it.
 */
#include "path/recovery/recovery.h"

#include <sys/param.h>
#include <weft/assert.h>

#define DRAIN_PACKETS 4u /* in flight, so few that they build no queue */

static uint32_t room_within(struct weft__recovery *recovery, uint64_t more_bytes)
{
	uint64_t window = recovery->congestion.at.window_bytes;

	if (recovery->anew.left || recovery->queue.drain_from)
		window = MIN(window, (uint64_t)DRAIN_PACKETS * recovery->congestion.packet_bytes);
	window += more_bytes;
	if (window <= recovery->bytes_in_flight || !weft__sent_reserve(&recovery->sent, WEFT__RECOVERY_BURST))
		return 0;
	return (uint32_t)MIN(window - recovery->bytes_in_flight, UINT32_MAX);
}

uint32_t weft__recovery_room(struct weft__recovery *recovery)
{
	return room_within(recovery, 0);
}

uint32_t weft__recovery_urgent_room(struct weft__recovery *recovery)
{
	return room_within(recovery, WEFT__URGENT_BYTES);
}

void weft__recovery_sent_burst(struct weft__recovery *recovery, uint64_t now_ns, uint32_t len_bytes, void *unit,
			       unsigned int count)
{
	struct weft__sent sent = {.number = recovery->next_number,
				  .sent_ns = now_ns,
				  .unit = unit,
				  .len_bytes = len_bytes,
				  .run = 1,
				  .state = WEFT__SENT_IN_FLIGHT};
	bool has_slots = weft__sent_reserve(&recovery->sent, count);
	struct weft__sent_queue queue = recovery->sent;

	WEFT_ASSERT(has_slots && count <= UINT8_MAX);
	for (unsigned int left = count; left--; sent.number++) {
		sent.followers = (uint8_t)left;
		*weft__sent_at(&queue, queue.tail++) = sent;
		sent.unit = (void *)((uintptr_t)sent.unit + WEFT__BURST_UNIT_STEP);
	}
	recovery->sent.tail = queue.tail;
	recovery->next_number += count;
	recovery->bytes_in_flight += count * len_bytes;
	recovery->packets_in_flight += count;
	recovery->last_eliciting_ns = now_ns;
}
