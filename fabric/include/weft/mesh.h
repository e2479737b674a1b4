/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member of an overlay, on a worker of a node. weftd runs one; a program can run its own. The member has the node's name.
 * Callbacks come only from the worker's turn, never from inside these calls, and may make any of them but weft_mesh_close.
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
	const char
		*worker_name;  /* of the worker that all members run on, as in "NODE/NAME"; default: none, the first */
	const char *advertise; /* "NET:ADDRESS+...": where others reach it; default: where the node listens */
	const char *zone;      /* default none */
	const char *topology;  /* until it learns of a switch; default "hyparview" */
	uint64_t probe_interval_ns; /* the failure detector's other times follow from it; 0: the default */
};

/* Fills in the defaults. Thread: any. */
WEFT_API void weft_mesh_opts_init(struct weft_mesh_opts *opts, size_t size);
/* Starts an overlay of one member; opts may be NULL. Copies. Gives. -WEFT_EINVAL, -WEFT_EEXIST (the node has one),
 * -WEFT_ENOMEM. Thread: owner of worker. */
WEFT_API int weft_mesh_open(struct weft_node *node, struct weft_worker *worker, const struct weft_mesh_opts *opts,
			    struct weft_mesh **out);
/* Ends it at once; without weft_mesh_leave, others will find it dead. Sets *mesh to NULL. Thread: owner. */
WEFT_API void weft_mesh_close(struct weft_mesh **mesh);

/* Joins through any member, in the background: "NET:ADDRESS", "NAME=NET:ADDRESS+..." or the NAME of a node on this host.
 * Copies. -WEFT_EINVAL, -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_mesh_join(struct weft_mesh *mesh, const char *seed);
/* Sends what it has accepted and tells the others that it leaves. Call it between turns until it returns 0 instead of
 * -WEFT_EAGAIN, then close. Thread: owner. */
WEFT_API int weft_mesh_leave(struct weft_mesh *mesh);

/* Calls visit for each member in the table, this one included. Borrows user. Thread: owner. */
WEFT_API void weft_mesh_members(const struct weft_mesh *mesh, weft_overlay_member_fn *visit, void *user);

/* What a service is told; each may be NULL. Fields may be added at the end. */
struct weft_mesh_service {
	size_t size;
	weft_overlay_message_fn *on_message;
	weft_overlay_member_fn *on_member; /* each change after what weft_mesh_members shows now */
	void (*on_writable)(void *user);   /* after -WEFT_EAGAIN: try again */
	/* count messages to that member, of any service, are given up; they may or may not have arrived */
	void (*on_undelivered)(uint64_t member, uint64_t count, void *user);
	void *user;
};
/* Attaches a service to a number below WEFT_OVERLAY_SERVICES; NULL detaches it. Copies. -WEFT_EINVAL, -WEFT_EEXIST.
 * Thread: owner. */
WEFT_API int weft_mesh_serve(struct weft_mesh *mesh, unsigned int service, const struct weft_mesh_service *calls);

/*
 * Sends to another member, through relays if need be: once and in order, or on_undelivered follows. Copies. -WEFT_EAGAIN,
 * -WEFT_EMSGSIZE, -WEFT_EUNREACHABLE (it is dead, gone or unknown), -WEFT_ENOMEM. Thread: owner.
 */
WEFT_API int weft_mesh_send(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data,
			    size_t len_bytes);
/* Sends to all other members: once, and in order with this member's other broadcasts. Copies. -WEFT_EAGAIN, -WEFT_EMSGSIZE,
 * -WEFT_ENOMEM. Thread: owner. */
WEFT_API int weft_mesh_broadcast(struct weft_mesh *mesh, unsigned int service, const void *data, size_t len_bytes);

WEFT_END_DECLS

#endif
