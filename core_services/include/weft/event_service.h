/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service behind weft/events.h, for a program that runs a member itself; weftd runs one. It stores the events of its host, and
 * reads those of others over the mesh. In libweft-telemetry.so.
 */
#ifndef WEFT_EVENT_SERVICE_H
#define WEFT_EVENT_SERVICE_H

#include <weft/access.h>
#include <weft/events.h>
#include <weft/mesh.h>
#include <weft/value.h>

WEFT_BEGIN_DECLS

#define WEFT_EVENT_MESH_SERVICE 4

struct weft_event_service;

struct weft_event_service_opts {
	size_t size;
	size_t memory_bytes; /* 8 MiB to 1 GiB, taken as it fills. Default (0): 64 MiB */
	const char *dir;     /* where events are also written; it is created. Default: they are only in memory */
	weft_authorize_fn *authorize; /* asked about WEFT_RESOURCE_EVENT; default: all is allowed */
	void *authorize_user;         /* kept */
};

/*
 * Loads the events in dir, and serves programs on worker, which is attached to the member's node as
 * WEFT_MEMBERS_WORKER. opts may be NULL. Copies its arguments. The caller owns the result. Errors: -WEFT_EINVAL,
 * -WEFT_ENOMEM, -WEFT_EBUSY (the directory is in use), -WEFT_EVERSION, and errors of the file system. Thread: owner of
 * worker.
 */
WEFT_API int weft_event_service_open(struct weft_node *node, struct weft_worker *worker,
				     const struct weft_event_service_opts *opts, struct weft_event_service **out);
/* Closes the service. Waits until the files are written. Sets *service to NULL. Do not call it inside a callback.
 * Thread: owner. */
WEFT_API void weft_event_service_close(struct weft_event_service **service);
/* Attaches the service to a mesh. Keeps mesh, which is on the same worker; pass NULL before closing that.
 * Errors: -WEFT_EEXIST. Thread: owner. */
WEFT_API int weft_event_service_attach(struct weft_event_service *service, struct weft_mesh *mesh);
/*
 * Returns -WEFT_EAGAIN while subscribers are still fetching its events. Call it between turns before leaving the mesh, with a time
 * limit. Thread: owner.
 */
WEFT_API int weft_event_service_hand_over(struct weft_event_service *service);

/* Stores an event of the member's own, of any type. Copies its arguments. Errors: -WEFT_EINVAL, -WEFT_EMSGSIZE.
 * Thread: owner. */
WEFT_API int weft_event_service_emit(struct weft_event_service *service, const struct weft_event *event);
/*
 * Applies these rules (docs/observe/events.md) to the events of all hosts from now on; NULL stops that. An unchanged rule keeps its
 * partial matches. Only one member of a cluster should apply rules at a time.
 * Copies its arguments. After -WEFT_EINVAL or -WEFT_ENOMEM it applies none.
 * Thread: owner.
 */
WEFT_API int weft_event_service_set_rules(struct weft_event_service *service, const struct weft_value *rules);

WEFT_END_DECLS

#endif
