/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Registering application memory. No registration lets a peer write.
 *
 * The kernel pins memory for writing if windows are to be bound to it, so read-only memory has none. Peers read it by its own
 * key, which all queue pairs of the device accept. Keys are easy to guess, so it is registered at a random address, which only
 * a peer that was lent some of it knows.
 */
#include "verbs/verbs.h"
#include "verbs/wanted.h"

#include <errno.h>
#include <weft/errors.h>
#include <weft/log.h>
#include <weft/random.h>

#define RANDOM_ADDRESS_MASK UINT64_C(0x3fffffffffe00000) /* keeps the offset in a huge page */

static struct verbs_device *device_of(struct weft_device *base)
{
	return (struct verbs_device *)(void *)base;
}

static struct ibv_mr *register_at(struct verbs_device *device, const struct weft_driver_region *region,
				  uint64_t address_shift, unsigned int access)
{
	return ibv_reg_mr_iova(device->application.domain, (void *)(uintptr_t)region->data, region->len_bytes,
			       (uintptr_t)region->data + address_shift, access | weft__verbs_ordering());
}

static int open_send(struct verbs_device *device, const struct weft_driver_region *region, struct verbs_region *own)
{
	uint64_t drawn = 0;
	int rc;

	own->has_windows = !region->is_read_only && !device->opts.trusts_peers;
	rc = own->has_windows ? 0 : weft_random_system(&drawn);
	if (rc < 0)
		return rc;
	own->address_shift = drawn & RANDOM_ADDRESS_MASK;
	own->send = register_at(device, region, own->address_shift,
				own->has_windows ? IBV_ACCESS_MW_BIND | IBV_ACCESS_LOCAL_WRITE
						 : IBV_ACCESS_REMOTE_READ);
	return own->send ? 0 : weft__verbs_region_error(own->has_windows);
}

static void publish(struct verbs_region *own, uintptr_t begin, size_t len_bytes, uint32_t key)
{
	own->version++;
	own->receive_begin = begin;
	own->receive_end = begin + len_bytes;
	own->receive_key = key;
	own->version++;
}

static int open_receive(struct verbs_device *device, const struct weft_driver_region *region, struct verbs_region *own)
{
	struct verbs_regions *regions = &device->application;
	unsigned int count = regions->search_count;

	own->receive = own->send && own->has_windows ? own->send
						     : register_at(device, region, 0, IBV_ACCESS_LOCAL_WRITE);
	if (!own->receive)
		return weft__verbs_region_error(true);
	publish(own, (uintptr_t)region->data, region->len_bytes, own->receive->lkey);
	while (count <= region->index &&
	       !atomic_compare_exchange_weak(&regions->search_count, &count, region->index + 1))
		;
	regions->receive_count++;
	return 0;
}

static void deregister_region(struct verbs_regions *regions, struct verbs_region *own)
{
	if (own->receive) {
		publish(own, 0, 0, 0);
		regions->receive_count--;
	}
	if (own->receive && own->receive != own->send)
		ibv_dereg_mr(own->receive);
	if (own->send)
		ibv_dereg_mr(own->send);
	own->send = own->receive = NULL;
}

/* Without a device, or with one whose removal the runner is about to notice, this is left to weft__verbs_regions_move. */
static int register_region(struct verbs_device *device, struct verbs_region *own)
{
	const struct ibv_pd *domain = device->application.domain;
	bool is_removed;
	int rc;

	if (!domain)
		return 0;
	rc = own->wanted.sends ? open_send(device, &own->wanted, own) : 0;
	if (rc == 0 && own->wanted.receives)
		rc = open_receive(device, &own->wanted, own);
	if (rc == 0)
		return 0;
	is_removed = errno == EIO;
	deregister_region(&device->application, own);
	return is_removed ? 0 : rc;
}

int weft__verbs_region_open(struct weft_device *base, const struct weft_driver_region *region)
{
	struct verbs_device *device = device_of(base);
	struct verbs_region *own = &device->application.at[region->index];
	int rc;

	pthread_rwlock_rdlock(&device->application.lock);
	WEFT_ASSERT(region->index < WEFT_BUF_REGIONS && !own->send && !own->receive);
	own->wanted = *region;
	rc = register_region(device, own);
	if (rc < 0)
		own->wanted.data = NULL;
	pthread_rwlock_unlock(&device->application.lock);
	return rc;
}

void weft__verbs_region_close(struct weft_device *base, const struct weft_driver_region *region)
{
	struct verbs_regions *regions = &device_of(base)->application;

	pthread_rwlock_rdlock(&regions->lock);
	deregister_region(regions, &regions->at[region->index]);
	regions->at[region->index].wanted.data = NULL;
	pthread_rwlock_unlock(&regions->lock);
}

void weft__verbs_regions_move(struct verbs_regions *regions, struct ibv_pd *domain)
{
	pthread_rwlock_wrlock(&regions->lock);
	regions->domain = domain;
	for (struct verbs_region *own = regions->at; own < regions->at + WEFT_BUF_REGIONS; own++) {
		if (!own->wanted.data)
			continue;
		deregister_region(regions, own);
		if (register_region(WEFT_CONTAINER_OF(regions, struct verbs_device, application), own) < 0)
			weft_log(WEFT_LOG_WARN, "verbs",
				 "a region cannot be registered again cause %s action its payloads are copied",
				 weft_last_error());
	}
	pthread_rwlock_unlock(&regions->lock);
}

bool weft__verbs_can_lend(const struct weft_path *base, const struct weft_buf *buf)
{
	const struct verbs_path *path = WEFT_CONTAINER_OF(base, const struct verbs_path, base);
	const struct verbs_region *region = path->port->is_detached
						    ? NULL
						    : weft__verbs_region_of(&path->device->application, buf);

	return region && (region->has_windows || path->mine.no_windows || path->theirs.reads_regions);
}

bool weft__verbs_region_find(const struct verbs_regions *regions, const void *data, uint64_t len_bytes, uint32_t *key)
{
	uintptr_t begin = (uintptr_t)data;

	for (unsigned int i = 0, count = regions->search_count; i < count; i++) {
		const struct verbs_region *region = &regions->at[i];
		uint32_t version = region->version;
		uintptr_t end = region->receive_end;

		if (begin < region->receive_begin || begin >= end || len_bytes > end - begin)
			continue;
		*key = region->receive_key;
		/* One that changes is not the caller's, which stays open. */
		if (version % 2 == 0 && version == region->version)
			return true;
	}
	return false;
}
