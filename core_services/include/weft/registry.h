/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service registry. It records which processes of the cluster serve which names, and their health
 * (docs/guide/registry.md). In libweft-control.so. The rules and errors of weft/control.h hold for each call with a
 * deadline; weft/route.h sends to a name.
 *
 * A name is "NAMESPACE/NAME", or "NAME" in the namespace "default"; each part is 1 to 64 of [A-Za-z0-9._-], else
 * -WEFT_EINVAL. A shared name has any number of instances, like a service. A unique name has one instance, its owner.
 * An instance belongs to the session of a connection, and is removed when that session ends. A session has at most one
 * instance under each name. A scope is a name, "NAMESPACE/", or NULL for all. Strings are borrowed for the call, and a
 * callback's arguments for the callback.
 */
#ifndef WEFT_REGISTRY_H
#define WEFT_REGISTRY_H

#include <weft/channel.h>
#include <weft/control.h>
#include <weft/instance.h>

WEFT_BEGIN_DECLS

/* ---- registering ---- */

#define WEFT_REGISTRATIONS_MAX 1024 /* of one connection */

enum weft_registration_event {
	WEFT_REGISTRATION_CHANGED, /* the instance's conditions changed: it is drained, or its probe passed or failed */
	/* The session has ended although the process is running. Another process may already own a unique name, and
	 * it is not registered again */
	WEFT_REGISTRATION_LOST,
	WEFT_REGISTRATION_REGAINED, /* a shared name was registered again automatically, with a new token */
};

typedef void weft_registration_fn(enum weft_registration_event event, const struct weft_instance *instance, void *user);

/* Followed by milliseconds, a tag of a unique name whose owner may act for that long after it last saw its token. If its host
 * fails, the name passes on only after that time. */
#define WEFT_DOUBT_TAG "weft.doubt="

/* Texts are printable ASCII, at most 255 bytes. */
struct weft_register_opts {
	size_t size;
	bool unique;
	bool standby;     /* while the name is taken, wait instead of failing with -WEFT_EEXIST */
	const char *peer; /* "NODE" or "NODE/WORKER" that routes send to; "": none. Default: the connection's node */
	/* "NET:ADDRESS+..." of that node, for other hosts. Default: if it is the connection's node, its listen
	 * addresses. Without a listen option, that node joins the network that the member shares. "member:" stands
	 * for that network's address */
	const char *addresses;
	const char *endpoint;      /* for callers to read, such as a channel's name or a URL */
	const char *capabilities;  /* "a,b": what the instance can do */
	const char *tags;          /* "canary,version=2": labels that distinguish it from others */
	uint32_t weight;           /* 1 to 65535; default 100 */
	uint32_t load_max;         /* with more load it is WEFT_OVERLOADED; default 0: never */
	uint64_t load_interval_ns; /* between two reports of load, at least 10 ms; default 1 s */
	/* A channel of the peer, to which its member periodically sends an empty request. A reply passes the probe,
	 * and an error or a timeout fails it. Default: no probe */
	const char *probe;
	uint64_t probe_interval_ns, probe_timeout_ns; /* 10 ms to 10 minutes; default 1 s each */
	/* this many in a row make it WEFT_UNHEALTHY, until a probe passes; default 3 */
	uint32_t probe_failures;
	weft_registration_fn *on_event; /* may be NULL */
	void *user;
	/* Never keeps a token: -WEFT_EEXIST at once if this connection has registered the name, and an instance that it is still
	 * unregistering is removed first */
	bool new_instance;
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_register_opts_init(struct weft_register_opts *opts, size_t size);

/* instance is the registered instance, or with -WEFT_EEXIST the name's owner, and otherwise NULL. */
typedef void weft_registry_done_fn(int status, const struct weft_instance *instance, void *user);

/*
 * Registers this process; opts, out and done may be NULL. Copies its arguments. Registering again keeps the token, and
 * applies the changes in opts. A dead owner is replaced. Errors: -WEFT_EEXIST comes after 100 ms, in which the owner
 * might have been found dead; *out is written even then, and it and the last error identify the owner. Also
 * -WEFT_EINVAL, -WEFT_ENOSPC, -WEFT_EQUOTA, -WEFT_ECANCELED (by a later call for the name). If a first registration
 * succeeds after its call has failed, it is withdrawn. Thread: owner.
 */
WEFT_API int weft_registry_register(struct weft_control *control, const char *name,
				    const struct weft_register_opts *opts, uint64_t deadline_ns,
				    struct weft_instance *out);
WEFT_API int weft_registry_register_async(struct weft_control *control, const char *name,
					  const struct weft_register_opts *opts, uint64_t deadline_ns,
					  weft_registry_done_fn *done, void *user);
/* Unregister a name. It is no error if the name is not registered. No event follows the call, and the removal
 * continues after a timeout. Thread: owner. */
WEFT_API int weft_registry_unregister(struct weft_control *control, const char *name, uint64_t deadline_ns);
WEFT_API int weft_registry_unregister_async(struct weft_control *control, const char *name, uint64_t deadline_ns,
					    weft_registry_done_fn *done, void *user);

/* Reports how busy this process is, in a unit that the name's instances agree on. Call it as often as you like: the
 * latest value is forwarded once per load_interval_ns, if it has changed. Errors: -WEFT_ENOENT. Thread: owner. */
WEFT_API int weft_registry_report_load(struct weft_control *control, const char *name, uint32_t load);

/*
 * Begins or ends the draining of any process's instance, or for token 0 of all current instances of the name. A
 * draining instance stays registered and finishes its work, but is not picked. A route may use it for another second
 * while it connects to the successor. done may be NULL. Errors: -WEFT_ENOENT. Thread: owner.
 */
WEFT_API int weft_registry_drain(struct weft_control *control, const char *name, uint64_t token, bool draining,
				 uint64_t deadline_ns);
WEFT_API int weft_registry_drain_async(struct weft_control *control, const char *name, uint64_t token, bool draining,
				       uint64_t deadline_ns, weft_control_done_fn *done, void *user);

/*
 * Takes this process's instance out of service without failing a call, as before a restart. It drains the instance, and polls
 * the worker until callers have stopped and all requests on channel are answered, on every worker of its node. It waits for
 * routes to confirm the drain, but for a silent one at most 10 s or half of the time left. Then it unregisters the name.
 * Close the node afterwards, which sends the last replies. Errors: -WEFT_ENOENT (this connection has
 * not registered the name), -WEFT_ETIMEDOUT (the last error says what is left). Thread: owner, not inside a callback.
 */
WEFT_API int weft_registry_shutdown(struct weft_control *control, const char *name, struct weft_channel *channel,
				    uint64_t deadline_ns);

/* ---- finding ---- */

/* Selects instances. NULL, or all zeros, selects those that are available. */
struct weft_filter {
	const char *capabilities, *tags; /* "a,b": an instance must have all of them */
	unsigned int tolerated;          /* weft_condition bits that it may have */
	/* Accept the member's last known state, instead of -WEFT_ESTALE, if it has no leader, has exited or is
	 * stalled */
	bool allow_stale;
};

/*
 * Gets the owner of a unique name, or the oldest instance of a shared one. Reads the member's memory, with no system
 * call, lock or allocation; after weft_control_sync it is linearizable. Copies the instance to *out, which is undefined
 * after an error. Errors: -WEFT_ENOENT (the last error says whether there is none or none matches), -WEFT_ESTALE,
 * -WEFT_EAGAIN (concurrent changes kept invalidating the read), -WEFT_EPROTO. Thread: any.
 */
WEFT_API int weft_registry_lookup(struct weft_control *control, const char *name, const struct weft_filter *filter,
				  struct weft_instance *out);
/* Like weft_registry_lookup, but chooses by the picker's policy. Keep a picker for each name. Errors: -WEFT_EINVAL
 * for WEFT_PICK_LEAST_OUTSTANDING, which only a route supports. Thread: any, with a picker of its own. */
WEFT_API int weft_registry_pick(struct weft_control *control, const char *name, const struct weft_filter *filter,
				struct weft_picker *picker, struct weft_instance *out);
/* Counts the instances of a name that match the filter, in the same way. A count of 0 is no error. Thread: any. */
WEFT_API int weft_registry_count(struct weft_control *control, const char *name, const struct weft_filter *filter,
				 unsigned int *out);
/* Gets the tokens of the matching instances, oldest first. tokens must hold WEFT_INSTANCES_MAX. Thread: any. */
WEFT_API int weft_registry_tokens(struct weft_control *control, const char *name, const struct weft_filter *filter,
				  uint64_t *tokens, unsigned int *count);
/* Like weft_registry_lookup, but for the instance with this token, whatever its conditions. Thread: any. */
WEFT_API int weft_registry_get(struct weft_control *control, const char *name, uint64_t token,
			       struct weft_instance *out);
/* Waits until weft_registry_lookup finds one; out may be NULL. Thread: owner. */
WEFT_API int weft_registry_wait(struct weft_control *control, const char *name, const struct weft_filter *filter,
				uint64_t deadline_ns, struct weft_instance *out);

/* Returns 0 to continue; anything else ends the call with that status. */
typedef int weft_instance_fn(const struct weft_instance *instance, void *user);
/* Calls `each` for the instances of a scope that match, by name and age and as of one revision, and counts them.
 * each and count may be NULL. Errors: -WEFT_ESTALE, -WEFT_ECOMPACTED (after some instances; list again).
 * Thread: owner. */
WEFT_API int weft_registry_list(struct weft_control *control, const char *scope, const struct weft_filter *filter,
				uint64_t deadline_ns, weft_instance_fn *each, void *user, size_t *count);

/* ---- watching ---- */

enum weft_registry_event {
	WEFT_REGISTRY_ADDED,
	WEFT_REGISTRY_CHANGED,
	WEFT_REGISTRY_REMOVED, /* unregistered, or replaced because it was dead */
	WEFT_REGISTRY_EXPIRED, /* removed with its session */
	WEFT_REGISTRY_SYNCED,  /* all instances that existed at the start have been reported as added */
	/* The watch has fallen behind the cluster's history, and starts again. An instance that is not added again
	 * before WEFT_REGISTRY_SYNCED is gone */
	WEFT_REGISTRY_RESET,
};

struct weft_registry_watch;
/* instance is NULL with the last two events. For an instance that is gone, it is the last known state. */
typedef void weft_registry_watch_fn(enum weft_registry_event event, const struct weft_instance *instance,
				    uint64_t revision, void *user);

/*
 * Reports the instances of a scope, and then each change, once and in order, even if members fail. The watch is silent
 * while its member has no leader. Does not wait. Keeps user. The caller owns the watch, which ends with the connection
 * at the latest. Errors: -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_registry_watch(struct weft_control *control, const char *scope, weft_registry_watch_fn *on_event,
				 void *user, struct weft_registry_watch **out);
/* Like weft_registry_watch, but for one instance of a name. Changes of the others do not wake this process. The
 * caller owns the result. Thread: owner. */
WEFT_API int weft_registry_watch_instance(struct weft_control *control, const char *name, uint64_t token,
					  weft_registry_watch_fn *on_event, void *user,
					  struct weft_registry_watch **out);
/* Closes a watch, and sets *watch to NULL. It may be called inside a callback. No callback runs afterwards.
 * Thread: owner. */
WEFT_API void weft_registry_watch_close(struct weft_registry_watch **watch);

WEFT_END_DECLS

#endif
