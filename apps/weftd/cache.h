/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The cache of weftd. It runs on the overlay's worker, and all of this belongs to that worker's thread.
 */
#ifndef WEFTD_CACHE_H
#define WEFTD_CACHE_H

#include "setup.h"

#include <weft/cache_cluster.h>
#include <weft_internal/cache_names.h>

struct daemon_cache {
	struct weft_node *node;
	struct weft_worker *worker;
	struct cache_names *names;
	struct weft_cache_holder *holder; /* NULL: the cache is off */
	struct weft_cache_cluster *cluster;
};

/* Serves this host. Keeps its arguments. */
int cache_open(struct daemon_cache *cache, const struct setup *setup, struct weft_node *node,
	       struct weft_worker *worker);
/* Reaches other hosts through this mesh; NULL before it is closed. */
void cache_attach(struct daemon_cache *cache, struct weft_mesh *mesh);
/* Turns the worker until other hosts have its pinned and named blobs. */
void cache_hand_over(struct daemon_cache *cache);
void cache_close(struct daemon_cache *cache);

#endif
