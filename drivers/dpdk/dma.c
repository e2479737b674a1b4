/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Segments that NICs reach, at the addresses that they have for us. Those of the arena are mapped by the runner once a worker
 * has wanted to send from them.
 */
#define ALLOW_EXPERIMENTAL_API /* rte_dev_dma_map, in 22.11 */

#include "dpdk/dpdk.h"
#include "dpdk/vfio_api.h"

#include <pthread.h>
#include <rte_dev.h>
#include <rte_errno.h>
#include <rte_memory.h>
#include <unistd.h>
#include <weft/log.h>

enum mapping { UNMAPPED, WANTED, MAPPED, REFUSED };

/* DPDK knows a segment once for the process, and all NICs of vfio share their mappings: the last user ends them. */
static struct use {
	char *base;
	size_t len_bytes;
	const void *alone; /* see owner_of */
	unsigned int count;
} uses[RTE_MAX_MEMSEG_LISTS];
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

/* NULL for the NICs of vfio. A detached NIC's address may be reused. */
static const void *owner_of(const struct dpdk_memory *memory)
{
	if (!memory->maps_alone)
		return NULL;
	return memory->is_detached ? (const void *)memory : memory->nic;
}

/* The one that there is, or one without users; NULL: there are too many. */
static struct use *use_of(const struct dpdk_memory *memory, const struct weft_segment *segment)
{
	const void *alone = owner_of(memory);
	struct use *spare = NULL;

	for (size_t i = 0; i < RTE_DIM(uses); i++) {
		if (!uses[i].count)
			spare = &uses[i];
		else if (uses[i].base == segment->base && uses[i].alone == alone)
			return &uses[i];
	}
	if (spare)
		*spare = (struct use){.base = segment->base, .len_bytes = segment->len_bytes, .alone = alone};
	return spare;
}

static bool is_used(const struct weft_segment *segment)
{
	for (size_t i = 0; i < RTE_DIM(uses); i++)
		if (uses[i].count && uses[i].base == segment->base)
			return true;
	return false;
}

static int dma_map(const struct dpdk_memory *memory, const struct weft_segment *segment)
{
	uintptr_t at = (uintptr_t)segment->base;

	return memory->is_replugged
		       ? rte_vfio_container_dma_map(RTE_VFIO_DEFAULT_CONTAINER_FD, at, at, segment->len_bytes)
		       : rte_dev_dma_map(memory->nic, segment->base, at, segment->len_bytes);
}

static void dma_unmap(const struct dpdk_memory *memory, const struct weft_segment *segment)
{
	uintptr_t at = (uintptr_t)segment->base;

	/* An empty container refuses the unmap. Unless this is the error, DPDK keeps the mapping for the next NIC. */
	rte_errno = ENODEV;
	if (memory->is_replugged || (memory->is_detached && !memory->maps_alone))
		rte_vfio_container_dma_unmap(RTE_VFIO_DEFAULT_CONTAINER_FD, at, at, segment->len_bytes);
	else if (!memory->is_detached)
		rte_dev_dma_unmap(memory->nic, segment->base, at, segment->len_bytes);
}

static bool map_first(const struct dpdk_memory *memory, const struct weft_segment *segment)
{
	size_t page_bytes = segment->pages == WEFT_PAGES_HUGETLB ? RTE_PGSIZE_2M : (size_t)getpagesize();
	bool known = is_used(segment);

	if (!known && rte_extmem_register(segment->base, segment->len_bytes, NULL, 0, page_bytes) != 0)
		return false;
	if (dma_map(memory, segment) == 0)
		return true;
	if (!known)
		rte_extmem_unregister(segment->base, segment->len_bytes);
	return false;
}

bool weft__dpdk_map(const struct dpdk_memory *memory, const struct weft_segment *segment)
{
	struct use *use;
	bool mapped;

	pthread_mutex_lock(&lock);
	use = use_of(memory, segment);
	mapped = use && (use->count || (!memory->is_detached && map_first(memory, segment)));
	if (mapped)
		use->count++;
	pthread_mutex_unlock(&lock);
	return mapped;
}

void weft__dpdk_unmap(const struct dpdk_memory *memory, const struct weft_segment *segment)
{
	struct use *use;

	pthread_mutex_lock(&lock);
	use = use_of(memory, segment);
	if (use && use->count && !--use->count) {
		dma_unmap(memory, segment);
		if (!is_used(segment))
			rte_extmem_unregister(segment->base, segment->len_bytes);
	}
	pthread_mutex_unlock(&lock);
}

void weft__dpdk_dma_detach(struct dpdk_memory *memory)
{
	pthread_mutex_lock(&lock);
	for (size_t i = 0; memory->maps_alone && i < RTE_DIM(uses); i++)
		if (uses[i].alone == memory->nic)
			uses[i].alone = memory;
	memory->is_detached = true;
	pthread_mutex_unlock(&lock);
}

/* DPDK's probe has restored those of vfio. */
bool weft__dpdk_dma_attach(struct dpdk_memory *memory, struct rte_device *nic)
{
	bool is_mapped = true;

	pthread_mutex_lock(&lock);
	for (struct use *use = uses; use < uses + RTE_DIM(uses); use++)
		if (use->count && use->alone == memory) {
			use->alone = nic;
			is_mapped &= rte_dev_dma_map(nic, use->base, (uintptr_t)use->base, use->len_bytes) == 0;
		}
	memory->nic = nic;
	memory->is_detached = false;
	pthread_mutex_unlock(&lock);
	return is_mapped;
}

/* ---- those of the arena ---- */

bool weft__dpdk_is_mapped(struct dpdk_memory *memory, uint32_t segment_id)
{
	uint8_t state;

	if (segment_id >= DPDK_SEGMENTS)
		return false;
	/* acquire: pairs with the release of map_one. */
	state = atomic_load_explicit(&memory->segments[segment_id], memory_order_acquire);
	if (state != UNMAPPED)
		return state == MAPPED;
	atomic_compare_exchange_strong_explicit(&memory->segments[segment_id], &state, WANTED, memory_order_relaxed,
						memory_order_relaxed);
	/* release: pairs with the acquire of weft__dpdk_map_wanted, also when another worker asks in between. */
	(void)atomic_exchange_explicit(&memory->asked, true, memory_order_release);
	return false;
}

static void map_one(struct dpdk_net *net, uint32_t segment_id)
{
	struct dpdk_memory *memory = &net->device.memory;
	const struct weft_segment *segment = weft_arena_segment(memory->arena, segment_id);
	bool mapped = segment && weft__dpdk_map(memory, segment);

	/* release: pairs with the acquire of weft__dpdk_is_mapped. */
	atomic_store_explicit(&memory->segments[segment_id], mapped ? MAPPED : REFUSED, memory_order_release);
	if (mapped)
		weft_log(WEFT_LOG_INFO, "dpdk", "mapped segment %u for %.120s", segment_id, net->spec.device);
	else
		weft_log(WEFT_LOG_WARN, "dpdk", "copies from segment %u, which cannot be mapped for %.120s: %s",
			 segment_id, net->spec.device, weft__dpdk_last_error());
}

void weft__dpdk_map_wanted(struct dpdk_net *net)
{
	struct dpdk_memory *memory = &net->device.memory;

	/* acquire: pairs with the release of weft__dpdk_is_mapped. */
	if (!atomic_exchange_explicit(&memory->asked, false, memory_order_acquire))
		return;
	for (uint32_t i = 0; i < DPDK_SEGMENTS; i++)
		if (atomic_load_explicit(&memory->segments[i], memory_order_relaxed) == WANTED)
			map_one(net, i);
}

void weft__dpdk_unmap_arena(struct dpdk_memory *memory)
{
	for (uint32_t i = 0; i < DPDK_SEGMENTS; i++)
		if (atomic_load_explicit(&memory->segments[i], memory_order_relaxed) == MAPPED)
			weft__dpdk_unmap(memory, weft_arena_segment(memory->arena, i));
}
