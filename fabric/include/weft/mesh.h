/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member of an overlay, on a worker of a node. weftd runs one; a program can run its own. The member has the node's
 * name. Callbacks come from the worker's turn, and from inside the calls that say "Not inside a callback". A callback
 * may make all other calls.
 */
#ifndef WEFT_MESH_H
#define WEFT_MESH_H

#include <weft/node.h>
#include <weft/overlay.h>

WEFT_BEGIN_DECLS

struct weft_mesh;

struct weft_mesh_opts {
	size_t size;
	const char *cluster; /* default $WEFT_CLUSTER, else "weft" */
	uint64_t cluster_id; /* tells clusters with one name apart; members ignore those with another. Default 0 */
	/* The name under which every member has attached its worker (weft_attach). Default none: the node's only worker */
	const char *worker_name;
	const char *advertise;      /* "NET:ADDRESS+...": where others reach it; default: where the node listens */
	const char *zone;           /* default none */
	const char *topology;       /* until it learns of a switch; default "hyparview" */
	uint64_t probe_interval_ns; /* the failure detector's other times follow from it; 0: the default */
};

/* Sets opts to the defaults. Thread: any. */
WEFT_API void weft_mesh_opts_init(struct weft_mesh_opts *opts, size_t size);
/* Starts an overlay of one member; opts may be NULL. Copies its arguments. The caller owns the result.
 * Errors: -WEFT_EINVAL, -WEFT_EEXIST (the node has one), -WEFT_ENOMEM. Thread: owner of worker. */
WEFT_API int weft_mesh_open(struct weft_node *node, struct weft_worker *worker, const struct weft_mesh_opts *opts,
			    struct weft_mesh **out);
/* Closes the member at once. Without weft_mesh_leave, others will find it dead. Sets *mesh to NULL. Do not call it
 * inside a callback. Thread: owner. */
WEFT_API void weft_mesh_close(struct weft_mesh **mesh);

/*
 * Joins through any member, in the background: "NET:ADDRESS", "NAME=NET:ADDRESS+..." or the NAME of a node on this
 * host. Copies its arguments. Errors: -WEFT_EINVAL, -WEFT_ENOMEM, -WEFT_ENOSPC (256 seeds without a name have not
 * answered). Do not call it inside a callback. Thread: owner.
 */
WEFT_API int weft_mesh_join(struct weft_mesh *mesh, const char *seed);
/* Sends what it has accepted and tells the others that it leaves. Call it between turns until it returns 0 instead
 * of -WEFT_EAGAIN, then close. Do not call it inside a callback. Thread: owner. */
WEFT_API int weft_mesh_leave(struct weft_mesh *mesh);

/* Calls visit for each member in the table, this one included. Borrows user. Thread: owner. */
WEFT_API void weft_mesh_members(const struct weft_mesh *mesh, weft_overlay_member_fn *visit, void *user);
/* Calls visit for that member. False: it is not in the table. Borrows user. Thread: owner. */
WEFT_API bool weft_mesh_find(const struct weft_mesh *mesh, uint64_t member, weft_overlay_member_fn *visit, void *user);
/* Returns why the last attempt to connect to a member or seed failed; 0 if it did not, or none was made lately.
 * Errors: -WEFT_ENOENT: its node runs, but has no worker named worker_name. Thread: owner. */
WEFT_API int weft_mesh_link_error(const struct weft_mesh *mesh, uint64_t member);

enum weft_mesh_host_state {
	WEFT_MESH_REACHABLE,
	WEFT_MESH_UNREACHABLE, /* it is suspect, dead, stopped or not yet heard of, for less than the grace time */
	WEFT_MESH_GONE,        /* for longer. It may still return with what it has on disk */
};

/* A host of the roster. Read-only, and borrowed for the callback that gets it. Fields may be added at the end. */
struct weft_mesh_host {
	uint64_t id;
	const char *name;
	enum weft_mesh_host_state state;
	bool has_stopped; /* gracefully */
};
typedef void weft_mesh_host_fn(const struct weft_mesh_host *host, void *user);

/* Names the hosts that belong to the cluster, instead of those of the last call. Copies its arguments. A member that
 * is not among them takes its name from no other live process. Errors: -WEFT_EINVAL, -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_mesh_set_roster(struct weft_mesh *mesh, const char *const *names, size_t count, uint64_t grace_ns);
/*
 * Calls visit for each host that an answer about all hosts must cover: this one, the named ones, and other members until they
 * leave or are gone. Hosts that are excluded or run no overlay are left out. Without weft_mesh_set_roster, the grace time is 5 s,
 * and a dead member counts for as long as it is in the table. Borrows user. Thread: owner.
 */
WEFT_API void weft_mesh_roster(const struct weft_mesh *mesh, weft_mesh_host_fn *visit, void *user);

#define WEFT_MESH_AVOIDED_MAX 8
/*
 * For duration_ns, routes messages around the direct links to these members, instead of those of the last call. A link
 * is still used if no other route is found, and by probes and broadcasts. Copies its arguments. Errors: -WEFT_EINVAL
 * (too many). Do not call it inside a callback. Thread: owner.
 */
WEFT_API int weft_mesh_avoid(struct weft_mesh *mesh, const uint64_t *members, size_t count, uint64_t duration_ns);

/*
 * Shuts these members out, instead of those of the last call: nothing is sent to them, and their frames and relayed
 * messages are dropped. Once all others do so, they count as dead. Copies its arguments. Errors: -WEFT_ENOMEM. Do not
 * call it inside a callback. Thread: owner.
 */
WEFT_API int weft_mesh_exclude(struct weft_mesh *mesh, const uint64_t *members, size_t count);

/* Changes the topology of all members. The highest version wins; 0 is one more than the highest known. Copies its
 * arguments. Errors: -WEFT_EINVAL, -WEFT_ENOMEM. Do not call it inside a callback. Thread: owner. */
WEFT_API int weft_mesh_switch(struct weft_mesh *mesh, const char *topology, uint64_t version);
/* Returns the topology in force, borrowed until the worker's next turn or weft_mesh_switch. It is settled when this
 * member has the neighbours that it asks for. Thread: owner. */
WEFT_API const char *weft_mesh_topology(const struct weft_mesh *mesh, uint64_t *version, bool *is_settled);
/* Copies size bytes of the counters; pass sizeof *out. Thread: owner. */
WEFT_API void weft_mesh_stats(const struct weft_mesh *mesh, struct weft_overlay_stats *out, size_t size);

/* What a service is told; each may be NULL. Fields may be added at the end. */
struct weft_mesh_service {
	size_t size;
	weft_overlay_message_fn *on_message;
	weft_overlay_member_fn *on_member; /* each change after what weft_mesh_members shows now */
	void (*on_writable)(void *user);   /* after -WEFT_EAGAIN: try again */
	/* count messages to that member, of any service, are given up; they may or may not have arrived */
	void (*on_undelivered)(uint64_t member, uint64_t count, void *user);
	void *user;
	weft_overlay_route_fn *on_route; /* the result of weft_mesh_ping */
};
/* Attaches a service to a number below WEFT_OVERLAY_SERVICES; NULL detaches it. Copies its arguments.
 * Errors: -WEFT_EINVAL, -WEFT_EEXIST. Thread: owner. */
WEFT_API int weft_mesh_serve(struct weft_mesh *mesh, unsigned int service, const struct weft_mesh_service *calls);

/*
 * Sends to another member, through relays if need be: once and in order, or on_undelivered follows. Copies its
 * arguments. Errors: -WEFT_EAGAIN, -WEFT_EMSGSIZE, -WEFT_EUNREACHABLE (it is dead, gone or unknown), -WEFT_ENOMEM.
 * Thread: owner.
 */
WEFT_API int weft_mesh_send(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data,
			    size_t len_bytes);
/* Sends to all other members: once, and in order with this member's other broadcasts. Copies its arguments.
 * Errors: -WEFT_EAGAIN, -WEFT_EMSGSIZE, -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_mesh_broadcast(struct weft_mesh *mesh, unsigned int service, const void *data, size_t len_bytes);
/* Measures a round trip on the route that messages to the member take. The service's on_route follows once, with the
 * cookie, which is below 2^56. Errors: -WEFT_EAGAIN, -WEFT_EUNREACHABLE, -WEFT_EINVAL. Thread: owner. */
WEFT_API int weft_mesh_ping(struct weft_mesh *mesh, uint64_t member, unsigned int service, uint64_t cookie);

WEFT_END_DECLS

#endif
