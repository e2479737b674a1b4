/* SPDX-License-Identifier: Apache-2.0 */
/*
 * New clients go round robin. A client keeps its worker for all later links, so that a server may keep state about it there.
 * Clients whose hashes share a bucket share a worker, which bounds the table without forgetting anyone.
 */
#include "node/balance.h"

#include "context/context.h"
#include "node/node_private.h"

#include <stdlib.h>
#include <sys/param.h>

#define BUCKETS (1u << 18)
#define SLACK_LINKS 3u /* the counts lag behind, and include links that are not clients' */

static uint64_t links_of(const struct weft_node *node, unsigned int index)
{
	return __atomic_load_n(&node->core.contexts[index]->stats.links, __ATOMIC_RELAXED);
}

/* Skips the workers whose clients have stayed while those of others have left. */
static unsigned int next_worker(struct weft_node *node)
{
	uint64_t least = UINT64_MAX;
	unsigned int index = 0;

	for (unsigned int i = 0; i < node->base_count; i++) {
		uint64_t count = links_of(node, i);

		least = MIN(least, count);
	}
	for (unsigned int i = 0; i < node->base_count; i++) {
		index = node->next_worker++ % node->base_count;
		if (links_of(node, index) <= least + SLACK_LINKS)
			break;
	}
	return index;
}

unsigned int weft__balance_link(struct weft_node *node, const struct weft__hello *hello)
{
	uint8_t *bucket;

	if (node->base_count == 1 || hello->to_index == hello->spread) /* the second: the client has chosen */
		return hello->spread % node->base_count;
	if (!node->client_workers)
		node->client_workers = calloc(BUCKETS, sizeof *node->client_workers);
	if (!node->client_workers)
		return hello->spread % node->base_count;
	bucket = &node->client_workers[hello->spread % BUCKETS];
	if (!*bucket)
		*bucket = (uint8_t)(next_worker(node) + 1);
	return *bucket - 1u;
}
