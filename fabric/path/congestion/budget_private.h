/* SPDX-License-Identifier: Apache-2.0 */
/* What budget.c and budget_shares.c have in common. */
#ifndef WEFT_PATH_BUDGET_PRIVATE_H
#define WEFT_PATH_BUDGET_PRIVATE_H

#include "path/congestion/budget.h"
#include "path/path_private.h"
#include "path/recovery/rtt.h"

#define UNLIMITED UINT32_MAX

static inline uint64_t smaller(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static inline uint64_t above(uint64_t bytes, uint64_t floor_bytes)
{
	return bytes > floor_bytes ? bytes - floor_bytes : 0;
}

/* What the socket or queue pair holds. On a long path nearly all data in flight is on the wire, and that limit would cripple it. */
static inline uint64_t capacity_of(const struct weft__path *path)
{
	const struct weft_net_driver *driver = path->net->driver;

	if (!driver->rx_capacity_bytes || weft__rtt_is_long(&path->recovery) ||
	    weft__rtt_has_become_long(&path->recovery))
		return UNLIMITED;
	return driver->rx_capacity_bytes(path->net) ?: UNLIMITED;
}

static inline bool is_contended(const struct weft__path *path)
{
	return weft__path_port(path)->budget.senders.receiving > 1 || path->source->senders.receiving > 1;
}

#endif
