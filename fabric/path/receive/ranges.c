/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A short sorted list: packets come mostly in order, so what is looked for is mostly at its head.
 */
#include "path/receive/ranges.h"

#include "path/recovery/recovery.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define NEWEST_REPORTED 8u

void weft__ranges_init(struct weft__ranges *ranges)
{
	ranges->count = ranges->told = ranges->cursor = 0;
	ranges->below = 0;
	ranges->capacity = WEFT__RANGES_MAX;
	ranges->at = ranges->embedded;
}

void weft__ranges_fini(struct weft__ranges *ranges)
{
	if (ranges->at != ranges->embedded)
		free(ranges->at);
}

void weft__ranges_note_reordering(struct weft__ranges *ranges)
{
	struct weft__range *at;

	if (ranges->at != ranges->embedded || ranges->count < WEFT__RANGES_MAX / 4 ||
	    !(at = malloc(WEFT__RANGES_SPRAYED * sizeof *at)))
		return;
	ranges->at = memcpy(at, ranges->embedded, sizeof ranges->embedded);
	ranges->capacity = WEFT__RANGES_SPRAYED;
}

/* The newest range that does not lie wholly above number. */
static unsigned int find(const struct weft__ranges *ranges, uint64_t number)
{
	unsigned int i = 0;

	while (i < ranges->count && number < ranges->at[i].first)
		i++;
	return i;
}

static bool joins_newer(const struct weft__ranges *ranges, unsigned int i, uint64_t number)
{
	return i > 0 && number + 1 == ranges->at[i - 1].first;
}

static bool joins_older(const struct weft__ranges *ranges, unsigned int i, uint64_t number)
{
	return i < ranges->count && ranges->at[i].last + 1 == number;
}

static bool is_new_at(const struct weft__ranges *ranges, unsigned int i, uint64_t number)
{
	if (number < ranges->below || number == UINT64_MAX)
		return false;
	if (i < ranges->count)
		return number > ranges->at[i].last;
	/* Older than all: only if there is a slot for it. */
	return ranges->count < ranges->capacity || joins_newer(ranges, i, number);
}

bool weft__ranges_is_new(const struct weft__ranges *ranges, uint64_t number)
{
	return weft__ranges_is_next(ranges, number) || is_new_at(ranges, find(ranges, number), number);
}

static void move(struct weft__ranges *ranges, unsigned int from, unsigned int to)
{
	memmove(&ranges->at[to], &ranges->at[from], (ranges->count - from) * sizeof *ranges->at);
	ranges->count += to - from;
}

static void forget_oldest(struct weft__ranges *ranges)
{
	ranges->below = ranges->at[--ranges->count].last + 1;
}

static void insert(struct weft__ranges *ranges, unsigned int i, uint64_t number)
{
	if (ranges->count == ranges->capacity)
		forget_oldest(ranges);
	move(ranges, i, i + 1);
	ranges->at[i].first = ranges->at[i].last = number;
}

static __attribute__((noinline)) bool add_anywhere(struct weft__ranges *ranges, uint64_t number)
{
	unsigned int i = find(ranges, number);

	if (!is_new_at(ranges, i, number))
		return false;
	ranges->told = 0;
	if (joins_newer(ranges, i, number)) {
		ranges->at[i - 1].first = number;
		if (joins_older(ranges, i, number)) {
			ranges->at[i - 1].first = ranges->at[i].first;
			move(ranges, i + 1, i);
		}
	} else if (joins_older(ranges, i, number)) {
		ranges->at[i].last = number;
	} else {
		insert(ranges, i, number);
	}
	return true;
}

bool weft__ranges_add(struct weft__ranges *ranges, uint64_t number)
{
	if (!weft__ranges_is_next(ranges, number))
		return add_anywhere(ranges, number);
	ranges->at[0].last = number;
	return true;
}

void weft__ranges_tidy(struct weft__ranges *ranges)
{
	while (ranges->count > WEFT__RANGES_MAX &&
	       ranges->at[0].last - ranges->at[ranges->count - 1].last > WEFT__RANGES_SPAN)
		forget_oldest(ranges);
	while (ranges->count > 1 && ranges->told >= WEFT__RANGES_TOLD &&
	       ranges->at[0].last - ranges->at[0].first >= WEFT__RANGES_CALM)
		forget_oldest(ranges);
}

void weft__ranges_report(struct weft__ranges *ranges, struct weft__ack *ack)
{
	unsigned int skipped = 0;

	ack->range_count = MIN(ranges->count, WEFT__ACK_RANGES_MAX);
	if (ranges->count > WEFT__ACK_RANGES_MAX) {
		unsigned int excess = ranges->count - WEFT__ACK_RANGES_MAX;

		skipped = MIN(ranges->cursor, excess);
		ranges->cursor = skipped < excess ? skipped + WEFT__ACK_RANGES_MAX - NEWEST_REPORTED : 0;
	}
	for (unsigned int i = 0; i < ack->range_count; i++) {
		const struct weft__range *range = &ranges->at[i < NEWEST_REPORTED ? i : i + skipped];

		ack->ranges[i].first = range->first;
		ack->ranges[i].last = range->last;
	}
}
