/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Registered memory: slots for packets, and segments of the node's arena, each registered when it is first needed.
 *
 * Nothing that is registered can be reached by peers; windows (lend.c) open parts of it for reading. Only where peers
 * are trusted, segments can be read by their own keys.
 */
#include "verbs/resources.h"
#include "verbs/verbs.h"

#include <errno.h>
#include <stdlib.h>
#include <weft/errors.h>
#include <weft/log.h>

/* ---- slots ---- */

int weft__verbs_slots_open(struct verbs_slots *slots, unsigned int count)
{
	struct weft_segment_opts opts;
	int rc;

	weft_list_init(&slots->free);
	weft_segment_opts_init(&opts, sizeof opts);
	/* The first piece is not used: the segment's own header is there. */
	opts.len_bytes = ((size_t)count + 1) * VERBS_PACKET_BYTES;
	rc = weft_segment_open(&opts, &slots->memory);
	if (rc < 0)
		return rc;
	slots->slots = calloc(count, sizeof *slots->slots);
	if (!slots->slots) {
		weft__verbs_slots_close(slots);
		return weft_set_error(WEFT_ENOMEM, "no memory for packets");
	}
	slots->count = count;
	for (unsigned int i = 0; i < count; i++) {
		slots->slots[i].data = (unsigned char *)slots->memory.base + ((size_t)i + 1) * VERBS_PACKET_BYTES;
		slots->slots[i].index = (uint16_t)i;
		weft_list_push_back(&slots->free, &slots->slots[i].link);
	}
	slots->free_count = count;
	return 0;
}

int weft__verbs_slots_register(struct verbs_device *device, struct verbs_slots *slots)
{
	slots->region = weft__verbs_register(device->domain, &slots->memory, 0);
	return slots->region ? 0 : weft__verbs_error("memory for packets cannot be registered");
}

void weft__verbs_slots_deregister(struct verbs_slots *slots)
{
	if (slots->region)
		ibv_dereg_mr(slots->region);
	slots->region = NULL;
}

void weft__verbs_slots_close(struct verbs_slots *slots)
{
	if (!slots->memory.base)
		return;
	weft__verbs_slots_deregister(slots);
	free(slots->slots);
	weft_segment_close(&slots->memory);
	*slots = (struct verbs_slots){0};
}

/* ---- segments ---- */

/* Stands for one that cannot be registered. */
static struct ibv_mr refused;

struct ibv_mr *weft__verbs_region(struct verbs_path *path, uint32_t segment_id)
{
	struct verbs_device *device = path->device;
	uint64_t bit = UINT64_C(1) << segment_id % 64;
	struct ibv_mr *region;

	if (segment_id >= VERBS_SEGMENTS) {
		weft__verbs_path_end(path, WEFT_DOWN_BROKEN, "there are too many segments");
		return NULL;
	}
	/* acquire: pairs with the release of register_one. */
	region = atomic_load_explicit(&device->regions[segment_id], memory_order_acquire);
	if (region == &refused) {
		weft__verbs_path_end(path, WEFT_DOWN_BROKEN, "a segment cannot be registered");
		return NULL;
	}
	if (!region && !(atomic_fetch_or_explicit(&device->wanted[segment_id / 64], bit, memory_order_relaxed) & bit))
		weft_work_post(device->opts.runner, &path->to_runner, VERBS_TELL_REGISTER);
	return region;
}

static void register_one(struct verbs_device *device, uint32_t segment_id)
{
	const struct weft_segment *segment = weft_arena_segment(device->opts.arena, segment_id);
	unsigned int access = device->opts.trusts_peers ? IBV_ACCESS_REMOTE_READ : IBV_ACCESS_MW_BIND;
	struct ibv_mr *region = NULL;

	if (atomic_load_explicit(&device->regions[segment_id], memory_order_relaxed))
		return;
	if (segment)
		region = weft__verbs_register(device->domain, segment, access);
	if (!region) {
		weft__verbs_error("a segment cannot be registered");
		weft_log(WEFT_LOG_ERROR, "verbs", "segment %u refused why %s", segment_id, weft_last_error());
		region = &refused;
	}
	/* release: pairs with the acquire of weft__verbs_region. */
	atomic_store_explicit(&device->regions[segment_id], region, memory_order_release);
}

void weft__verbs_register_wanted(struct verbs_device *device)
{
	for (uint32_t i = 0; i < VERBS_SEGMENTS / 64; i++) {
		/* The bits stay: nobody asks twice. */
		uint64_t wanted = atomic_load_explicit(&device->wanted[i], memory_order_relaxed);

		for (; wanted; wanted &= wanted - 1)
			register_one(device, i * 64 + (uint32_t)__builtin_ctzll(wanted));
	}
	WEFT_LIST_FOR_EACH(at, &device->ports) {
		struct verbs_port *port = WEFT_CONTAINER_OF(at, struct verbs_port, in_device);

		weft_work_post(port->worker, &port->wake, VERBS_TELL_AWAKE);
	}
}

void weft__verbs_regions_close(struct verbs_device *device)
{
	for (uint32_t i = 0; i < VERBS_SEGMENTS; i++) {
		struct ibv_mr *region = atomic_exchange_explicit(&device->regions[i], NULL, memory_order_relaxed);

		if (region && region != &refused)
			ibv_dereg_mr(region);
	}
	for (uint32_t i = 0; i < VERBS_SEGMENTS / 64; i++)
		atomic_store_explicit(&device->wanted[i], 0, memory_order_relaxed);
}
