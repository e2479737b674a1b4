/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Restart strategies, limits and back-off.
 */
#include "supervisor/tree.h"

#include <string.h>
#include <sys/param.h>

int weft__tree_find(const struct tree *tree, const char *name)
{
	for (unsigned int i = 1; i < tree->node_count; i++)
		if (strcmp(tree->nodes[i].name, name) == 0)
			return (int)i;
	return -1;
}

void weft__tree_restart(struct tree *tree, unsigned int first, unsigned int end)
{
	for (unsigned int i = first; i < end; i++) {
		tree->nodes[i].epoch = tree->revision + 1;
		tree->nodes[i].restart_count = 0;
	}
}

static bool has_fields_of(const struct weft_value *a, const struct weft_value *b)
{
	for (size_t i = 0; i < weft_value_count(b); i++) {
		const char *key = weft_value_key(b, i);
		struct weft_value ours = weft_value_find(a, key), theirs = weft_value_at(b, i);

		if (strcmp(key, "count") != 0 && !weft_value_equal(&ours, &theirs))
			return false;
	}
	return true;
}

void weft__tree_inherit(struct tree *tree, const struct tree *old)
{
	weft__tree_restart(tree, 0, tree->node_count);
	for (unsigned int i = 1; old && !old->has_failed && i < tree->node_count; i++) {
		struct tree_node *node = &tree->nodes[i];
		int before = weft__tree_find(old, node->name);

		if (before > 0 && has_fields_of(&node->definition, &old->nodes[before].definition) &&
		    has_fields_of(&old->nodes[before].definition, &node->definition))
			node->epoch = old->nodes[before].epoch;
	}
}

/* False if the group has reached its limit. */
static bool count_restart(struct tree_node *group, uint64_t wall_ns)
{
	unsigned int kept = 0;

	/* A time far in the future is from a clock that was wrong, and would count for too long. */
	for (unsigned int i = 0; i < group->restart_count; i++)
		if (group->restarts_ns[i] + group->period_ns > wall_ns &&
		    group->restarts_ns[i] < wall_ns + group->period_ns)
			group->restarts_ns[kept++] = group->restarts_ns[i];
	group->restart_count = kept;
	if (kept >= group->max_restarts)
		return false;
	group->restarts_ns[group->restart_count++] = wall_ns;
	return true;
}

bool weft__tree_is_at_limit(const struct tree_node *group, uint64_t wall_ns)
{
	struct tree_node copy = *group;

	return !count_restart(&copy, wall_ns);
}

/* The first restart in a period is immediate. */
static uint64_t backoff_of(const struct tree_node *group)
{
	uint64_t delay_ns = group->restart_count > 1 ? group->backoff_ns : 0;

	for (unsigned int i = 2; i < group->restart_count && delay_ns < group->max_backoff_ns; i++)
		delay_ns *= 2;
	return MIN(delay_ns, group->max_backoff_ns);
}

struct restart weft__tree_fail(struct tree *tree, unsigned int process, bool is_lost, uint64_t wall_ns)
{
	unsigned int child = process, parent = tree->nodes[child].parent;
	struct restart restart;

	while (!is_lost && !count_restart(&tree->nodes[parent], wall_ns)) {
		if (parent == 0) {
			tree->has_failed = true;
			return (struct restart){0};
		}
		child = parent;
		parent = tree->nodes[child].parent;
	}
	restart = (struct restart){child, tree->nodes[child].end, is_lost ? 0 : backoff_of(&tree->nodes[parent])};
	if (child == process) /* its other instances keep running */
		restart.first++;
	if (tree->nodes[parent].strategy != ONE_FOR_ONE)
		restart.end = tree->nodes[parent].end;
	if (tree->nodes[parent].strategy == ONE_FOR_ALL)
		restart.first = parent + 1;
	weft__tree_restart(tree, restart.first, restart.end);
	return restart;
}
