/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Leases. Each member counts their time on its own clock, from when it applied the grant or the last renewal. That is never
 * before the holder asked, so no member finds a lease due early. What these return is borrowed until the next command.
 */
#ifndef WEFT_STATE_LEASE_H
#define WEFT_STATE_LEASE_H

#include <stdint.h>

#define LEASES_MAX 65536u
#define LEASE_TTL_MIN_NS UINT64_C(1000000)
#define LEASE_TTL_MAX_NS (UINT64_C(1000000000) * 86400 * 366)

struct state;

struct lease {
	uint64_t id;
	uint64_t ttl_ns;
	uint64_t renewals;
	uint64_t deadline_ns; /* this member's own */
};

/* NULL: there is none. */
const struct lease *weft__lease_find(const struct state *state, uint64_t id);
/* The error for an id that has none. */
int weft__lease_missing(uint64_t id);
/* The one with the earliest deadline. */
const struct lease *weft__lease_first(const struct state *state);
/* For one whose expiry has been proposed: when to look at it again. */
void weft__lease_postpone(struct state *state, uint64_t id, uint64_t deadline_ns);
/* Gives each its whole time anew: for a new leader, since nobody could renew while there was none. */
void weft__leases_restart(struct state *state, uint64_t now_ns);

#endif
