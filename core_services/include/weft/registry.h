/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry: which processes of the cluster stand for which names, and how they are (docs/guide/registry.md). In libweft-control.so.
 * The rules and errors of weft/control.h hold for each call with a deadline; weft/route.h sends to a name.
 *
 * A name is "NAMESPACE/NAME", or "NAME" in the namespace "default"; each part is 1 to 64 of [A-Za-z0-9._-], else -WEFT_EINVAL. A
 * shared name has any number of instances, as a service has; a unique name has one, its owner. An instance belongs to the
 * session of a connection, which has at most one under each name, and goes when that ends. A scope is a name, "NAMESPACE/", or NULL
 * for all. Texts are borrowed for the call, and what a callback gets for the callback.
 */
#ifndef WEFT_REGISTRY_H
#define WEFT_REGISTRY_H

#include <weft/control.h>
#include <weft/instance.h>

WEFT_BEGIN_DECLS

/* ---- registering ---- */

#define WEFT_REGISTRATIONS_MAX 1024 /* of one connection */

enum weft_registration_event {
	WEFT_REGISTRATION_CHANGED, /* its conditions: somebody drains it, or its probe passes or fails */
	/* The session has ended though the process lives. A unique name may be another's already, and is not taken again */
	WEFT_REGISTRATION_LOST,
	WEFT_REGISTRATION_REGAINED, /* a shared name has come back by itself, with a new token */
};

typedef void weft_registration_fn(enum weft_registration_event event, const struct weft_instance *instance, void *user);

/* Followed by milliseconds, a tag of a unique name whose owner may act for that long after it last saw its token. If its host
 * fails, the name passes on only after that time. */
#define WEFT_DOUBT_TAG "weft.doubt="

/* Texts are printable ASCII, at most 255 bytes. */
struct weft_register_opts {
	size_t size;
	bool unique;
	bool standby;     /* while the name is taken the call waits, instead of -WEFT_EEXIST */
	const char *peer; /* "NODE" or "NODE/WORKER" that routes send to; "": none. Default: the connection's node */
	/* "NET:ADDRESS+..." of that node, for other machines. Default: where it listens, if it is the connection's, which joins
	 * the network that the member shares unless it has a listen option. "member:" stands for that network's address */
	const char *addresses;
	const char *endpoint;      /* for callers to read, such as a channel's name or a URL */
	const char *capabilities;  /* "a,b": what it can do */
	const char *tags;          /* "canary,version=2": what else tells it from others */
	uint32_t weight;           /* 1 to 65535; default 100 */
	uint32_t load_max;         /* with more load it is WEFT_OVERLOADED; default 0: never */
	uint64_t load_interval_ns; /* between two reports of load, at least 10 ms; default 1 s */
	/* A channel of the peer, to which its member sends an empty request again and again: a reply passes; an error, or none in
	 * time, fails. Default: no probe */
	const char *probe;
	uint64_t probe_interval_ns, probe_timeout_ns; /* 10 ms to 10 minutes; default 1 s each */
	uint32_t probe_failures;                      /* in a row make it WEFT_UNHEALTHY, until one passes; default 3 */
	weft_registration_fn *on_event;               /* may be NULL */
	void *user;
	/* Never keeps a token: -WEFT_EEXIST at once if this connection has registered the name, and an instance that it is still
	 * unregistering is removed first */
	bool new_instance;
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_register_opts_init(struct weft_register_opts *opts, size_t size);

/* instance: what was registered; with -WEFT_EEXIST, who has the name; else NULL. */
typedef void weft_registry_done_fn(int status, const struct weft_instance *instance, void *user);

/*
 * Registers this process; opts, out and done may be NULL. Copies. Doing it again keeps the token, and changes what opts changes.
 * An owner that is dead is replaced. -WEFT_EEXIST, after 100 ms in which the other might have been found dead: *out, written also
 * then, and the last error say who it is. -WEFT_EINVAL, -WEFT_ENOSPC, -WEFT_EQUOTA, -WEFT_ECANCELED (by a later call for the name).
 * If a first registration gets through after its call has failed, it is taken back. Thread: owner.
 */
WEFT_API int weft_registry_register(struct weft_control *control, const char *name,
				    const struct weft_register_opts *opts, uint64_t deadline_ns,
				    struct weft_instance *out);
WEFT_API int weft_registry_register_async(struct weft_control *control, const char *name,
					  const struct weft_register_opts *opts, uint64_t deadline_ns,
					  weft_registry_done_fn *done, void *user);
/* No error if it is not registered. No event comes after the call, and it goes on after a timeout. Thread: owner. */
WEFT_API int weft_registry_unregister(struct weft_control *control, const char *name, uint64_t deadline_ns);
WEFT_API int weft_registry_unregister_async(struct weft_control *control, const char *name, uint64_t deadline_ns,
					    weft_registry_done_fn *done, void *user);

/*
 * Says how busy this process is, in a unit that the name's instances agree on. Call it at will: the latest is passed on, if it
 * is news, once in load_interval_ns. -WEFT_ENOENT. Thread: owner.
 */
WEFT_API int weft_registry_report_load(struct weft_control *control, const char *name, uint32_t load);

/*
 * Begins or ends the draining of any process's instance, or for token 0 of all that the name has now. It stays registered and
 * finishes what it has, but is not picked. done may be NULL. -WEFT_ENOENT. Thread: owner.
 */
WEFT_API int weft_registry_drain(struct weft_control *control, const char *name, uint64_t token, bool draining,
				 uint64_t deadline_ns);
WEFT_API int weft_registry_drain_async(struct weft_control *control, const char *name, uint64_t token, bool draining,
				       uint64_t deadline_ns, weft_control_done_fn *done, void *user);

/* ---- finding ---- */

/* Which instances count. NULL, or all zero: those that are available. */
struct weft_filter {
	const char *capabilities, *tags; /* "a,b": it must have all of them */
	unsigned int tolerated;          /* weft_condition bits that it may have */
	/* What the member knew last will do, instead of -WEFT_ESTALE, when it hears no leader, has ended or stands still */
	bool allow_stale;
};

/*
 * The owner of a unique name, or the oldest instance of a shared one. Reads the member's memory, with no system call, lock or
 * allocation; after weft_control_sync it is linearizable. Copies; *out is garbage after an error. -WEFT_ENOENT (the last error says
 * whether there is none or none fits), -WEFT_ESTALE, -WEFT_EAGAIN (changes overtook it again and again), -WEFT_EPROTO. Thread: any.
 */
WEFT_API int weft_registry_lookup(struct weft_control *control, const char *name, const struct weft_filter *filter,
				  struct weft_instance *out);
/* The same by the picker's policy; keep a picker for each name. -WEFT_EINVAL for WEFT_PICK_LEAST_OUTSTANDING, which only a route
 * knows. Thread: any, with a picker of its own. */
WEFT_API int weft_registry_pick(struct weft_control *control, const char *name, const struct weft_filter *filter,
				struct weft_picker *picker, struct weft_instance *out);
/* How many instances of a name fit, in the same way; none is no error. Thread: any. */
WEFT_API int weft_registry_count(struct weft_control *control, const char *name, const struct weft_filter *filter,
				 unsigned int *out);
/* The tokens of those, oldest first; tokens has room for WEFT_INSTANCES_MAX. Thread: any. */
WEFT_API int weft_registry_tokens(struct weft_control *control, const char *name, const struct weft_filter *filter,
				  uint64_t *tokens, unsigned int *count);
/* As weft_registry_lookup, for the instance with this token, whatever its conditions. Thread: any. */
WEFT_API int weft_registry_get(struct weft_control *control, const char *name, uint64_t token,
			       struct weft_instance *out);
/* Waits until weft_registry_lookup finds one; out may be NULL. Thread: owner. */
WEFT_API int weft_registry_wait(struct weft_control *control, const char *name, const struct weft_filter *filter,
				uint64_t deadline_ns, struct weft_instance *out);

/* Returns 0 to go on; anything else ends the call with that status. */
typedef int weft_instance_fn(const struct weft_instance *instance, void *user);
/*
 * Hands `each` the instances of a scope that fit, by name and age, all as they were at one revision, and counts them. each and count
 * may be NULL. -WEFT_ESTALE, -WEFT_ECOMPACTED (half-way: list again). Thread: owner.
 */
WEFT_API int weft_registry_list(struct weft_control *control, const char *scope, const struct weft_filter *filter,
				uint64_t deadline_ns, weft_instance_fn *each, void *user, size_t *count);

/* ---- watching ---- */

enum weft_registry_event {
	WEFT_REGISTRY_ADDED,
	WEFT_REGISTRY_CHANGED,
	WEFT_REGISTRY_REMOVED, /* unregistered, or replaced for being dead */
	WEFT_REGISTRY_EXPIRED, /* removed with its session */
	WEFT_REGISTRY_SYNCED,  /* all that was there at the beginning has been told as added */
	/* It has fallen behind what the cluster remembers, and begins anew: who is not added again until it is synced has gone */
	WEFT_REGISTRY_RESET,
};

struct weft_registry_watch;
/* instance is NULL with the last two events; of one that has gone, it is what that was last. */
typedef void weft_registry_watch_fn(enum weft_registry_event event, const struct weft_instance *instance,
				    uint64_t revision, void *user);

/*
 * Tells what a scope has, and then each change, once and in order, whatever becomes of members. While its member hears no leader
 * it is silent. Does not wait. Keeps user. Gives; it goes with the connection at the latest. -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_registry_watch(struct weft_control *control, const char *scope, weft_registry_watch_fn *on_event,
				 void *user, struct weft_registry_watch **out);
/* The same for one instance of a name: changes of the others do not wake this process. Gives. Thread: owner. */
WEFT_API int weft_registry_watch_instance(struct weft_control *control, const char *name, uint64_t token,
					  weft_registry_watch_fn *on_event, void *user,
					  struct weft_registry_watch **out);
/* Also inside a callback. None comes after. Sets *watch to NULL. Thread: owner. */
WEFT_API void weft_registry_watch_close(struct weft_registry_watch **watch);

WEFT_END_DECLS

#endif
