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
 * Connects a holder to a mesh. The holder and the mesh must run on this worker; worker_name is as in weft_mesh_opts. A
 * member without a cache passes NULL for holder, so that searches still pass through it. Copies worker_name and keeps
 * the rest. The caller owns the result. Errors: -WEFT_EEXIST (the node has one), -WEFT_EINVAL, -WEFT_ENOMEM.
 * Thread: the worker's owner.
 */
WEFT_API int weft_cache_cluster_open(struct weft_node *node, struct weft_worker *worker, const char *worker_name,
				     struct weft_mesh *mesh, struct weft_cache_holder *holder,
				     struct weft_cache_cluster **out);

/* A removal from all hosts that one host has yet to apply. */
struct weft_cache_removal {
	struct weft_blob_id id;
	uint32_t uid;
	uint64_t host, origin; /* ids of members: who must apply it, and who recorded it */
	uint64_t serial;       /* tells removals of one blob apart */
};

/* Starts to add or erase a record in durable, cluster-wide storage. It is repeated until it shows. Borrows removal. */
typedef void weft_cache_removal_fn(const struct weft_cache_removal *removal, bool is_added, void *user);
/*
 * Starts a linearizable read of that storage. If it finds no record for host, pass token to
 * weft_cache_cluster_confirm_no_removals. The call is repeated each second until then.
 */
typedef void weft_cache_check_fn(uint64_t host, uint64_t token, void *user);

struct weft_cache_cluster_opts {
	size_t size;
	/* Workers of the node that send and receive the chunks, attached as "data0", "data1" and so on. Other
	 * threads must poll them until weft_cache_cluster_close has returned, and never wait for the mesh's worker.
	 * Default: that worker does it */
	struct weft_worker *const *data_workers;
	unsigned int data_worker_count; /* up to WEFT_CACHE_DATA_WORKERS_MAX */
	/* Chunks are sent from regions (weft/region.h), which saves a DPDK NIC a copy. With verbs they always are. Default false */
	bool registers_chunks;
	weft_cache_removal_fn *write_removal; /* default: none, so a removal fails while a host is away */
	weft_cache_check_fn *check_removals;  /* default: none, so disk_dir keeps the times of all puts */
	void *user;                           /* kept */
	/* Without a holder: a disk_dir has blobs. Removals are then recorded for this member, until a holder applies them */
	bool has_saved_blobs;
};

/* Like weft_cache_cluster_open; opts may be NULL. Copies opts and keeps the workers. Thread: the worker's owner. */
WEFT_API int weft_cache_cluster_open_with(struct weft_node *node, struct weft_worker *worker, const char *worker_name,
					  struct weft_mesh *mesh, struct weft_cache_holder *holder,
					  const struct weft_cache_cluster_opts *opts, struct weft_cache_cluster **out);
/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_cache_cluster_opts_init(struct weft_cache_cluster_opts *opts, size_t size);
/*
 * Ends fetches and broadcasts with -WEFT_ECLOSED, and sets *cluster to NULL. Call it before the holder or the mesh is closed.
 * Thread: the worker's owner, outside their callbacks.
 */
WEFT_API void weft_cache_cluster_close(struct weft_cache_cluster **cluster);

/* Where weftd keeps names, cluster-wide pins and removals in the configuration; see docs/internals/cache-transfer.md. */
#define WEFT_CACHE_NAMES_NAMESPACE "weft.cache"
#define WEFT_CACHE_PINS_NAMESPACE "weft.cache.pins"
#define WEFT_CACHE_REMOVALS_NAMESPACE "weft.cache.removals"

#define WEFT_CACHE_PINS_MAX 1024
#define WEFT_CACHE_REMOVALS_MAX 4096
#define WEFT_CACHE_COPIES_MAX 64
#define WEFT_CACHE_ALL_HOSTS UINT32_MAX

struct weft_cache_cluster_pin {
	char label[WEFT_CACHE_NAME_MAX + 1]; /* identifies the pin while its blob changes, and names it in problems */
	uint64_t alias;                      /* unless 0, problems show "#" and this number instead of the label */
	struct weft_blob_id id;
	uint32_t uid; /* who must be able to read the blob, and whose share it counts against */
	/* Up to WEFT_CACHE_COPIES_MAX, or WEFT_CACHE_ALL_HOSTS. 0: none is kept, but it is a problem if no host has the blob */
	uint32_t copies;
};

/*
 * Replaces the cluster-wide pins. This member then fetches, pins and unpins its share of the copies, and raises
 * problems (weft/problem.h) for missing ones. Give all members the same pins, but those with 0 copies to only one.
 * Copies its arguments. Errors: -WEFT_EINVAL, -WEFT_ENOMEM (some are not applied). Thread: the worker's owner.
 */
WEFT_API int weft_cache_cluster_set_pins(struct weft_cache_cluster *cluster, const struct weft_cache_cluster_pin *pins,
					 size_t count);

/*
 * Replaces the recorded removals, and applies those for this member. Call it after weft_cache_cluster_set_pins. A
 * holder with join_timeout_ns loads its disk_dir only after the first call, or after 10 s. Copies its arguments.
 * Errors: -WEFT_ENOMEM. Thread: the worker's owner.
 */
WEFT_API int weft_cache_cluster_set_removals(struct weft_cache_cluster *cluster,
					     const struct weft_cache_removal *removals, size_t count);

/* Answers a call of check_removals, so that disk_dir can drop the times of earlier puts. Thread: the worker's owner. */
WEFT_API void weft_cache_cluster_confirm_no_removals(struct weft_cache_cluster *cluster, uint64_t token);

/* Borrows id. is_pinned: by a user of this host, or for the cluster. */
typedef void weft_cache_blob_fn(const struct weft_blob_id *id, bool is_pinned, void *user);
/* Calls visit, unless that is NULL, for each blob on this host, once for each owner. Returns false if disk_dir may
 * have more, because it is being loaded or some did not fit. Thread: the worker's owner. */
WEFT_API bool weft_cache_cluster_blobs(const struct weft_cache_cluster *cluster, weft_cache_blob_fn *visit, void *user);

/* Refuses broadcasts and hand-overs of other members from now on. Returns whether this host has any blob.
 * Thread: the worker's owner. */
WEFT_API bool weft_cache_cluster_drain(struct weft_cache_cluster *cluster);
/*
 * Drains, and makes sure that another member has each blob that is pinned here or listed in named. Call it between
 * turns, at least every 100 ms, while it returns -WEFT_EAGAIN; it gives up after 30 s without progress. The first call
 * selects the blobs. Borrows named. Errors: -WEFT_EUNREACHABLE: no member took some of them. -WEFT_ENOMEM. Thread: the
 * worker's owner.
 */
WEFT_API int weft_cache_cluster_hand_over(struct weft_cache_cluster *cluster, const struct weft_blob_id *named,
					  size_t named_count);

WEFT_END_DECLS

#endif
