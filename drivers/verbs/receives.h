/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The buffers of a port's shared receive queue.
 */
#ifndef VERBS_RECEIVES_H
#define VERBS_RECEIVES_H

#include "verbs/verbs.h"

/* One more piece of them. -WEFT_ENOSPC, -WEFT_ENOMEM. Thread: runner, or init. */
int weft__verbs_receives_make(struct verbs_port *port);
/* For one more path; whoever buries it takes one from port->promises. -WEFT_ENOSPC, -WEFT_ENOMEM. Thread: runner. */
int weft__verbs_receives_promise(struct verbs_port *port);
/* Takes over what the runner has made. Thread: worker, as all that follow. */
void weft__verbs_receives_take(struct verbs_port *port);
static inline struct verbs_slot *weft__verbs_receive_slot(struct verbs_port *port, uint16_t index)
{
	return &port->rx[index / VERBS_RX_SLOTS].slots[index % VERBS_RX_SLOTS];
}
/* Nobody looks at it any more. */
void weft__verbs_slot_empty(struct verbs_port *port, struct verbs_slot *slot);
/* One reader of the slot less. */
void weft__verbs_slot_put(struct verbs_port *port, struct verbs_slot *slot);
/* Gives slots back to the device. */
void weft__verbs_refill(struct verbs_port *port);
/* Takes back the slots whose receive requests have a lower sequence, and will never complete. */
void weft__verbs_receives_reclaim(struct verbs_port *port, uint64_t before);
/* Recovers the slots that Soft-RoCE has consumed without a completion. */
void weft__verbs_receives_recover(struct verbs_port *port);

#endif
