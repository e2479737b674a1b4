/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The roster of a name: a seat for each instance, the oldest first, with what it takes to pick among them. Load is not in it,
 * so that a report rewrites one record and not all seats.
 */
#ifndef WEFT_REGISTRY_ROSTER_H
#define WEFT_REGISTRY_ROSTER_H

#include <weft/hash.h>
#include <weft/instance.h>

struct seat {
	uint64_t token;
	uint64_t machine;
	uint32_t zone; /* zone_number */
	uint16_t weight;
	uint16_t conditions;
};

_Static_assert(sizeof(struct seat) == 24, "the layout is that of snapshots");

struct roster {
	const struct seat *seats;
	unsigned int count;
};

/* 0: none. */
static inline uint32_t zone_number(const char *zone)
{
	return *zone ? (uint32_t)weft_hash_u64(weft_hash_string(zone)) | 1 : 0;
}

static inline struct seat seat_of(const struct weft_instance *instance)
{
	return (struct seat){instance->token, instance->machine, zone_number(instance->zone),
			     (uint16_t)instance->weight, (uint16_t)instance->conditions};
}

/* Of any bytes that are aligned to 8. */
static inline struct roster roster_of(const void *value, size_t len_bytes)
{
	size_t count = len_bytes / sizeof(struct seat);

	return (struct roster){value, count < WEFT_INSTANCES_MAX ? (unsigned int)count : WEFT_INSTANCES_MAX};
}

#endif
