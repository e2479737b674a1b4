/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a service of weftd implements (docs/internals/services.md). service_table.c lists the services.
 */
#ifndef WEFTD_SERVICE_H
#define WEFTD_SERVICE_H

#include "runtime/config.h"

#include <jansson.h>
#include <weft/cpuset.h>
#include <weft/mesh.h>

/* What catch_up returns while it can only wait for the member or for other hosts. Any other reason is shown instead. */
extern const char service_joining[];

/* What all services share. */
struct service_context {
	const struct service_config *config;
	struct weft_node *node;
	struct weft_member *member;            /* the runner's */
	struct queries *queries;               /* add kinds in init */
	struct host_query_sources *host_query; /* from the first open on */

	_Atomic bool has_saved_peers; /* publishers know without weftd that the cluster has other hosts; relaxed */

	/*
	 * For bulk data. Peers reach them as MEMBER/data0, MEMBER/data1 and so on. They run from before init until after close. The
	 * overlay's thread may wait for them (weft_work_call), but they never wait for it. Their callbacks must be short: they also
	 * forward the packets of this host's programs, of Raft and of the failure detector.
	 */
	struct weft_worker *data_workers[DATA_WORKERS_MAX];
	unsigned int data_worker_count; /* at least 1 */
	const struct weft_cpuset
		*pool_cpus; /* for threads that hash and allocate; the control cores only if no other is left */

	/* The overlay thread's. */
	struct weft_worker *worker;
	/* One thread for what would block this one. Submit from open on; all jobs have completed before the first close. */
	struct job_pool *jobs;
	struct weft_mesh *mesh; /* from attach to detach */
	json_t *raft_members;   /* "addresses" and "has_overlay" by name; NULL until they are known */
	bool (*on_plain_pins)(bool has_any, void *user); /* false while it records that; set in init, or NULL */
	void *plain_pins_user;
	bool has_last_copy; /* set in hand_over if no other host has confirmed some data; `weft leave` then keeps it */
};

struct weftd_service {
	struct service_context *context;
	void *state; /* state_bytes, zeroed at first */
};

/* Each callback may be NULL. init, update, stop and fini run on the runner, and the others on the overlay's thread. */
struct service_ops {
	size_t state_bytes;

	/* Before the overlay's thread starts. After an error weftd exits, without calling this service's fini. */
	int (*init)(struct weftd_service *service);
	/* Starts to serve this host. After an error weftd exits, without calling this service's close. */
	int (*open)(struct weftd_service *service);
	/* The member has joined a cluster, and there is a mesh. After an error weftd reports attach_failure and goes on. */
	int (*attach)(struct weftd_service *service);
	struct {
		const char *component, *consequence; /* for the log */
		const char *subject;                 /* of the problem */
	} attach_failure;
	/* Why weftd is not ready yet, as a static string, or NULL. Called until all services return NULL at once. */
	const char *(*catch_up)(struct weftd_service *service, bool is_member_serving);
	/* All services have caught up. */
	void (*ready)(struct weftd_service *service);

	/* Within 100 ms of a change in the store, at least every 250 ms, and when the member's phase changes. */
	void (*update)(struct weftd_service *service);
	/* A reload has changed the access rules. */
	void (*reload)(struct weftd_service *service);

	/* weftd begins to stop, and no update follows. */
	void (*stop)(struct weftd_service *service);
	/* Passes on what only this host has, and may turn the worker. Called between turns until it returns true. */
	bool (*hand_over)(struct weftd_service *service);
	bool waits_for_subscribers; /* in hand_over; all such services share one time limit */
	/* All have handed over, and the mesh is about to tell the other hosts that it leaves. */
	void (*leave)(struct weftd_service *service);
	/* The mesh is about to close: weftd stops, or the member has left its cluster. Also follows a failed attach. */
	void (*detach)(struct weftd_service *service);
	void (*close)(struct weftd_service *service);
	/* After the overlay's thread has ended. */
	void (*fini)(struct weftd_service *service);
};

#endif
