/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A route tells each instance the key of its name, and confirms a drain by closing its sender. An instance that shuts down waits
 * for the senders with that key. If another name on the same channel has the same key, it only waits longer.
 */
#ifndef WEFT_CLIENT_DRAIN_H
#define WEFT_CLIENT_DRAIN_H

#include "client/route.h"
#include "registry/name.h"

#include <string.h>
#include <weft/crc32c.h>
#include <weft_internal/requests.h>

static inline uint8_t drain_key_of(const struct name *name)
{
	return (uint8_t)(1 + weft_crc32c(0, name_text(name), strlen(name_text(name))) % WEFT__DRAIN_KEYS);
}

static inline uint8_t route_drain_key(const struct weft_route *route)
{
	return route->opts.filter.tolerated & WEFT_DRAINING ? 0 : drain_key_of(&route->name);
}

#endif
