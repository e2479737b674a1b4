/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leases. Each member counts their time on its own clock, from when it applied the grant or the last renewal. That is never
 * before the holder asked, so no member finds a lease due early. What these return is borrowed until the next command.
 */
#ifndef WEFT_STATE_LEASE_H
#define WEFT_STATE_LEASE_H

#include "state/store.h"

#define LEASES_MAX 65536u
#define LEASE_TTL_MIN_NS UINT64_C(1000000)
#define LEASE_TTL_MAX_NS (UINT64_C(1000000000) * 86400 * 366)

struct state;

struct lease {
	uint64_t id;
	uint64_t ttl_ns;
	uint64_t renewals;
	uint64_t deadline_ns; /* this member's own */
	/* Who took it. A snapshot from an older member does not say, so members may differ, and no command may depend on these. */
	uint32_t uid;
	char member[AUTHOR_NAME_MAX + 1]; /* "": unknown */
};

/* NULL: there is none. */
const struct lease *weft__lease_find(const struct state *state, uint64_t id);
/* The one with the lowest id above `after`. */
const struct lease *weft__lease_next(const struct state *state, uint64_t after);
size_t weft__lease_count(const struct state *state);
/* Those whose holder is unknown count as root's. */
size_t weft__lease_count_of(const struct state *state, uint32_t uid);
/* The error for an id that has none. */
int weft__lease_missing(uint64_t id);
/* The one with the earliest deadline. */
const struct lease *weft__lease_first(const struct state *state);
/* For one whose expiry has been proposed: when to look at it again. */
void weft__lease_postpone(struct state *state, uint64_t id, uint64_t deadline_ns);
/* Gives each its whole time anew: for a new leader, since nobody could renew while there was none. */
void weft__leases_restart(struct state *state, uint64_t now_ns);

#endif
