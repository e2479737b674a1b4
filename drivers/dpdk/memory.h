/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory that a device reads and writes: its own buffers, and those of the node that it sends from (decision 0030).
 */
#ifndef DPDK_MEMORY_H
#define DPDK_MEMORY_H

#include <rte_ethdev.h>
#include <rte_mbuf.h>
#include <stdatomic.h>
#include <weft/net.h>

#define DPDK_SEGMENTS 1024u /* of an arena, by their ids; what lies in later ones is copied */
#define DPDK_HOLDS 2048u    /* pieces of one port that a device may have: more than its queue takes */
#define DPDK_REGIONS (WEFT_BUF_REGIONS + WEFT_NET_LEAF_REGIONS)

struct dpdk_device;
struct dpdk_net;
struct dpdk_port;
struct dpdk_range;

/* Which memory a device can use. */
enum dpdk_reach {
	REACH_EAL,    /* DPDK's own, and no other */
	REACH_POOL,   /* its buffers, wherever they lie */
	REACH_ANY,    /* all of the process: it is a program */
	REACH_MAPPED, /* what was mapped for it: it is a NIC */
};

/* A reference to a buffer of the node's, for as long as the device has a piece of it. */
struct dpdk_hold {
	struct rte_mbuf_ext_shared_info shared;
	struct weft_buf *buf; /* NULL: its port was closed */
	uint64_t since_ns;
	_Atomic bool gone; /* set when the PMD frees the mbuf, by the thread that has the queue */
};

/* Those of one port, oldest first. Its worker's. */
struct dpdk_holds {
	unsigned int first, count;
	unsigned int fillers;       /* sent since one has gone */
	uint64_t check_ns;          /* when it is next asked whether some are needed */
	unsigned int checked_first; /* first, at the last check */
	uint64_t progress_ns;       /* when a check last found it changed */
	uint64_t misses;            /* of the worker's pool, as last seen */
	bool wanted;                /* it has lacked memory while they were held, or a completion waits for one */
	struct dpdk_hold at[DPDK_HOLDS];
};

/* All that a device's queues may point to, and that therefore outlives ports, and at times the net. */
struct dpdk_store {
	struct rte_mempool *pool;
	struct weft_segment segment; /* under the pool; no base: that is in DPDK's memory */
	bool mapped;
	unsigned int withheld;      /* buffers that are never used, as the device does not reach them */
	struct rte_mempool *pieces; /* buffers without bytes of their own; NULL: nothing is attached */
	struct dpdk_holds *holds[WEFT_NET_PORTS_MAX];
	struct dpdk_store *next; /* of earlier nets of this device */
};

struct dpdk_memory {
	enum dpdk_reach reach;
	const char *why;        /* all packets are copied; NULL: they are not */
	struct rte_device *nic; /* NULL: it is none */
	bool maps_alone;        /* what is mapped for other NICs is not for this one */
	bool is_replugged;      /* a reset replaces nic, so only the runner may use that: see hotplug.c */
	bool is_detached;       /* the NIC was removed, and nic is not valid; under the lock of dma.c */
	_Atomic bool paused;    /* the link is down: the device might keep what it got now */
	struct weft_arena *arena;
	unsigned int filler_percent; /* of all frames, at most */
	struct dpdk_store *store;
	_Atomic bool asked;                      /* for one of these: */
	_Atomic uint8_t segments[DPDK_SEGMENTS]; /* enum mapping of dma.c */
	struct dpdk_range
		*regions[DPDK_REGIONS]; /* NULL: not mapped. A worker reads one only for a loan, which keeps it open */
	bool has_unmapped_region;
};

/* ---- pool.c ---- */
/* Makes the device's buffers, as near to memory.reach as can be had, and lowers that if need be. -WEFT_ENOMEM. */
int weft__dpdk_pool_open(struct dpdk_net *net, const struct rte_eth_dev_info *info);
/* With a device that is stopped, and not yet closed. */
void weft__dpdk_pool_unmap(struct dpdk_device *device);
/* After that. What a device that lives on still has is left to it. */
void weft__dpdk_pool_close(struct dpdk_device *device);

/* ---- dma.c ---- */
/* Lets a NIC reach a segment; false: it is refused. Slow. */
bool weft__dpdk_map(const struct dpdk_memory *memory, const struct weft_segment *segment);
void weft__dpdk_unmap(const struct dpdk_memory *memory, const struct weft_segment *segment);
/* Before a removed NIC is released. Its mappings stay on record, and no new ones are made. Thread: runner. */
void weft__dpdk_dma_detach(struct dpdk_memory *memory);
/* Restores them for the NIC that has come back; false: one is refused. Thread: runner. */
bool weft__dpdk_dma_attach(struct dpdk_memory *memory, struct rte_device *nic);
/* Whether the NIC reaches this segment of the arena; if not, the runner is asked. Thread: any port's worker. */
bool weft__dpdk_is_mapped(struct dpdk_memory *memory, uint32_t segment_id);
/* Thread: runner. */
void weft__dpdk_map_wanted(struct dpdk_net *net);
void weft__dpdk_unmap_arena(struct dpdk_memory *memory);

/* ---- region.c: see weft/net.h ---- */
int weft__dpdk_region_open(struct weft_net *net, const struct weft_driver_region *region);
void weft__dpdk_region_close(struct weft_net *net, const struct weft_driver_region *region);
/* Restores the read-only mappings, which the kernel drops with the last NIC of vfio; false: one is refused. */
bool weft__dpdk_remap_read_only(void);
/* Unmaps those that are still open, as when a switch closes before the node that uses it. */
void weft__dpdk_unmap_regions(struct dpdk_memory *memory);

/* ---- vfio.c: read-only DMA mappings, for all NICs of vfio at once. Slow ---- */
/* The descriptor of DPDK's container; borrowed. -1: there is none, or it cannot be told from others. */
int weft__vfio_container(void);
/* Whether the process can write to none of these pages. */
bool weft__is_read_only(const struct weft_segment *pages);
bool weft__vfio_map_read_only(int container_fd, const struct weft_segment *pages);
void weft__vfio_unmap(int container_fd, const struct weft_segment *pages);

/* ---- attach.c ---- */
/* Lets a port attach buffers of this pool, if its device can. -WEFT_ENOMEM. */
int weft__dpdk_attach_open(struct dpdk_port *port, const struct weft_net_port_opts *opts);
/* Puts all buffers. Stops a device that still holds memory with a completion. */
void weft__dpdk_attach_close(struct dpdk_port *port);
/* A packet of len_bytes behind room for its headers, its last piece where it lies; NULL: it has to be copied. Gives. */
struct rte_mbuf *weft__dpdk_attach(struct dpdk_port *port, const struct weft_net_tx *packet, uint32_t len_bytes,
				   uint32_t header_bytes);
/* The sum of what follows the headers of such a one. */
uint64_t weft__dpdk_attached_sum(const struct rte_mbuf *frame, uint32_t header_bytes);
/* Puts the buffers that the device has let go of, and urges it where it is slow to; whether it has any left. */
bool weft__dpdk_attach_reap(struct dpdk_port *port);
/* Whether a device has pieces of any port. Slow. Thread: runner. */
bool weft__dpdk_has_pieces(const struct dpdk_device *device);

#endif
