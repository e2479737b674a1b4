/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A link's lanes by their numbers. The lowest free number is taken, so few links need places for all.
 */
#include "link/link.h"

#include <stdlib.h>
#include <string.h>

void weft__link_numbers_init(struct weft__link *link)
{
	link->lanes.numbers = link->lanes.first_numbers;
	link->lanes.number_count = WEFT__LINK_FIRST_LANES;
}

void weft__link_numbers_fini(struct weft__link *link)
{
	if (link->lanes.numbers != link->lanes.first_numbers)
		free(link->lanes.numbers);
}

bool weft__link_make_number(struct weft__link *link, unsigned int id)
{
	struct weft__lane_number *all;

	if (id < link->lanes.number_count)
		return true;
	all = calloc(WEFT__LINK_LANES, sizeof *all); /* once a link, never for a message */
	if (!all)
		return false;
	memcpy(all, link->lanes.first_numbers, sizeof link->lanes.first_numbers);
	link->lanes.numbers = all;
	link->lanes.number_count = WEFT__LINK_LANES;
	return true;
}
