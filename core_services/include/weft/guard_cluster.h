/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster features of a guard (weft/guard.h). A guard can share a rate limit with other processes, and store its
 * events. In libweft-coordination.so. See docs/guide/registry.md.
 *
 * Both run on the connection's worker, which must be polled continually, and whose thread must own the guard. Give the
 * guard times from that worker's clock. Close them before the guard and the connection.
 */
#ifndef WEFT_GUARD_CLUSTER_H
#define WEFT_GUARD_CLUSTER_H

#include <weft/control.h>
#include <weft/guard.h>

WEFT_BEGIN_DECLS

struct weft_shared_limit;
struct weft_guard_reporter;

/* All processes that share a limit must give the same rate and burst. */
struct weft_shared_limit_opts {
	size_t size;
	double rate;          /* calls per second of all processes together, up to 1e9; required */
	uint32_t burst;       /* of all together, but each has at least 1; default 1 */
	bool allow_stale;     /* keep the last share while cut off from the cluster, instead of admitting nothing */
	uint64_t interval_ns; /* between two reports of this process's demand, 10 ms to 1 s; default 500 ms */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_shared_limit_opts_init(struct weft_shared_limit_opts *opts, size_t size);
/*
 * Registers under name (weft/registry.h), which must serve no other purpose, and keeps the guard's rate at this
 * process's share. Until it has a share the guard admits nothing. It polls the worker until it is registered, and so is
 * not for callbacks. Copies name and opts; keeps control and guard. The caller owns the result. Errors: -WEFT_EEXIST if
 * this connection has already registered the name; errors as weft_registry_register. Thread: owner.
 */
WEFT_API int weft_shared_limit_open(struct weft_control *control, struct weft_guard *guard, const char *name,
				    const struct weft_shared_limit_opts *opts, uint64_t deadline_ns,
				    struct weft_shared_limit **out);
/* Closes the limit. Its share goes to the others, and the guard's rate becomes 0. Does not wait. Sets *limit to
 * NULL. Thread: owner. */
WEFT_API void weft_shared_limit_close(struct weft_shared_limit **limit);

/*
 * Emits the guard's events (weft/events.h) as guard.opened, guard.closed, guard.ejected and guard.restored. It uses the
 * guard's callback. Keeps control and guard. The caller owns the result. Errors: those of weft_events_open.
 * Thread: owner.
 */
WEFT_API int weft_guard_reporter_open(struct weft_control *control, struct weft_guard *guard,
				      struct weft_guard_reporter **out);
/* Closes the reporter. Drops the events that weftd has not taken yet. Sets *reporter to NULL. Thread: owner. */
WEFT_API void weft_guard_reporter_close(struct weft_guard_reporter **reporter);

WEFT_END_DECLS

#endif
