/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The finder carries out what the chain decides, and keeps announcements alive. All of it may wait.
 */
#ifndef DISCOVERY_FINDER_H
#define DISCOVERY_FINDER_H

#include "discovery/chain.h"
#include "discovery/source.h"

/* How it goes with a source. */
struct weft__standing {
	uint64_t announce_ns;                         /* when that is due */
	unsigned int announce_failures, ask_failures; /* in a row */
	uint64_t announce_mean_ns;                    /* of the backoff after those failures */
	unsigned int seed_count;                      /* that was logged last */
};

struct weft__finder {
	struct weft__inquirer who;
	struct weft__chain chain;
	struct weft__sources *sources;
	struct weft__standing standings[WEFT_DISCOVERY_SOURCES_MAX];
};

/* Leaves the sources that it has, and takes these, or none. */
void weft__finder_use(struct weft__finder *finder, struct weft__sources *sources);
/* Makes the announcements that are due and asks one source at most. Returns when there is more to do. */
uint64_t weft__finder_step(struct weft__finder *finder, struct weft__seeds *seeds);

#endif
