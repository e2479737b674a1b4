/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells a sender that combines its messages how long they can be and should be; not installed.
 */
#ifndef WEFT_INTERNAL_SENDER_CAPACITY_H
#define WEFT_INTERNAL_SENDER_CAPACITY_H

#include <weft/send.h>

/*
 * Sets *room_bytes to the length of the longest message for which the lane of partition_key has credit and a place in its queue
 * now. A send may still return -WEFT_EAGAIN, because links share memory. Errors: -WEFT_EAGAIN unless the link is open,
 * -WEFT_ENOTSUP over shared memory and verbs. Neither sets the last error. Thread: owner.
 */
int weft__sender_room(const struct weft_sender *sender, uint64_t partition_key, uint64_t *room_bytes);
/*
 * Returns the length from which the sender's link stripes a message over several workers. It is 0 if the link stripes none, or if
 * the workers outnumber their CPUs, so that a copy to reach that length would only cost time. Thread: owner.
 */
size_t weft__sender_stripe_bytes(const struct weft_sender *sender);

#endif
