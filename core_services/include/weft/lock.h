/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cluster-wide locks, semaphores and leader election (docs/guide/coordination.md). In libweft-coordination.so.
 *
 * A lock has a registry name (weft/registry.h) that nothing else uses, and is granted in the order of the requests. It
 * is released when its connection or process ends. The rules and errors of weft/control.h apply. Keep polling the
 * connection's worker while you hold a lock, or call weft_lock_check before each use; and close the lock before the
 * connection.
 */
#ifndef WEFT_LOCK_H
#define WEFT_LOCK_H

#include <weft/registry.h>

WEFT_BEGIN_DECLS

struct weft_lock;

/* status is 0 or an error, with weft_last_error set. The callback may close the lock. */
typedef void weft_lock_fn(struct weft_lock *lock, int status, void *user);

struct weft_lock_opts {
	size_t size;
	unsigned int permits; /* holders at a time, the same for all contenders: 1 (default) to WEFT_INSTANCES_MAX */
	bool no_wait;         /* fail with -WEFT_EEXIST instead of waiting for a holder */
	/* A holder gives up when its member has not confirmed the lock for this long. At least 10 ms; default 2 s. If its
	 * host fails, the lock passes on only after this time and 3 s more, or after the cluster's grace if that is longer */
	uint64_t doubt_ns;
	const char *endpoint; /* for others to read, as in weft_register_opts */
	/* Elections only: a candidate in another zone lets those in this zone go first. It never deposes a leader */
	const char *preferred_zone;
	/* Called once if a held lock is lost: -WEFT_EEXPIRED (the session ended) or -WEFT_ESTALE (doubt_ns passed). May be NULL */
	weft_lock_fn *on_lost;
	void *user; /* for both callbacks */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_lock_opts_init(struct weft_lock_opts *opts, size_t size);

/*
 * Waits for the lock; opts may be NULL. After an error the request is withdrawn. Copies name and opts. The caller owns
 * the result. Errors: -WEFT_ETIMEDOUT and -WEFT_EEXIST, whose last error names the holder; -WEFT_EEXIST also if this
 * connection already holds or awaits the name; -WEFT_ECONFLICT (the name is in use with other permits, or not as a
 * lock); errors of weft_registry_register. Thread: owner.
 */
WEFT_API int weft_lock_acquire(struct weft_control *control, const char *name, const struct weft_lock_opts *opts,
			       uint64_t deadline_ns, struct weft_lock **out);
/* Like weft_lock_acquire, but gives the handle at once. Close it also if done reports an error. Closing it earlier
 * cancels done. Thread: owner. */
WEFT_API int weft_lock_acquire_async(struct weft_control *control, const char *name, const struct weft_lock_opts *opts,
				     uint64_t deadline_ns, weft_lock_fn *done, struct weft_lock **out);

/* Returns the fencing token, which is higher than that of each earlier request for the name; 0 unless the lock is
 * held. Thread: owner. */
WEFT_API uint64_t weft_lock_token(const struct weft_lock *lock);
/* Returns 0 if the local member confirms that the lock is held; this makes no system call. Errors: -WEFT_EEXPIRED if
 * it is not held, and -WEFT_ESTALE or -WEFT_EAGAIN if the member cannot tell now. Thread: owner. */
WEFT_API int weft_lock_check(struct weft_lock *lock);

/* Releases the lock or withdraws the request, in the worker's next turns. Sets *lock to NULL; NULL is allowed. Thread: owner. */
WEFT_API void weft_lock_close(struct weft_lock **lock);
/* Like weft_lock_close, but waits until the cluster has recorded it. It closes the lock also if it fails.
 * Thread: owner. */
WEFT_API int weft_lock_release(struct weft_lock **lock, uint64_t deadline_ns);

/* ---- leader election ---- */

/* Waits until this process is the leader. Leadership is a lock with one permit: the token is its term, and releasing
 * it resigns. Otherwise as weft_lock_acquire and weft_lock_acquire_async. The caller owns the result. Thread: owner. */
WEFT_API int weft_election_campaign(struct weft_control *control, const char *name, const struct weft_lock_opts *opts,
				    uint64_t deadline_ns, struct weft_lock **out);
WEFT_API int weft_election_campaign_async(struct weft_control *control, const char *name,
					  const struct weft_lock_opts *opts, uint64_t deadline_ns, weft_lock_fn *done,
					  struct weft_lock **out);
/* Gets the leader, with the errors of weft_registry_lookup; -WEFT_ENOENT if there is none. To follow it, call this
 * again on each event of a weft_registry_watch of the name. Copies the instance to *out. Thread: any. */
WEFT_API int weft_election_leader(struct weft_control *control, const char *name, struct weft_instance *out);

WEFT_END_DECLS

#endif
