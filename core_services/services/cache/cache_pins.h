/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Passes the cluster-wide pins and removals from this member's copy of the configuration to the cache, and on the
 * leader the names too.
 */
#ifndef WEFTD_CACHE_PINS_H
#define WEFTD_CACHE_PINS_H

#include <weft/cache_cluster.h>
#include <weft/member.h>

/* Looks for changes. Anybody can see problems, so under access rules they show versions instead of names. Thread: the runner. */
void cache_pins_follow(struct weft_member *member, bool hides_names);
/* cluster is NULL before it is closed. Thread: the overlay's. */
void cache_pins_attach(struct weft_worker *worker, struct weft_cache_cluster *cluster);

#endif
