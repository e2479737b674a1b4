/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a sender grant capacity for an answer in advance.
 */
#ifndef WEFT_CAPACITY_H
#define WEFT_CAPACITY_H

#include <weft/send.h>

WEFT_BEGIN_DECLS

/*
 * Says that the peer will answer the sender's next message with one of len_bytes, on any channel. Over datagram networks, that can
 * save an answer above 64 KiB the round trip for its grant. Requests do this by themselves, with the length of the sender's last
 * reply. Thread: owner.
 */
WEFT_API void weft_sender_expect_reply(struct weft_sender *sender, size_t len_bytes);

WEFT_END_DECLS

#endif
