/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Walks a message of the DNS (RFC 1035, section 4.1) as far as its answers go.
 */
#include "discovery/dns_answer.h"

#include <arpa/nameser.h>
#include <sys/param.h>

static uint32_t u16_at(const unsigned char *at)
{
	return (uint32_t)at[0] << 8 | at[1];
}

/* Beyond len_bytes if it does not end. */
static size_t behind_name(const unsigned char *message, size_t len_bytes, size_t at)
{
	for (; at < len_bytes && message[at]; at += 1u + message[at])
		if (message[at] & NS_CMPRSFLGS)
			return at + 2;
	return at + 1;
}

uint32_t weft__dns_answer_ttl(const unsigned char *message, size_t len_bytes)
{
	uint32_t least = UINT32_MAX;
	size_t at = NS_HFIXEDSZ;

	if (len_bytes < at)
		return 0;
	for (uint32_t questions = u16_at(message + 4); questions && at < len_bytes; questions--)
		at = behind_name(message, len_bytes, at) + NS_QFIXEDSZ;
	for (uint32_t answers = u16_at(message + 6); answers; answers--) {
		at = behind_name(message, len_bytes, at);
		if (at + NS_RRFIXEDSZ > len_bytes)
			return 0;
		least = MIN(least, u16_at(message + at + 4) << 16 | u16_at(message + at + 6));
		at += NS_RRFIXEDSZ + u16_at(message + at + 8);
	}
	return least > INT32_MAX ? 0 : least; /* RFC 2181, section 8 */
}
