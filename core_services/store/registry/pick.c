/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/pick.h"

#define BLIND_DRAWS 4

void weft_picker_init(struct weft_picker *picker, enum weft_pick policy, uint64_t seed)
{
	uint64_t spread = weft_hash_u64(seed);

	*picker = (struct weft_picker){.policy = policy, .next = (uint32_t)spread, .draws = spread};
}

static uint32_t draw_below(struct weft_picker *picker, uint32_t bound)
{
	return (uint32_t)((unsigned __int128)weft_hash_u64(picker->draws++) * bound >> 64);
}

static unsigned int first_from(const struct candidates *candidates, unsigned int start, enum distance within)
{
	const struct roster *roster = &candidates->roster;

	for (unsigned int step = 0; step < roster->count; step++) {
		unsigned int index = start + step < roster->count ? start + step : start + step - roster->count;

		if (distance_to(&roster->seats[index], candidates->here) <= within && is_eligible(candidates, index))
			return index;
	}
	return PICK_NONE;
}

/* It goes on behind the last pick, so that the turns of those left out do not all fall to their neighbour. */
static unsigned int round_robin(struct weft_picker *picker, const struct candidates *candidates, enum distance within)
{
	unsigned int index = first_from(candidates, picker->next % candidates->roster.count, within);

	if (index != PICK_NONE)
		picker->next = index + 1;
	return index;
}

static unsigned int nearest(struct weft_picker *picker, const struct candidates *candidates)
{
	unsigned int index = PICK_NONE;

	for (enum distance within = SAME_MACHINE; within <= ANYWHERE && index == PICK_NONE; within++)
		index = round_robin(picker, candidates, within);
	return index;
}

static unsigned int weighted(struct weft_picker *picker, const struct candidates *candidates, unsigned int except)
{
	uint32_t sums[WEFT_INSTANCES_MAX], total = 0, point;
	unsigned int count = candidates->roster.count, below = 0;

	for (unsigned int index = 0; index < count; index++) {
		if (index != except && is_eligible(candidates, index))
			total += candidates->roster.seats[index].weight;
		sums[index] = total;
	}
	point = draw_below(picker, total);
	for (unsigned int index = 0; index < count; index++)
		below += sums[index] <= point;
	return total ? below : PICK_NONE;
}

/* Only where few are eligible are all looked at. */
static unsigned int any(struct weft_picker *picker, const struct candidates *candidates, unsigned int except)
{
	for (unsigned int draw = 0; draw < BLIND_DRAWS; draw++) {
		unsigned int index = draw_below(picker, candidates->roster.count);

		if (index != except && is_eligible(candidates, index))
			return index;
	}
	return weighted(picker, candidates, except);
}

/* The power of two choices (Mitzenmacher 2001): callers that all took the least of all would stampede to the same one. */
static unsigned int least_of_two(struct weft_picker *picker, const struct candidates *candidates)
{
	const struct seat *seats = candidates->roster.seats;
	unsigned int a = any(picker, candidates, PICK_NONE);
	unsigned int b = a == PICK_NONE ? a : any(picker, candidates, a);
	uint64_t cost_a, cost_b;

	if (b == PICK_NONE)
		return a;
	cost_a = candidates->cost(a, candidates->user);
	cost_b = candidates->cost(b, candidates->user);
	return cost_a * seats[b].weight <= cost_b * seats[a].weight ? a : b;
}

unsigned int weft__pick(struct weft_picker *picker, const struct candidates *candidates)
{
	if (!candidates->roster.count)
		return PICK_NONE;
	switch (picker->policy) {
	case WEFT_PICK_OLDEST:
		return first_from(candidates, 0, ANYWHERE);
	case WEFT_PICK_ROUND_ROBIN:
		return round_robin(picker, candidates, ANYWHERE);
	case WEFT_PICK_WEIGHTED:
		return weighted(picker, candidates, PICK_NONE);
	case WEFT_PICK_LEAST_LOADED:
	case WEFT_PICK_LEAST_OUTSTANDING:
		return least_of_two(picker, candidates);
	case WEFT_PICK_NEAREST:
		return nearest(picker, candidates);
	}
	return PICK_NONE;
}
