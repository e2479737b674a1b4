/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds a rank's neighbours for collectives; see tree.h.
 */
#include "job/tree.h"

#include <weft/assert.h>

/* Recursive doubling halves the steps of a tree but needs more links and wake-ups, so on one host only 8 ranks do it. */
#define LOCAL_DIMENSIONS_MAX 3u

struct part {
	struct job_range ranks, hosts;
};

/* Makes *part its lower or upper half, and returns the other. */
static struct part halve(struct part *part, const unsigned int *host_begin, bool upper)
{
	struct part low = *part, high = *part;

	if (part->hosts.end - part->hosts.begin > 1) {
		low.hosts.end = high.hosts.begin = (part->hosts.begin + part->hosts.end) / 2;
		low.ranks.end = high.ranks.begin = host_begin[high.hosts.begin];
	} else {
		low.ranks.end = high.ranks.begin = (part->ranks.begin + part->ranks.end) / 2;
	}
	*part = upper ? high : low;
	return upper ? low : high;
}

static bool contains(struct job_range range, unsigned int position)
{
	return position >= range.begin && position < range.end;
}

static unsigned int count_dimensions(unsigned int size, unsigned int host_count)
{
	unsigned int dimensions = 31 - (unsigned int)__builtin_clz(host_count > 1 ? host_count : size);

	return host_count > 1 || dimensions < LOCAL_DIMENSIONS_MAX ? dimensions : LOCAL_DIMENSIONS_MAX;
}

void weft__job_tree_build(struct job_tree *tree, const unsigned int *host_begin, unsigned int host_count,
			  unsigned int position)
{
	struct part mine = {{0, host_begin[host_count]}, {0, host_count}}, others[JOB_NEIGHBOURS_MAX];
	unsigned int dimensions = count_dimensions(mine.ranks.end, host_count), depth = 0;
	bool upper[JOB_NEIGHBOURS_MAX];

	for (; mine.ranks.end - mine.ranks.begin > 1; depth++) {
		struct part low = mine;

		WEFT_ASSERT(depth < JOB_NEIGHBOURS_MAX);
		upper[depth] = contains(halve(&low, host_begin, false).ranks, position);
		others[depth] = halve(&mine, host_begin, upper[depth]);
	}
	WEFT_ASSERT(depth >= dimensions);

	*tree = (struct job_tree){.subtree = mine.ranks};
	for (unsigned int level = depth; level-- > 0 && !tree->has_parent;) {
		struct part corner = others[level];

		for (unsigned int below = level + 1; below < dimensions; below++)
			halve(&corner, host_begin, upper[below]);
		tree->neighbours[tree->count++] = (struct job_neighbour){corner.ranks.begin, others[level].ranks};
		if (level < dimensions)
			continue;
		tree->has_parent = upper[level];
		if (!tree->has_parent) {
			tree->child_count++;
			tree->subtree.end = others[level].ranks.end;
		}
	}
}

unsigned int weft__job_tree_upstream(const struct job_tree *tree, unsigned int root_position)
{
	for (unsigned int i = 0; i < tree->count; i++)
		if (contains(tree->neighbours[i].range, root_position))
			return i;
	WEFT_ASSERT(tree->has_parent);
	return tree->count - 1;
}
