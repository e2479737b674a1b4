/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tells a receiver that keeps a message whether its sender needs the buffer back.
 */
#ifndef WEFT_STALL_H
#define WEFT_STALL_H

#include <weft/send.h>

WEFT_BEGIN_DECLS

/*
 * Checks whether the sender of a kept message lacks memory or has used up its quota with this receiver. It sets *counter to a
 * number that is odd during such a stall. For a sender on this host, the number also changes with each stall, so a caller that
 * polls misses none. The channel's window_messages is not considered. Borrows the loan. Errors: -WEFT_ECLOSED if the link has
 * ended. -WEFT_ENOTSUP if it is unknown whether the sender waits: it is older than 0.5.0, uses verbs, expects a completion, or has
 * too little of its window left for the longest message. Thread: the loan's owner.
 */
WEFT_API int weft_loan_sender_stalls(const struct weft_loan *loan, uint32_t *counter);

WEFT_END_DECLS

#endif
