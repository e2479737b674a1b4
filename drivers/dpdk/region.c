/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DMA mappings of application memory (weft/region.h) and of leaves' segments. Packets from memory without one are copied.
 */
#include "dpdk/dpdk.h"

#include <pthread.h>
#include <rte_memory.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/log.h>

#define WRITABLE_RANGES 32u /* DPDK's table of external memory is small, and segments need it too */

/* Whole pages that are mapped, for any NIC of the process. Ranges are equal or disjoint, since vfio maps a page only once. */
static struct dpdk_range {
	struct weft_segment pages;
	unsigned int count;
	int container_fd; /* of a read-only mapping; -1: DPDK has made a writable one */
} ranges[DPDK_REGIONS];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static struct weft_segment pages_of(const struct weft_driver_region *region)
{
	size_t page_bytes = (size_t)getpagesize(), before_bytes = (uintptr_t)region->data % page_bytes;

	return (struct weft_segment){.base = (char *)(uintptr_t)region->data - before_bytes,
				     .len_bytes = RTE_ALIGN_CEIL(before_bytes + region->len_bytes, page_bytes),
				     .pages = WEFT_PAGES_SMALL};
}

/* The range of these pages, or an unused one. NULL: they overlap other mapped memory, or all are in use. */
static struct dpdk_range *range_of(const struct weft_segment *pages)
{
	uintptr_t begin = (uintptr_t)pages->base;
	struct dpdk_range *unused = NULL;

	for (struct dpdk_range *range = ranges; range < ranges + RTE_DIM(ranges); range++) {
		uintptr_t other = (uintptr_t)range->pages.base;

		if (!range->count)
			unused = range;
		else if (begin < other + range->pages.len_bytes && other < begin + pages->len_bytes)
			return begin == other && pages->len_bytes == range->pages.len_bytes ? range : NULL;
	}
	return rte_mem_virt2memseg_list(pages->base) ? NULL : unused;
}

static unsigned int count_writable(void)
{
	unsigned int count = 0;

	for (size_t i = 0; i < RTE_DIM(ranges); i++)
		count += ranges[i].count && ranges[i].container_fd < 0;
	return count;
}

/*
 * Writable memory always gets a writable mapping: before Linux 6.2, a read-only pin can miss later writes to private pages. mlx5
 * does not use vfio, and registers all memory for writing.
 */
static bool map(const struct dpdk_memory *memory, struct dpdk_range *range, const struct weft_segment *pages,
		bool may_be_read_only)
{
	if (range->count)
		return range->container_fd < 0 ? weft__dpdk_map(memory, pages) : !memory->maps_alone;
	range->pages = *pages;
	range->container_fd = may_be_read_only && !memory->maps_alone && weft__is_read_only(pages)
				      ? weft__vfio_container()
				      : -1;
	if (range->container_fd >= 0)
		return weft__vfio_map_read_only(range->container_fd, pages);
	return count_writable() < WRITABLE_RANGES && weft__dpdk_map(memory, pages);
}

int weft__dpdk_region_open(struct weft_net *base, const struct weft_driver_region *region)
{
	struct dpdk_net *net = (struct dpdk_net *)(void *)base;
	struct dpdk_memory *memory = &net->device.memory;
	struct weft_segment pages = pages_of(region);
	struct dpdk_range *range;

	if (!region->sends || memory->reach != REACH_MAPPED || !memory->store->pieces)
		return 0;
	pthread_mutex_lock(&lock);
	range = range_of(&pages);
	if (range && map(memory, range, &pages, region->is_read_only)) {
		range->count++;
		memory->regions[region->index] = range;
	} else if (!memory->has_unmapped_region) {
		memory->has_unmapped_region = true;
		weft_log(WEFT_LOG_WARN, "dpdk",
			 "copies from a region that cannot be mapped for %.120s: regions must share no page and fit "
			 "ulimit -l, at most %u may be writable, and read-only ones need vfio; this is logged once",
			 net->spec.device, WRITABLE_RANGES);
	}
	pthread_mutex_unlock(&lock);
	return 0;
}

static void unmap(struct dpdk_memory *memory, uint32_t index)
{
	struct dpdk_range *range = memory->regions[index];

	if (!range)
		return;
	pthread_mutex_lock(&lock);
	memory->regions[index] = NULL;
	WEFT_ASSERT(range->count);
	range->count--;
	if (range->container_fd < 0)
		weft__dpdk_unmap(memory, &range->pages);
	else if (!range->count)
		weft__vfio_unmap(range->container_fd, &range->pages);
	pthread_mutex_unlock(&lock);
}

void weft__dpdk_region_close(struct weft_net *base, const struct weft_driver_region *region)
{
	unmap(&((struct dpdk_net *)(void *)base)->device.memory, region->index);
}

bool weft__dpdk_remap_read_only(void)
{
	bool is_mapped = true;

	pthread_mutex_lock(&lock);
	for (const struct dpdk_range *range = ranges; is_mapped && range < ranges + RTE_DIM(ranges); range++)
		if (range->count && range->container_fd >= 0)
			is_mapped = weft__vfio_map_read_only(range->container_fd, &range->pages) || errno == EEXIST;
	pthread_mutex_unlock(&lock);
	return is_mapped;
}

void weft__dpdk_unmap_regions(struct dpdk_memory *memory)
{
	for (uint32_t i = 0; i < DPDK_REGIONS; i++)
		unmap(memory, i);
}
