/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Flow control for a sender: how long its messages can be and should be, and how long the answer will be.
 */
#ifndef WEFT_CAPACITY_H
#define WEFT_CAPACITY_H

#include <weft/send.h>

WEFT_BEGIN_DECLS

/*
 * Sets *room_bytes to the length of the longest message for which the lane of partition_key has credit and a place in its queue
 * now. A send may still return -WEFT_EAGAIN, because links share memory. Errors: -WEFT_EAGAIN unless the link is open,
 * -WEFT_ENOTSUP over shared memory and verbs. Neither sets the last error. Thread: owner.
 */
WEFT_API int weft_sender_room(const struct weft_sender *sender, uint64_t partition_key, uint64_t *room_bytes);
/* Returns the length from which the sender's link stripes a message over several workers, or 0 if it stripes none. Thread: owner. */
WEFT_API size_t weft_sender_stripe_bytes(const struct weft_sender *sender);
/*
 * Says that the peer will answer the sender's next message with one of len_bytes, on any channel. Over datagram networks, that can
 * save an answer above 64 KiB the round trip for its grant. Requests do this by themselves, with the length of the sender's last
 * reply. Thread: owner.
 */
WEFT_API void weft_sender_expect_reply(struct weft_sender *sender, size_t len_bytes);

WEFT_END_DECLS

#endif
