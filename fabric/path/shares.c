/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Per-host accounting of a port's tables.
 */
#include "path/shares.h"

#include "path/device.h"

#include <weft/hash.h>

#define PROBES_MAX 4u

const unsigned int weft__table_size[WEFT__TABLES] = {
	[WEFT__TABLE_UNITS] = WEFT__PORT_UNITS,       [WEFT__TABLE_OUTGOING] = WEFT__PORT_OUTGOING,
	[WEFT__TABLE_INCOMING] = WEFT__PORT_INCOMING, [WEFT__TABLE_WINDOWS] = WEFT__PORT_WINDOWS,
	[WEFT__TABLE_HELD] = WEFT__PORT_HELD,
};

/* Linear probing, since a collision halves two hosts' shares. No claim is ever released, so a host's index never changes. */
unsigned int weft__source_index(struct weft__path_device *device, const struct weft_net_address *address)
{
	struct weft_net_address host = *address;
	uint64_t hash;
	uint32_t tag;

	if (device->driver->host)
		device->driver->host(address, &host);
	hash = weft_siphash(device->cookie_key, &host, sizeof host);
	tag = (uint32_t)(hash >> 32) | 1;
	for (unsigned int i = 0; i < PROBES_MAX; i++) {
		unsigned int index = (unsigned int)((hash + i) % WEFT__SOURCES);
		uint32_t found = 0;

		if (atomic_compare_exchange_strong_explicit(&device->source_tags[index], &found, tag,
							    memory_order_relaxed, memory_order_relaxed) ||
		    found == tag)
			return index;
	}
	return (unsigned int)(hash % WEFT__SOURCES);
}

struct weft__path_source *weft__source_of(struct weft__path_port *port, const struct weft_net_address *address)
{
	return &port->shares.sources[weft__source_index(port->device, address)];
}

bool weft__share_leaves(const struct weft__path *path, enum weft__table table, unsigned int left)
{
	unsigned int has = path->source->has[table];
	unsigned int free_count = weft__table_size[table] - weft__path_port(path)->shares.used[table];

	return has ? has + left < free_count : free_count > 0;
}

bool weft__share_left(const struct weft__path *path, enum weft__table table)
{
	return weft__share_leaves(path, table, 0);
}

bool weft__share_is_assured(const struct weft__path *path, enum weft__table table, unsigned int has)
{
	return has < weft__table_size[table] / 256 &&
	       weft__path_port(path)->shares.used[table] < weft__table_size[table] / 4 * 3;
}

void weft__share_count(struct weft__path_port *port, struct weft__path_source *source, enum weft__table table,
		       int change)
{
	WEFT_DASSERT((int)source->has[table] + change >= 0 && source->has[table] <= port->shares.used[table]);
	WEFT_DASSERT(port->shares.used[table] + (unsigned int)change <= weft__table_size[table]);
	source->has[table] += (unsigned int)change;
	port->shares.used[table] += (unsigned int)change;
}
