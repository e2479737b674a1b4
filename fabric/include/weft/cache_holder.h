/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The holder of a host's cache, for programs that run one themselves. Link with -lweft-cache.
 *
 * It serves the clients of weft/cache.h over a Unix socket on the given worker. Allocating, hashing and freeing large blobs run in
 * a pool of up to 16 threads, which start when they are first needed. All blobs count against the memory cgroup of the holder's
 * process.
 */
#ifndef WEFT_CACHE_HOLDER_H
#define WEFT_CACHE_HOLDER_H

#include <weft/access.h>
#include <weft/cache.h>
#include <weft/cpuset.h>
#include <weft/worker.h>

WEFT_BEGIN_DECLS

struct weft_cache_holder;
struct weft_cache_name_call;

/*
 * Where names are stored. The holder has checked the name and the user's rights. Each function ends with exactly one
 * weft_cache_name_call_done, at once or later, and borrows its arguments until then. Called on the holder's worker.
 */
struct weft_cache_name_backend {
	size_t size; /* sizeof this struct */
	/* A name that does not exist is a success with version 0 */
	void (*get)(void *user, const char *name, struct weft_cache_name_call *call);
	/* Stores value's id and owner under a new version, or deletes if value is NULL, provided that the current version is
	 * if_version (0: the name does not exist); else -WEFT_ECONFLICT. The result is the new value */
	void (*set)(void *user, const char *name, const struct weft_cache_name *value, uint64_t if_version,
		    struct weft_cache_name_call *call);
	/* Visits all names. If visit fails, that is the call's status. It has no value */
	void (*list)(void *user, weft_cache_name_fn *visit, void *visit_user, struct weft_cache_name_call *call);
};

struct weft_cache_holder_opts {
	size_t size;
	const char *cluster; /* default $WEFT_CLUSTER, else "weft" */
	/* The name that clients select it by. One holder of a host is also its default holder. NULL: it is only that */
	const char *member;
	const char *runtime_dir;      /* default $WEFT_RUNTIME_DIR, else abstract sockets */
	const uint32_t *allowed_uids; /* other users who may connect; default $WEFT_ALLOWED_UIDS */
	unsigned int allowed_uid_count;
	uint64_t budget_bytes; /* at least 4 MiB; default: half of the host's memory or of the cgroup's limit */
	uint64_t share_bytes;  /* the most that one user may have; default: the whole budget */
	const struct weft_cache_name_backend *names; /* default: a table in the holder's memory */
	void *names_user;                            /* kept */
	/* How long after the start misses and broadcasts wait for weft_cache_cluster_open and a second member; default 0.
	 * If it is set, a miss without weft_cache_cluster_open is -WEFT_EUNREACHABLE */
	uint64_t join_timeout_ns;
	weft_authorize_fn *authorize; /* asked for each use of a name; default: all are allowed */
	void *authorize_user;         /* kept */
	const char *disk_dir; /* keeps pinned blobs through a restart, and is created if necessary; default: none */
	const struct weft_cpuset *pool_cpus; /* where the thread pool runs; default: where the main thread may */
	uint64_t
		disk_budget_bytes; /* for the blobs in disk_dir; default: as much as leaves 1 GiB, or a quarter of the disk, free */
	/* Called on the worker when the holder gets a directory with sparse files, which version 0.2.0 refuses. May be NULL */
	void (*on_newer_format)(void *user);
	void *newer_format_user; /* kept */
	/* With join_timeout_ns: until weft_cache_cluster_set_removals, only gets with local_only get the blobs from before the
	 * start. A cluster with check_removals implies it */
	bool needs_removals;
	/* Called on the worker with the number of pins that are not cluster-wide: once disk_dir has been read, and when that
	 * may have changed. While it returns false, no pin is confirmed as durable, and it is called again. May be NULL */
	bool (*on_plain_pins)(size_t count, void *user);
	void *plain_pins_user; /* kept */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_cache_holder_opts_init(struct weft_cache_holder_opts *opts, size_t size);
/*
 * Starts to serve; opts may be NULL. Copies opts, keeps worker. The caller owns the result. Errors: -WEFT_EADDRINUSE
 * (such a holder runs already), -WEFT_EINVAL (also for a budget above the memory limit), -WEFT_EIO (disk_dir cannot be
 * used), -WEFT_ENOMEM. Thread: the worker's owner.
 */
WEFT_API int weft_cache_holder_open(struct weft_worker *worker, const struct weft_cache_holder_opts *opts,
				    struct weft_cache_holder **out);
/*
 * Disconnects the clients, whose mappings stay valid, and sets *holder to NULL. Name calls that are not done become invalid.
 * Waits until all pinned blobs are in disk_dir.
 * Thread: the worker's owner, outside the holder's callbacks.
 */
WEFT_API void weft_cache_holder_close(struct weft_cache_holder **holder);

/* Ends a backend's call. A negative status passes weft_last_error on to the client. Copies value. Thread: the worker's owner. */
WEFT_API void weft_cache_name_call_done(struct weft_cache_name_call *call, int status,
					const struct weft_cache_name *value);
/* A backend reports that a name may have changed; NULL stands for any. Borrows name. Thread: the worker's owner. */
WEFT_API void weft_cache_holder_name_changed(struct weft_cache_holder *holder, const char *name);

WEFT_END_DECLS

#endif
