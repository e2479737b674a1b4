/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reading loans straight into the application's memory. Thread: the port's worker.
 */
#ifndef VERBS_PLACE_H
#define VERBS_PLACE_H

#include <weft/driver.h>

#define VERBS_OFFER_ABOVE_BYTES (64u << 10)
#define VERBS_OFFER_BYTES 1024u /* what a place hook is promised to see */

struct verbs_incoming;

/* See weft/driver.h. */
bool weft__verbs_offer(struct weft_port *port, struct weft_rx_frame *frame, size_t *first_bytes);
bool weft__verbs_place(struct weft_port *port, uint32_t loan_id, void *buffer);
uint64_t weft__verbs_withdraw(struct weft_port *port, uint32_t loan_id, const void *buffer);
/* Returns when the NIC no longer writes the loan's place. Unless it is ready by then, nothing of it counts as read. */
void weft__verbs_unplace(struct verbs_incoming *incoming);

#endif
