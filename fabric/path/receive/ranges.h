/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The ranges of received packet numbers, for duplicate detection and ACKs.
 */
#ifndef RANGES_H
#define RANGES_H

#include <stdbool.h>
#include <stdint.h>
#include <weft/api.h>

#define WEFT__RANGES_MAX 32u
/*
 * After this many packets without a gap (twice the largest reordering threshold) and this many ACKs, the sender knows
 * the older ranges, or has retransmitted their contents.
 */
#define WEFT__RANGES_CALM 128u
#define WEFT__RANGES_TOLD 8u

struct weft__ranges {
	unsigned int count;
	unsigned int told; /* the caller's: acknowledgements since the last gap was made or filled; may wrap */
	uint64_t below;    /* all numbers below are forgotten: they count as known */
	struct {
		uint64_t first, last;
	} at[WEFT__RANGES_MAX]; /* newest first; at least one number lies between two */
};

void weft__ranges_init(struct weft__ranges *ranges);
/*
 * False: a duplicate, or too old to tell, in which case its sender retransmits the contents. With too many ranges, the
 * oldest is forgotten. UINT64_MAX is invalid.
 */
bool weft__ranges_add(struct weft__ranges *ranges, uint64_t number);
/* Call before writing an ACK: forgets all ranges but the newest once there has been no gap for long enough. */
void weft__ranges_tidy(struct weft__ranges *ranges);
/* Whether add would say true. */
bool weft__ranges_is_new(const struct weft__ranges *ranges, uint64_t number);
/* Whether it follows the newest, as nearly all do. */
static inline bool weft__ranges_is_next(const struct weft__ranges *ranges, uint64_t number)
{
	return WEFT_LIKELY(ranges->count && number == ranges->at[0].last + 1 && number != UINT64_MAX);
}

#endif
