/* SPDX-License-Identifier: Apache-2.0 */
/*
 * DMA mappings of application memory (weft/region.h). Packets from memory without one are copied.
 */
#include "dpdk/dpdk.h"

#include <pthread.h>
#include <rte_memory.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/log.h>

#define RANGES 32u /* DPDK's table of external memory is small, and segments need it too */

/* Whole pages that are mapped, for any NIC of the process. Ranges are equal or disjoint, since vfio maps a page only once. */
static struct range {
	struct weft_segment pages;
	unsigned int count;
} ranges[RANGES];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static struct weft_segment pages_of(const struct weft_driver_region *region)
{
	size_t page_bytes = (size_t)getpagesize(), before_bytes = (uintptr_t)region->data % page_bytes;

	return (struct weft_segment){.base = (char *)(uintptr_t)region->data - before_bytes,
				     .len_bytes = RTE_ALIGN_CEIL(before_bytes + region->len_bytes, page_bytes),
				     .pages = WEFT_PAGES_SMALL};
}

/* The range of these pages, or an unused one. NULL: they overlap other mapped memory, or all are in use. */
static struct range *range_of(const struct weft_segment *pages)
{
	uintptr_t begin = (uintptr_t)pages->base;
	struct range *unused = NULL;

	for (struct range *range = ranges; range < ranges + RANGES; range++) {
		uintptr_t other = (uintptr_t)range->pages.base;

		if (!range->count)
			unused = range;
		else if (begin < other + range->pages.len_bytes && other < begin + pages->len_bytes)
			return begin == other && pages->len_bytes == range->pages.len_bytes ? range : NULL;
	}
	return rte_mem_virt2memseg_list(pages->base) ? NULL : unused;
}

int weft__dpdk_region_open(struct weft_net *base, const struct weft_driver_region *region)
{
	struct dpdk_net *net = (struct dpdk_net *)(void *)base;
	struct dpdk_memory *memory = &net->device.memory;
	struct weft_segment pages = pages_of(region);
	struct range *range;

	if (!region->sends || memory->reach != REACH_MAPPED || !memory->store->pieces)
		return 0;
	pthread_mutex_lock(&lock);
	range = range_of(&pages);
	if (range && weft__dpdk_map(memory, &pages)) {
		range->pages = pages;
		range->count++;
		memory->regions[region->index] = true;
	} else if (!memory->has_unmapped_region) {
		memory->has_unmapped_region = true;
		weft_log(
			WEFT_LOG_WARN, "dpdk",
			"copies from a region that cannot be mapped for %.120s: at most %u can, which are writable and share no "
			"page; this is logged once",
			net->spec.device, RANGES);
	}
	pthread_mutex_unlock(&lock);
	return 0;
}

void weft__dpdk_region_close(struct weft_net *base, const struct weft_driver_region *region)
{
	struct dpdk_memory *memory = &((struct dpdk_net *)(void *)base)->device.memory;
	struct weft_segment pages = pages_of(region);
	struct range *range;

	if (!memory->regions[region->index])
		return;
	pthread_mutex_lock(&lock);
	memory->regions[region->index] = false;
	range = range_of(&pages);
	WEFT_ASSERT(range && range->count);
	range->count--;
	weft__dpdk_unmap(memory, &pages);
	pthread_mutex_unlock(&lock);
}
