/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The shape of the two trees. Members relay in the first and the second tree by turns. Each tree is filled breadth first, one zone
 * after another, so that it enters a zone once.
 */
#include "topic/tree/tree.h"

#include <limits.h>

#define EXTRA_CHILD_COST 8u /* in levels: a third child takes bandwidth from the whole stream */
#define OTHER_ZONE_COST 4096u

struct topic_layout {
	struct topic_place *places;
	unsigned int tree, origin_children, relay_count;
	unsigned int free_places; /* for children */
	struct placed_relay {
		uint16_t index, depth, children;
	} relays[TOPIC_TREE_MEMBERS_MAX / 2];
};

static void attach(struct topic_layout *layout, unsigned int index, bool is_relay)
{
	struct topic_place *place = &layout->places[index];
	unsigned int least = UINT_MAX;
	struct placed_relay *best = NULL;

	if (layout->origin_children < TOPIC_TREE_CHILDREN_MAX)
		least = 2 * EXTRA_CHILD_COST * layout->origin_children + (place->zone ? OTHER_ZONE_COST : 0);
	for (struct placed_relay *relay = layout->relays; relay < layout->relays + layout->relay_count; relay++) {
		unsigned int cost = relay->depth +
				    (relay->children > 1 ? EXTRA_CHILD_COST * (relay->children - 1u) : 0);

		cost += layout->places[relay->index].zone != place->zone ? OTHER_ZONE_COST : 0;
		if (relay->children < TOPIC_TREE_CHILDREN_MAX && cost < least) {
			least = cost;
			best = relay;
		}
	}
	WEFT_ASSERT(least != UINT_MAX);
	place->parents[layout->tree] = best ? best->index : TOPIC_TREE_ORIGIN;
	if (best)
		best->children++;
	else
		layout->origin_children++;
	layout->free_places += (is_relay ? TOPIC_TREE_CHILDREN_MAX : 0) - 1;
	if (is_relay)
		layout->relays[layout->relay_count++] = (struct placed_relay){.index = (uint16_t)index,
									      .depth = (uint16_t)(best ? best->depth + 1
												       : 1)};
}

static void build(struct topic_place *places, unsigned int count, unsigned int tree)
{
	struct topic_layout layout = {.places = places, .tree = tree, .free_places = TOPIC_TREE_CHILDREN_MAX};
	bool is_relay[TOPIC_TREE_MEMBERS_MAX], is_placed[TOPIC_TREE_MEMBERS_MAX] = {0};

	for (unsigned int i = 0, turn = 0; i < count; i++)
		is_relay[i] = !places[i].is_leaf && turn++ % TOPIC_TREES == tree;
	for (unsigned int first = 0, end = 0; first < count; first = end) {
		unsigned int earlier_relays = layout.relay_count;

		for (; end < count && places[end].zone == places[first].zone; end++)
			if (is_relay[end])
				attach(&layout, end, true);
		for (unsigned int i = first; i < end && layout.relay_count > earlier_relays; i++) {
			is_placed[i] = is_relay[i] || layout.free_places > 1; /* the next zone needs one */
			if (is_placed[i] && !is_relay[i])
				attach(&layout, i, false);
		}
	}
	/* Zones without a relay come last, or they would take the places near the root. */
	for (unsigned int i = 0; i < count; i++)
		if (!is_placed[i])
			attach(&layout, i, false);
}

void weft__topic_tree_layout(struct topic_place *places, unsigned int count)
{
	WEFT_ASSERT(count >= TOPIC_TREE_MEMBERS_MIN && count <= TOPIC_TREE_MEMBERS_MAX);
	for (unsigned int tree = 0; tree < TOPIC_TREES; tree++)
		build(places, count, tree);
}
