/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The buffers of a device. They lie in a segment of their own on its NUMA node, which is in no arena's list: whoever is lent a
 * segment reads all of it, and here are the packets of everybody.
 */
#include "dpdk/dpdk.h"

#include <rte_errno.h>
#include <rte_mbuf_pool_ops.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <weft/assert.h>
#include <weft/errors.h>

#define POOL_CACHE 256u
/* What a thread can keep: a cache fills to 1.5 times its size; a burst each way. */
#define THREAD_BUFFERS (POOL_CACHE * 3 / 2 + 2 * DPDK_BURST)
#define PIECES_CACHE 64u
#define SHIFT_MAX 8u
#define JUMBO_BYTES 10240u
#define META_BYTES RTE_ALIGN(sizeof(struct dpdk_meta), 8)
#define PLAIN_POOLS "ring_mp_mc" /* others are kept by hardware, which frees buffers without telling */

/* Of each device, newest first. Thread: whoever opens or closes its one net. */
static struct dpdk_store *stores[RTE_MAX_ETHPORTS];

/* ---- what a buffer is like ---- */

static void shift(struct rte_mempool *pool, void *shift_bytes, void *object, unsigned int index)
{
	uint16_t bytes = (uint16_t)(uintptr_t)shift_bytes;
	struct rte_mbuf *mbuf = object;

	(void)pool;
	(void)index;
	mbuf->buf_addr = (char *)mbuf->buf_addr + bytes;
	mbuf->buf_iova += bytes;
	mbuf->buf_len = (uint16_t)(mbuf->buf_len - bytes);
}

/* So that what follows the headers of a received packet lies on whole words. */
static uintptr_t shift_of(const struct dpdk_net *net)
{
	uintptr_t header_bytes = net->own.host.version == 4 ? FRAME_V4_HEAD_BYTES : FRAME_V6_HEAD_BYTES;

	if (net->device.vlan)
		header_bytes += sizeof(struct rte_vlan_hdr);
	return (SHIFT_MAX - header_bytes % SHIFT_MAX) % SHIFT_MAX;
}

static uint16_t data_room_of(const struct dpdk_device *device)
{
	uint32_t room = RTE_PKTMBUF_HEADROOM + device->port_mtu + FRAME_ETHER_BYTES + 4 + SHIFT_MAX;

	WEFT_ASSERT(device->mtu <= device->port_mtu); /* senders fill buffers without a check */
	if (room < RTE_MBUF_DEFAULT_BUF_SIZE + SHIFT_MAX)
		room = RTE_MBUF_DEFAULT_BUF_SIZE + SHIFT_MAX;
	/* af_packet wants room for as much as it could receive. */
	else if (room < RTE_PKTMBUF_HEADROOM + JUMBO_BYTES + SHIFT_MAX)
		room = RTE_PKTMBUF_HEADROOM + JUMBO_BYTES + SHIFT_MAX;
	return (uint16_t)RTE_ALIGN(room, WEFT_CACHE_LINE);
}

/*
 * Each waiting packet may be the only one of its route, which then takes a second mbuf. Of af_xdp's, two in five may be out of
 * reach. Intel's PMDs keep both rings of each queue full.
 */
static unsigned int count_of(const struct dpdk_device *device)
{
	unsigned int workers = WEFT_CONTAINER_OF(device, struct dpdk_net, device)->worker_count;
	unsigned int threads = RTE_MAX(workers, (unsigned int)device->queue_count) + 1;

	return device->queue_count * ((device->counts_from_pool ? 4 : 2) * DPDK_DESCRIPTORS) + 2 * DPDK_RING_PACKETS +
	       2 * DPDK_ALL_WAITING_MAX + threads * THREAD_BUFFERS;
}

/*
 * af_xdp shows the kernel as much memory as all buffers would take without the gaps at the ends of pages. What is sent from
 * those beyond is lost without a word: they are taken out for good.
 */
static void keep_within_reach(struct rte_mempool *pool)
{
	uintptr_t first = (uintptr_t)STAILQ_FIRST(&pool->mem_list)->addr;
	size_t reach_bytes = (size_t)pool->populated_size * (pool->header_size + pool->elt_size + pool->trailer_size);
	struct rte_mbuf *kept = NULL, *mbuf;

	while ((mbuf = rte_mbuf_raw_alloc(pool)))
		if ((uintptr_t)mbuf - first <= reach_bytes - pool->elt_size) {
			mbuf->next = kept;
			kept = mbuf;
		}
	while ((mbuf = kept)) {
		kept = mbuf->next;
		mbuf->next = NULL;
		rte_mbuf_raw_free(mbuf);
	}
}

static const char *new_name(char name[RTE_MEMPOOL_NAMESIZE])
{
	static _Atomic unsigned int made;

	snprintf(name, RTE_MEMPOOL_NAMESIZE, "weft_%u", atomic_fetch_add_explicit(&made, 1, memory_order_relaxed));
	return name;
}

/* ---- over a segment ---- */

/* DPDK lays no buffer across pages of the size of its own, unless it is longer than one. The header takes the place of one. */
static size_t bytes_for(const struct rte_mempool *pool)
{
	size_t page = weft__dpdk_has_huge_pages() ? RTE_PGSIZE_2M : (size_t)getpagesize();
	size_t each = (size_t)pool->header_size + pool->elt_size + pool->trailer_size, count = (size_t)pool->size + 1;
	size_t bytes = each > page ? count * each : (count / (page / each) + 1) * page;

	return RTE_ALIGN_CEIL(bytes, RTE_PGSIZE_2M);
}

static bool open_segment(const struct rte_mempool *pool, struct weft_segment *out)
{
	struct weft_segment_opts opts;

	weft_segment_opts_init(&opts, sizeof opts);
	opts.len_bytes = bytes_for(pool);
	opts.pages = weft__dpdk_has_huge_pages() ? WEFT_PAGES_AUTO : WEFT_PAGES_COLLAPSE;
	opts.numa_node = pool->socket_id;
	return weft_segment_open(&opts, out) == 0;
}

static void unmap(const struct dpdk_memory *memory, struct dpdk_store *store)
{
	if (store->mapped)
		weft__dpdk_unmap(memory, &store->segment);
	store->mapped = false;
}

/* NULL, or why not; what was made until then is in the store. */
static const char *lay_over_segment(struct dpdk_device *device, struct dpdk_store *store)
{
	struct rte_pktmbuf_pool_private sizes = {.mbuf_data_room_size = data_room_of(device),
						 .mbuf_priv_size = META_BYTES};
	size_t header_bytes = sizeof(struct weft_segment_header);
	char name[RTE_MEMPOOL_NAMESIZE];

	store->pool = rte_mempool_create_empty(new_name(name), count_of(device),
					       (unsigned int)(sizeof(struct rte_mbuf) + META_BYTES +
							      data_room_of(device)),
					       POOL_CACHE, sizeof sizes, rte_eth_dev_socket_id(device->id), 0);
	if (!store->pool || rte_mempool_set_ops_byname(store->pool, PLAIN_POOLS, NULL) != 0 ||
	    !open_segment(store->pool, &store->segment))
		return "no segment is available on the device's NUMA node";
	if (device->memory.reach == REACH_MAPPED) {
		store->mapped = weft__dpdk_map(&device->memory, &store->segment);
		if (!store->mapped)
			return "no segment can be mapped for the NIC, which needs an IOMMU of 48 bits and ulimit -l";
	}
	rte_pktmbuf_pool_init(store->pool, &sizes);
	if (rte_mempool_populate_virt(store->pool, store->segment.base + header_bytes,
				      store->segment.len_bytes - header_bytes, RTE_PGSIZE_2M, NULL,
				      NULL) != (int)store->pool->size)
		return "DPDK cannot place its buffers in a segment";
	rte_mempool_obj_iter(store->pool, rte_pktmbuf_init, NULL);
	return NULL;
}

/* ---- all of it ---- */

static const char *what_forbids_segments(void)
{
	const char *wanted = secure_getenv("WEFT_DPDK_SEGMENTS");

	if (wanted && strcmp(wanted, "no") == 0)
		return "WEFT_DPDK_SEGMENTS is no";
	if (rte_eal_iova_mode() != RTE_IOVA_VA)
		return "DPDK uses physical addresses, as it does without an IOMMU";
	return strcmp(rte_mbuf_best_mempool_ops(), PLAIN_POOLS) == 0 ? NULL : "DPDK has pools of a special kind here";
}

static void try_segment(struct dpdk_device *device, struct dpdk_store *store)
{
	const char *why = what_forbids_segments();

	if (!why)
		why = lay_over_segment(device, store);
	if (!why)
		return;
	unmap(&device->memory, store);
	rte_mempool_free(store->pool);
	store->pool = NULL;
	weft_segment_close(&store->segment);
	device->memory.reach = REACH_EAL;
	device->memory.why = why;
}

/* A pool of their own, since a buffer that was attached forgets how it was shifted. */
static void try_pieces(struct dpdk_device *device, const struct rte_eth_dev_info *info)
{
	struct dpdk_memory *memory = &device->memory;
	char name[RTE_MEMPOOL_NAMESIZE];

	if (memory->reach == REACH_POOL || !(info->tx_offload_capa & RTE_ETH_TX_OFFLOAD_MULTI_SEGS)) {
		memory->why = "the device is given packets in one piece";
		return;
	}
	memory->store->pieces = rte_pktmbuf_pool_create(new_name(name), device->queue_count * DPDK_HOLDS, PIECES_CACHE,
							0, 0, rte_eth_dev_socket_id(device->id));
	if (!memory->store->pieces)
		memory->why = "DPDK is short of memory; free huge pages help";
}

int weft__dpdk_pool_open(struct dpdk_net *net, const struct rte_eth_dev_info *info)
{
	struct dpdk_device *device = &net->device;
	struct dpdk_store *store = calloc(1, sizeof *store);
	char name[RTE_MEMPOOL_NAMESIZE];

	if (!store)
		return weft_set_error(WEFT_ENOMEM, "no memory for a net");
	store->next = stores[device->id];
	stores[device->id] = device->memory.store = store;
	if (device->memory.reach != REACH_EAL)
		try_segment(device, store);
	if (!store->pool)
		store->pool = rte_pktmbuf_pool_create(new_name(name), count_of(device), POOL_CACHE, META_BYTES,
						      data_room_of(device), rte_eth_dev_socket_id(device->id));
	if (!store->pool)
		return weft_set_error(WEFT_ENOMEM,
				      "dpdk: no memory for %u buffers of %u bytes: %s; free huge pages help",
				      count_of(device), data_room_of(device), rte_strerror(rte_errno));
	device->pool = store->pool;
	if (device->counts_from_pool)
		keep_within_reach(device->pool);
	else
		rte_mempool_obj_iter(device->pool, shift, (void *)shift_of(net));
	store->withheld = rte_mempool_in_use_count(store->pool);
	if (device->memory.reach != REACH_EAL)
		try_pieces(device, info);
	return 0;
}

/* A device that is stopped and not closed may keep buffers, and even receive into them, as virtio does. */
static bool is_needed(const struct dpdk_device *device, const struct dpdk_store *store)
{
	return !device->probed && ((store->pool && rte_mempool_in_use_count(store->pool) > store->withheld) ||
				   (store->pieces && !rte_mempool_full(store->pieces)));
}

void weft__dpdk_pool_unmap(struct dpdk_device *device)
{
	if (!device->memory.nic)
		return;
	weft__dpdk_unmap_arena(&device->memory);
	weft__dpdk_unmap_regions(&device->memory);
	for (struct dpdk_store *store = stores[device->id]; store; store = store->next)
		if (!is_needed(device, store))
			unmap(&device->memory, store);
}

void weft__dpdk_pool_close(struct dpdk_device *device)
{
	for (struct dpdk_store **at = &stores[device->id]; *at;) {
		struct dpdk_store *store = *at;

		if (store->mapped || is_needed(device, store)) {
			at = &store->next;
			continue;
		}
		*at = store->next;
		rte_mempool_free(store->pieces);
		rte_mempool_free(store->pool);
		weft_segment_close(&store->segment);
		for (unsigned int i = 0; i < WEFT_NET_PORTS_MAX; i++)
			free(store->holds[i]);
		free(store);
	}
}
