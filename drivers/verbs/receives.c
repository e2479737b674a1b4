/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shared receive queue of a port. It has a buffer for every message that peers have credit for, and for their control
 * messages, whose buffers are posted again at once. So a path that is not read cannot starve the others.
 */
#include "verbs/receives.h"

#include <weft/errors.h>

#define SPARE 64u       /* of each piece: for what is no content */
#define REFILL_FROM 16u /* slots that are given back together */

/* ---- on the runner ---- */

int weft__verbs_receives_make(struct verbs_port *port)
{
	/* relaxed: ours */
	unsigned int made = atomic_load_explicit(&port->rx_made, memory_order_relaxed);
	int rc;

	if (made == port->rx_max)
		return weft_set_error(WEFT_ENOSPC, "verbs: a worker has %u peers, which is its device's limit",
				      port->promises);
	rc = weft__verbs_slots_open(&port->rx[made], VERBS_RX_SLOTS);
	if (rc == 0 && port->srq)
		rc = weft__verbs_slots_register(port->device, &port->rx[made]);
	if (rc < 0)
		weft__verbs_slots_close(&port->rx[made]);
	/* release: pairs with the acquire of weft__verbs_receives_take. */
	if (rc == 0)
		atomic_store_explicit(&port->rx_made, made + 1, memory_order_release);
	return rc;
}

int weft__verbs_receives_promise(struct verbs_port *port)
{
	unsigned int made = atomic_load_explicit(&port->rx_made, memory_order_relaxed);
	int rc = 0;

	if ((port->promises + 1) * VERBS_WINDOW > made * (VERBS_RX_SLOTS - SPARE))
		rc = weft__verbs_receives_make(port);
	if (rc == 0)
		port->promises++;
	return rc;
}

/* ---- on the worker ---- */

void weft__verbs_receives_take(struct verbs_port *port)
{
	/* acquire: pairs with the release of weft__verbs_receives_promise. */
	while (port->rx_taken < atomic_load_explicit(&port->rx_made, memory_order_acquire)) {
		struct verbs_slots *slots = &port->rx[port->rx_taken];

		for (unsigned int i = 0; i < slots->count; i++) {
			slots->slots[i].index = (uint16_t)(port->rx_taken * VERBS_RX_SLOTS + i);
			weft_list_remove(&slots->slots[i].link);
			weft__verbs_slot_empty(port, &slots->slots[i]);
		}
		port->rx_taken++;
		port->completions -= (int)VERBS_RX_SLOTS;
	}
	weft__verbs_refill(port);
}

void weft__verbs_slot_empty(struct verbs_port *port, struct verbs_slot *slot)
{
	weft_list_push_back(&port->unfilled, &slot->link);
	port->unfilled_count++;
}

void weft__verbs_refill(struct verbs_port *port)
{
	struct ibv_recv_wr requests[VERBS_BURST], *bad;
	struct ibv_sge pieces[VERBS_BURST];
	struct weft_list *first;

	if (port->unfilled_count < REFILL_FROM || port->is_detached)
		return;
	port->unfilled_count = 0;
	while (!weft_list_empty(&port->unfilled)) {
		unsigned int count = 0;

		while (count < VERBS_BURST && (first = weft_list_pop_front(&port->unfilled))) {
			struct verbs_slot *slot = WEFT_CONTAINER_OF(first, struct verbs_slot, link);

			slot->sequence = ++port->receives_posted;
			pieces[count] = (struct ibv_sge){(uintptr_t)slot->data, VERBS_PACKET_BYTES,
							 port->rx[slot->index / VERBS_RX_SLOTS].region->lkey};
			requests[count] = (struct ibv_recv_wr){.wr_id = VERBS_RECEIVED | slot->index,
							       .sg_list = &pieces[count],
							       .num_sge = 1};
			if (count)
				requests[count - 1].next = &requests[count];
			count++;
		}
		/* There is room for all that there are. */
		(void)ibv_post_srq_recv(port->srq, requests, &bad);
	}
}

void weft__verbs_receives_reclaim(struct verbs_port *port, uint64_t before)
{
	for (unsigned int i = 0; i < port->rx_taken * VERBS_RX_SLOTS; i++) {
		struct verbs_slot *slot = weft__verbs_receive_slot(port, (uint16_t)i);

		if (slot->sequence && slot->sequence < before) {
			slot->sequence = 0;
			weft__verbs_slot_empty(port, slot);
		}
	}
}

/*
 * Newer kernels' Soft-RoCE does not flush the receive request of a queue pair that fails in mid-message. It consumes requests in
 * order, so one that is older than the last completion of every live queue pair is lost.
 */
void weft__verbs_receives_recover(struct verbs_port *port)
{
	uint64_t oldest = UINT64_MAX;

	WEFT_LIST_FOR_EACH(at, &port->paths) {
		const struct verbs_path *path = WEFT_CONTAINER_OF(at, struct verbs_path, in_port);

		if (!path->destroyed && path->last_receive < oldest)
			oldest = path->last_receive;
	}
	if (oldest == UINT64_MAX)
		return;
	weft__verbs_receives_reclaim(port, oldest);
	weft__verbs_refill(port);
}

void weft__verbs_slot_put(struct verbs_port *port, struct verbs_slot *slot)
{
	struct verbs_path *path;

	if (--slot->refs)
		return;
	weft__verbs_slot_empty(port, slot);
	path = weft__verbs_path_find(port, slot->queue_pair);
	if (!path)
		return;
	path->unread--;
	if (++path->owed >= VERBS_WINDOW / 2) {
		weft__verbs_note(&port->owing, &path->in_owing);
		port->base.flush_due = true;
	}
}
