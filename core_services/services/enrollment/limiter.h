/* SPDX-License-Identifier: Apache-2.0 */
/* Limits failed attempts by source address, with a token bucket for each. It has no clock of its own. */
#ifndef WEFT_ENROLLMENT_LIMITER_H
#define WEFT_ENROLLMENT_LIMITER_H

#include "enrollment/token.h"

#define LIMITER_BURST 10
#define LIMITER_INTERVAL_NS UINT64_C(6000000000)
#define LIMITER_ADDRESSES 256

/* Begins as zeros. While all entries are in use, all other addresses share the last bucket. */
struct limiter {
	struct {
		union ip_address address;
		uint64_t full_ns; /* when its bucket is full again, and the entry is free */
	} entries[LIMITER_ADDRESSES + 1];
};

bool limiter_allows(const struct limiter *limiter, const union ip_address *address, uint64_t now_ns);
void limiter_note_failure(struct limiter *limiter, const union ip_address *address, uint64_t now_ns);

#endif
