/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opening and closing regions. The node's lock guards only the list: drivers are slow, and are called without it.
 */
#include "context/region.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <weft/errors.h>

#define SENDS (WEFT_REGION_SEND | WEFT_REGION_SEND_READ_ONLY)

_Static_assert(WEFT_REGIONS_MAX == WEFT_BUF_REGIONS, "each region has a segment id");

static bool both_receive_at_one_place(const struct weft_driver_region *a, const struct weft_driver_region *b)
{
	return a->receives && b->receives && (uintptr_t)a->data < (uintptr_t)b->data + b->len_bytes &&
	       (uintptr_t)b->data < (uintptr_t)a->data + a->len_bytes;
}

/* Gives it the lowest free index, which keeps the drivers' searches short. With the node's lock. */
static int add(struct weft__node_core *node, struct weft_region *region)
{
	struct weft_list *next = node->regions.next;
	uint32_t index = 0;

	WEFT_LIST_FOR_EACH(at, &node->regions) {
		const struct weft_region *other = WEFT_CONTAINER_OF(at, struct weft_region, in_node);

		if (both_receive_at_one_place(&region->registered, &other->registered))
			return weft_set_error(WEFT_EEXIST, "the memory overlaps another region for receiving");
		if (other->registered.index == index) {
			index++;
			next = at->next;
		}
	}
	if (index == WEFT_REGIONS_MAX)
		return weft_set_error(WEFT_ENOSPC, "all %d regions of node \"%s\" are in use: close some",
				      WEFT_REGIONS_MAX, node->name);
	region->registered.index = index;
	weft_list_push_back(next, &region->in_node);
	return 0;
}

static void destroy(struct weft_region *region)
{
	struct weft__node_core *node = region->node;

	while (region->rail_count) {
		const struct weft__rail *rail = &node->rails[--region->rail_count];

		if (rail->driver->region_close)
			rail->driver->region_close(rail->device, &region->registered);
	}
	pthread_mutex_lock(&node->lock);
	weft_list_remove(&region->in_node);
	pthread_mutex_unlock(&node->lock);
	free(region);
}

static int register_with_rails(struct weft_region *region)
{
	for (; region->rail_count < region->node->rail_count; region->rail_count++) {
		const struct weft__rail *rail = &region->node->rails[region->rail_count];
		int rc = rail->driver->region_open ? rail->driver->region_open(rail->device, &region->registered) : 0;

		if (rc < 0)
			return rc;
	}
	return 0;
}

int weft_region_open(struct weft_node *node, const void *data, size_t len_bytes, unsigned int flags,
		     struct weft_region **out)
{
	struct weft__node_core *core = weft__core_of(node);
	struct weft_region *region;
	int rc = weft__node_fork_check(core);

	if (rc < 0)
		return rc;
	if (!data || !len_bytes || len_bytes > UINTPTR_MAX - (uintptr_t)data)
		return weft_set_error(WEFT_EINVAL, "a region of %zu bytes at %p is not valid memory", len_bytes, data);
	if (!flags || flags & ~(unsigned int)(SENDS | WEFT_REGION_RECEIVE) || (flags & SENDS) == SENDS)
		return weft_set_error(WEFT_EINVAL, "region flags %#x: give one way of sending, receiving, or both",
				      flags);
	region = calloc(1, sizeof *region);
	if (!region)
		return weft_set_error(WEFT_ENOMEM, "no memory for a region");
	region->registered = (struct weft_driver_region){.data = data,
							 .len_bytes = len_bytes,
							 .sends = flags & SENDS,
							 .is_read_only = flags & WEFT_REGION_SEND_READ_ONLY,
							 .receives = flags & WEFT_REGION_RECEIVE};
	region->node = core;
	weft_list_init(&region->in_node);
	pthread_mutex_lock(&core->lock);
	rc = add(core, region);
	pthread_mutex_unlock(&core->lock);
	if (rc == 0)
		rc = register_with_rails(region);
	if (rc < 0) {
		destroy(region);
		return rc;
	}
	*out = region;
	return 0;
}

int weft_region_close(struct weft_region **region)
{
	unsigned int loan_count;

	if (*region && !weft__node_forked((*region)->node)) {
		/* acquire: pairs with the release of a loan's completion, after which no worker uses the registration. */
		loan_count = atomic_load_explicit(&(*region)->loan_count, memory_order_acquire);
		if (loan_count)
			return weft_set_error(WEFT_EBUSY, "%u loans of the region have not completed", loan_count);
		destroy(*region);
	}
	*region = NULL;
	return 0;
}

void weft__regions_close(struct weft__node_core *node)
{
	WEFT_LIST_FOR_EACH(at, &node->regions)
		destroy(WEFT_CONTAINER_OF(at, struct weft_region, in_node));
}
