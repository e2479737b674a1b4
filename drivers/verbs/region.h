/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application memory that is registered with the NIC (weft/region.h).
 */
#ifndef VERBS_REGION_H
#define VERBS_REGION_H

#include <infiniband/verbs.h>
#include <pthread.h>
#include <stdatomic.h>
#include <weft/driver.h>

struct verbs_region {
	struct weft_driver_region wanted; /* no data: it is not open */
	/* A worker reads these only for a loan of the region, which keeps it open. */
	struct ibv_mr *send, *receive; /* NULL: not for that; they may be the same */
	bool has_windows;              /* else peers read by the key of send, */
	uint64_t address_shift;        /* at so much above our addresses */
	/* Workers search these at any time, under a sequence lock. */
	_Atomic uint32_t version; /* odd while they change */
	_Atomic uint32_t receive_key;
	_Atomic uintptr_t receive_begin, receive_end;
};

struct verbs_regions {
	pthread_rwlock_t lock; /* held for writing while the domain changes */
	struct ibv_pd *domain; /* NULL: the device is away */
	_Atomic unsigned int receive_count;
	_Atomic unsigned int search_count; /* no region at this index or above has ever received */
	struct verbs_region at[WEFT_BUF_REGIONS];
};

/* See weft/driver.h. */
int weft__verbs_region_open(struct weft_device *device, const struct weft_driver_region *region);
void weft__verbs_region_close(struct weft_device *device, const struct weft_driver_region *region);
bool weft__verbs_can_lend(const struct weft_path *path, const struct weft_buf *buf);

/* Deregisters all regions, and registers them with this domain unless it is NULL. All ports are detached. Thread: runner. */
void weft__verbs_regions_move(struct verbs_regions *regions, struct ibv_pd *domain);

/* The region for sending that a buffer lies in; NULL: it is in the arena, or not registered. */
static inline const struct verbs_region *weft__verbs_region_of(const struct verbs_regions *regions,
							       const struct weft_buf *buf)
{
	uint32_t index = buf->segment_id - WEFT_BUF_FIRST_REGION;

	return index < WEFT_BUF_REGIONS && regions->at[index].send ? &regions->at[index] : NULL;
}

/* Whether the memory lies in one region for receiving, and its local key. Thread: any. */
bool weft__verbs_region_find(const struct verbs_regions *regions, const void *data, uint64_t len_bytes, uint32_t *key);

#endif
