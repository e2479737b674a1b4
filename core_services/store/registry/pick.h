/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Picking one of a roster's seats. They may change meanwhile, as in a view: then the pick is useless, but it ends, and is one of them.
 */
#ifndef WEFT_REGISTRY_PICK_H
#define WEFT_REGISTRY_PICK_H

#include "registry/roster.h"

#define PICK_NONE (~0u)

struct locality {
	uint64_t machine;
	uint32_t zone;
};

enum distance { SAME_MACHINE, SAME_ZONE, ANYWHERE };

struct candidates {
	struct roster roster;
	unsigned int tolerated;                           /* weft_condition bits */
	bool (*accepts)(unsigned int index, void *user);  /* NULL: all */
	uint32_t (*cost)(unsigned int index, void *user); /* for the least of two */
	void *user;
	struct locality here; /* for the nearest */
};

/* The index of a seat, or PICK_NONE. */
unsigned int weft__pick(struct weft_picker *picker, const struct candidates *candidates);

static inline bool is_eligible(const struct candidates *candidates, unsigned int index)
{
	return !(candidates->roster.seats[index].conditions & ~candidates->tolerated) &&
	       (!candidates->accepts || candidates->accepts(index, candidates->user));
}

static inline enum distance distance_to(const struct seat *seat, struct locality here)
{
	if (seat->machine == here.machine)
		return SAME_MACHINE;
	return here.zone && seat->zone == here.zone ? SAME_ZONE : ANYWHERE;
}

#endif
