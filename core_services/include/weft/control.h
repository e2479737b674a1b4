/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A process's connection to the control plane, through a member on its machine: what weft/config.h, weft/registry.h and
 * weft/raft.h work on. In libweft-control.so.
 *
 * It lives on one worker, whose thread is its owner: a worker of the application's node, or that of a small node of its own.
 * All that it does happens while that worker is turned. So a program that keeps it for long turns weft_control_worker;
 * one that makes a few calls and ends need not.
 *
 * A call named ..._async returns at once and never waits. If it returns 0, its callback comes exactly once, from a later turn of
 * the worker, with weft_last_error set if the status is an error. The other calls that have a deadline turn the worker until
 * they are done, and must not be made inside a callback. Deadlines are on weft_clock_real, or WEFT_NEVER, and are noticed
 * within some 10 ms. Each call may end with
 *
 *   -WEFT_ETIMEDOUT   the deadline has passed; the last error says what was waited for. A change may still be made
 *   -WEFT_EEXPIRED    the session has ended. A change may have been made before that
 *   -WEFT_ECLOSED     the connection was closed. A change may still be made
 *   -WEFT_EAGAIN      WEFT_CONTROL_CALLS_MAX calls, or 16 MiB of them, are under way; nothing was done
 *   -WEFT_EINVAL      the thread is not the owner, or the call would wait inside a callback of the worker; nothing was done
 *   -WEFT_EUNREACHABLE (see WEFT_CONTROL_OTHER_CLUSTER), -WEFT_ENOMEM, -WEFT_EFORK
 *
 * When its member ends or stands still, it goes to another of the same cluster on the machine, or waits for one, and repeats
 * what is unanswered. A change is made once all the same, for the connection has a session, which its first change opens. The
 * session also owns what the process has registered. It ends with the connection or the process, or when it has been
 * without a member for the cluster's grace_ns.
 *
 * For a moment after it has left a member, a thread unmaps that member's memory. The thread takes no signals.
 */
#ifndef WEFT_CONTROL_H
#define WEFT_CONTROL_H

#include <weft/access.h>
#include <weft/node.h>

WEFT_BEGIN_DECLS

struct weft_control;

#define WEFT_CONTROL_CALLS_MAX 4096

enum weft_control_event {
	WEFT_CONTROL_CONNECTED,     /* it has a member: for the first time, or again */
	WEFT_CONTROL_LOST,          /* it has none now, and looks for one; the last error says why */
	WEFT_CONTROL_SESSION_ENDED, /* what the session owned is gone; the next change opens another */
	/* All members here are of a cluster that was founded anew, or recovered, under the same name: its revisions mean something
	 * else. Session, calls and watches have ended for good, and only stale local reads go on. Open another connection */
	WEFT_CONTROL_OTHER_CLUSTER,
};

typedef void weft_control_event_fn(struct weft_control *control, enum weft_control_event event, void *user);

struct weft_control_opts {
	size_t size;
	const char *cluster; /* default $WEFT_CLUSTER, else "weft" */
	const char
		*member; /* only the member of this name; default: the leader if it is here, else one that hears it */
	struct weft_node *node;     /* kept until close; default: one of its own */
	struct weft_worker *worker; /* of that node; default its first */
	/* As in weft_node_opts, and the same as the node's: where the member is found, and which other users may run it */
	const char *runtime_dir;
	const uint32_t *allowed_uids; /* default $WEFT_ALLOWED_UIDS, as "998,1000" */
	unsigned int allowed_uid_count;
	bool wait_for_member;            /* weft_control_open does not fail because no member runs yet */
	weft_control_event_fn *on_event; /* may be NULL */
	void *user;
	bool sleeps_at_once; /* its own node uses WEFT_IDLE_BLOCK, which suits rare calls */
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_control_opts_init(struct weft_control_opts *opts, size_t size);

/*
 * Opens a connection and waits until it has a member; opts may be NULL. Copies. Gives. -WEFT_ECONNREFUSED (none runs here),
 * -WEFT_EACCES, -WEFT_EVERSION, -WEFT_EBUSY (it serves as many as it can), -WEFT_ETIMEDOUT, -WEFT_EINVAL, and errors of
 * weft_node_open and of a sender to the member. Thread: the worker's owner.
 */
WEFT_API int weft_control_open(const struct weft_control_opts *opts, uint64_t deadline_ns, struct weft_control **out);
/* The same without waiting: it looks for a member for as long as it takes, and calls may be made at once. Gives. Thread: the
 * worker's owner. */
WEFT_API int weft_control_open_async(const struct weft_control_opts *opts, struct weft_control **out);
/*
 * Ends it and its session. Callbacks of calls under way come before it returns; its watches and leases are gone. No thread may
 * read through it any more. Sets *control to NULL. Not inside a callback, except for
 * the application's own timers, descriptors and messages on a node that it has given. Thread: owner.
 */
WEFT_API void weft_control_close(struct weft_control **control);

/* Borrowed until close. Thread: any. */
WEFT_API struct weft_node *weft_control_node(const struct weft_control *control);
WEFT_API struct weft_worker *weft_control_worker(const struct weft_control *control);
WEFT_API void *weft_control_user(const struct weft_control *control);
/* The name of its member; NULL while it has none. Borrowed until the worker's next turn. Thread: owner. */
WEFT_API const char *weft_control_member(const struct weft_control *control);
/* That member's setting `grace`; 0 while it has no member, or if the member is too old to say. Thread: owner. */
WEFT_API uint64_t weft_control_grace_ns(const struct weft_control *control);
/*
 * Lends a descriptor, for a child that cleans up if this process is killed: the session, with its locks and names, then lasts until
 * all copies are closed. Call it before the first change or registration. The descriptor must not be read. It is close-on-exec and
 * close-on-fork: start that child with weft_fork_inheriting or posix_spawn. -WEFT_EINVAL (too late), -WEFT_EMFILE. Thread: owner.
 */
WEFT_API int weft_control_hold_session(struct weft_control *control, int *fd);
/* The name of the network that registrations and routes use: $WEFT_MEMBER, else the first that its member shares. NULL if that
 * shares none, or there has been no member yet. Borrowed until the worker's next turn. Thread: owner. */
WEFT_API const char *weft_control_shared_network(const struct weft_control *control);
/* Whether that network's traffic is encrypted, so that a node needs credentials for it. Thread: owner. */
WEFT_API bool weft_control_shared_network_is_secure(const struct weft_control *control);

/*
 * What the member's access rules say about a request that does not pass through it, such as one on a direct link. Uses the
 * request's member, uid (or WEFT_ACCESS_SELF), resource, name and is_write. It never waits and needs no leader: an answer is kept,
 * and refreshed when it is used after a second. Returns 0, at once if there are no rules; -WEFT_EACCES; -WEFT_EAGAIN (the member
 * is being asked: turn the worker and call again); -WEFT_EINVAL, -WEFT_ENOMEM. Borrows. Thread: owner.
 */
WEFT_API int weft_control_authorize(struct weft_control *control, const struct weft_access_request *request);

typedef void weft_control_done_fn(int status, void *user);

/*
 * Ends when the member has all that was committed anywhere before this call: a local read after it is linearizable. Keeps user.
 * Thread: owner.
 */
WEFT_API int weft_control_sync(struct weft_control *control, uint64_t deadline_ns);
WEFT_API int weft_control_sync_async(struct weft_control *control, uint64_t deadline_ns, weft_control_done_fn *done,
				     void *user);

WEFT_END_DECLS

#endif
