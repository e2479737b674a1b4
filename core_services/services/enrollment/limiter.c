/* SPDX-License-Identifier: Apache-2.0 */
#include "enrollment/limiter.h"

#include <sys/param.h>

static unsigned int find(const struct limiter *limiter, const union ip_address *address, uint64_t now_ns)
{
	unsigned int unused = LIMITER_ADDRESSES;

	for (unsigned int i = 0; i < LIMITER_ADDRESSES; i++) {
		if (limiter->entries[i].full_ns <= now_ns)
			unused = i;
		else if (ip_address_is_same_host(&limiter->entries[i].address, address))
			return i;
	}
	return unused;
}

bool limiter_allows(const struct limiter *limiter, const union ip_address *address, uint64_t now_ns)
{
	return limiter->entries[find(limiter, address, now_ns)].full_ns <=
	       now_ns + (LIMITER_BURST - 1) * LIMITER_INTERVAL_NS;
}

void limiter_note_failure(struct limiter *limiter, const union ip_address *address, uint64_t now_ns)
{
	unsigned int i = find(limiter, address, now_ns);

	limiter->entries[i].address = *address;
	limiter->entries[i].full_ns = MAX(limiter->entries[i].full_ns, now_ns) + LIMITER_INTERVAL_NS;
}
