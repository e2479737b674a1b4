/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which packet numbers have come: to tell doubles from news, and to acknowledge.
 */
#ifndef RANGES_H
#define RANGES_H

#include <stdbool.h>
#include <stdint.h>
#include <weft/api.h>

#define WEFT__RANGES_MAX 32u
/*
 * After so many packets without a gap, twice as many as may overtake one, and so many acknowledgements, their sender has heard of
 * the older ranges, or, where full packets had no room for those, has sent again what was in them.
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
 * False: it came before, or is too old to know: then whoever sent it will send again what it carried. When there are too
 * many ranges the oldest one is forgotten. UINT64_MAX is no number.
 */
bool weft__ranges_add(struct weft__ranges *ranges, uint64_t number);
/* Before they are told: forgets all but the newest, if it has been calm for long enough. */
void weft__ranges_tidy(struct weft__ranges *ranges);
/* Whether add would say true. */
bool weft__ranges_is_new(const struct weft__ranges *ranges, uint64_t number);
/* Whether it follows the newest, as nearly all do. */
static inline bool weft__ranges_is_next(const struct weft__ranges *ranges, uint64_t number)
{
	return WEFT_LIKELY(ranges->count && number == ranges->at[0].last + 1 && number != UINT64_MAX);
}

#endif
