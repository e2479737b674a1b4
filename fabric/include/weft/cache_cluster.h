/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connects a holder to those of the other members of an overlay, for fetches and broadcasts. weftd does this; so can a program
 * that runs its own holder and mesh. Link with -lweft-cache. See docs/internals/cache-transfer.md.
 */
#ifndef WEFT_CACHE_CLUSTER_H
#define WEFT_CACHE_CLUSTER_H

#include <weft/cache_holder.h>
#include <weft/mesh.h>

WEFT_BEGIN_DECLS

#define WEFT_CACHE_MESH_SERVICE 3

struct weft_cache_cluster;

/*
 * The holder and the mesh must run on this worker; worker_name is as in weft_mesh_opts. A member without a cache passes NULL
 * for holder, so that searches still pass through it. Copies worker_name and keeps the rest. Gives. -WEFT_EEXIST (the node has
 * one), -WEFT_EINVAL, -WEFT_ENOMEM. Thread: the worker's owner.
 */
WEFT_API int weft_cache_cluster_open(struct weft_node *node, struct weft_worker *worker, const char *worker_name,
				     struct weft_mesh *mesh, struct weft_cache_holder *holder,
				     struct weft_cache_cluster **out);
/*
 * Ends fetches and broadcasts with -WEFT_ECLOSED, and sets *cluster to NULL. Call it before the holder or the mesh is closed.
 * Thread: the worker's owner, outside their callbacks.
 */
WEFT_API void weft_cache_cluster_close(struct weft_cache_cluster **cluster);

/* Refuses broadcasts and hand-overs of other members from now on. Returns whether it has any blob. Thread: the worker's owner. */
WEFT_API bool weft_cache_cluster_drain(struct weft_cache_cluster *cluster);
/*
 * Drains, and makes sure that another member has each blob that is pinned here or listed in named. Call it between turns, at
 * least every 100 ms, while it returns -WEFT_EAGAIN; it gives up after 30 s without progress. The first call selects the blobs.
 * Borrows named. -WEFT_EUNREACHABLE: no member took some of them. -WEFT_ENOMEM. Thread: the worker's owner.
 */
WEFT_API int weft_cache_cluster_hand_over(struct weft_cache_cluster *cluster, const struct weft_blob_id *named,
					  size_t named_count);

WEFT_END_DECLS

#endif
