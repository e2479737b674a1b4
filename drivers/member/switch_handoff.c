/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Packets that arrive on the wrong queue, as when the kernel coalesces those of several leaves. The receiver copies one into a
 * slot of its own and posts that to the right queue, which frees it after use.
 */
#include "member/switch_private.h"

#include <stdlib.h>
#include <weft/errors.h>

#define HANDOFF_SLOTS 256u

struct switch_handoff_slot {
	_Atomic bool is_busy;
	struct weft_list link;
	struct weft_net_rx packet;
	_Alignas(8) unsigned char bytes[MEMBER_PAYLOAD_MAX];
};

int weft__switch_handoff_init(struct weft_switch_queue *queue)
{
	weft_list_init(&queue->handoff.arrived);
	weft_list_init(&queue->handoff.in_use);
	if (queue->sw->queue_count == 1)
		return 0;
	queue->handoff.slots = calloc(HANDOFF_SLOTS, sizeof *queue->handoff.slots);
	return queue->handoff.slots ? 0 : weft_set_error(WEFT_ENOMEM, "no memory for a switch");
}

static void arrive(struct weft_worker *worker, const struct weft_message *message)
{
	struct weft_switch_queue *queue = message->with.pointers[0];
	struct switch_handoff_slot *slot = message->with.pointers[1];

	(void)worker;
	weft_list_push_back(&queue->handoff.arrived, &slot->link);
	queue->handoff.is_due = true;
}

/* The next slot that is free; those of a stalled queue are skipped. */
static struct switch_handoff_slot *free_slot(struct switch_handoff *handoff)
{
	for (unsigned int i = 0; i < HANDOFF_SLOTS; i++) {
		struct switch_handoff_slot *slot = &handoff->slots[handoff->next++ % HANDOFF_SLOTS];

		/* acquire: pairs with the release of weft__switch_handoff_receive */
		if (!atomic_load_explicit(&slot->is_busy, memory_order_acquire))
			return slot;
	}
	return NULL;
}

void weft__switch_handoff_send(struct weft_switch_queue *queue, struct weft_switch_queue *to,
			       const struct weft_net_rx *packet)
{
	struct switch_handoff_slot *slot = packet->len_bytes <= MEMBER_PAYLOAD_MAX ? free_slot(&queue->handoff) : NULL;
	struct weft_message message = {.run = arrive, .with.pointers = {to, slot}};

	queue->counts.handoffs++;
	if (!slot) {
		queue->counts.rx_dropped++;
		return;
	}
	slot->packet = *packet;
	slot->packet.data = memcpy(slot->bytes, packet->data, packet->len_bytes);
	queue->counts.copies++;
	queue->counts.copied_bytes += packet->len_bytes;
	atomic_store_explicit(&slot->is_busy, true, memory_order_relaxed);
	if (weft_worker_post(to->worker, &message) < 0) {
		atomic_store_explicit(&slot->is_busy, false, memory_order_relaxed);
		queue->counts.rx_dropped++;
	}
}

unsigned int weft__switch_handoff_receive(struct weft_switch_queue *queue, struct weft_net_rx *packets,
					  unsigned int max)
{
	struct switch_handoff *handoff = &queue->handoff;
	struct weft_list *link;
	unsigned int count = 0;

	/* release: pairs with the acquire of free_slot */
	while ((link = weft_list_pop_front(&handoff->in_use)))
		atomic_store_explicit(&WEFT_CONTAINER_OF(link, struct switch_handoff_slot, link)->is_busy, false,
				      memory_order_release);
	while (count < max && (link = weft_list_pop_front(&handoff->arrived))) {
		weft_list_push_back(&handoff->in_use, link);
		packets[count++] = WEFT_CONTAINER_OF(link, struct switch_handoff_slot, link)->packet;
	}
	handoff->is_due = count > 0;
	return count;
}
