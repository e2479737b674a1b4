/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The overlay's driver on a real node: it supplies the clock, one timer and the links.
 */
#ifndef WEFT_MESH_MESH_H
#define WEFT_MESH_MESH_H

#include "overlay/overlay.h"

#include <weft/mesh.h>
#include <weft/receive.h>
#include <weft/trace.h>
#include <weft_internal/hash_table.h>
#include <weft_internal/mesh_services.h>
#include <weft_internal/metrics.h>

#define MESH_ADDRESSES_MAX 255
#define MESH_SERVICE_SLOTS (WEFT_OVERLAY_SERVICES + WEFT__MESH_EXTENDED_COUNT)
#define MESH_TRACESTATES 256

struct mesh_roster {
	struct weft_hash_table by_id;
	struct weft_list entries;
	uint64_t version; /* counts the lists that were set */
	uint64_t grace_ns;
};

struct weft_mesh {
	struct weft__overlay overlay;
	struct weft_node *node;
	struct weft_worker *worker;
	uint32_t uid; /* of this process */
	char worker_name[WEFT_NAME_MAX + 1];
	struct weft_channel *channels[OVERLAY_CLASS_COUNT];
	struct weft_mesh_service services[MESH_SERVICE_SLOTS];
	unsigned int callback_depth;
	const struct weft_rx *rx; /* the frame that the overlay is handling, or NULL */

	struct weft_timer timer;
	uint64_t deadline_ns; /* of peers and seeds; the overlay has its own */

	struct weft_hash_table peers_by_id;
	struct weft_list peers;
	struct weft_list seeds; /* addresses whose member has not told its name yet */
	unsigned int seed_count;
	uint64_t *excluded; /* sorted */
	size_t excluded_count;
	struct mesh_roster roster;

	struct weft_sampler sampler;
	struct weft__overlay_metrics *metrics; /* NULL until it is sampled */

	uint8_t inbound[OVERLAY_FRAME_MAX], outbound[OVERLAY_FRAME_MAX];
	uint8_t traced[WEFT_OVERLAY_MESSAGE_MAX]; /* or a message of an extended service, with its prefix */
	struct mesh_tracestate {
		struct weft_trace_context context;
		uint64_t origin;
		uint64_t missed; /* reported with the tracestate, but meant for its message */
		bool is_broadcast;
	} tracestates[MESH_TRACESTATES]; /* that await their message, oldest first */
	size_t tracestate_count;
	uint64_t tracestate_sent; /* identifies the one whose message was refused */
};

/* Before and after each input to the overlay: they set its time, and the timer. */
void weft__mesh_begin(struct weft_mesh *mesh);
void weft__mesh_end(struct weft_mesh *mesh);

/* Asks for the ticks below at time_ns or earlier. They renew their requests each time. */
static inline void weft__mesh_wake_at(struct weft_mesh *mesh, uint64_t time_ns)
{
	if (time_ns < mesh->deadline_ns)
		mesh->deadline_ns = time_ns;
}

/* As weft__overlay_io.send. */
int weft__mesh_peers_send(void *user, uint64_t to, enum weft__overlay_class class, const struct iovec *iov,
			  unsigned int iov_count);
/* The member has sent a frame, so it is worth connecting to at once. */
void weft__mesh_peers_heard(struct weft_mesh *mesh, const char *name);
void weft__mesh_peers_restarted(struct weft_mesh *mesh, const struct weft_overlay_member *member);
int weft__mesh_peers_exclude(struct weft_mesh *mesh, const uint64_t *members, size_t count);
bool weft__mesh_excludes(const struct weft_mesh *mesh, uint64_t member);
void weft__mesh_peers_tick(struct weft_mesh *mesh);
void weft__mesh_peers_close(struct weft_mesh *mesh);

void weft__mesh_roster_update(struct weft_mesh *mesh, const struct weft_overlay_member *member);
void weft__mesh_roster_close(struct weft_mesh *mesh);

int weft__mesh_seeds_add(struct weft_mesh *mesh, const char *text);
void weft__mesh_seeds_tick(struct weft_mesh *mesh);
void weft__mesh_seeds_close(struct weft_mesh *mesh);

/* Sends a message with its trace context, if it has one. to NULL: broadcasts it. */
int weft__mesh_send(struct weft_mesh *mesh, const uint64_t *to, unsigned int service, const void *data,
		    size_t len_bytes);
/* Hands the content of a message of WEFT__MESH_TRACE to deliver, within its context and span. */
void weft__mesh_receive_traced(struct weft_mesh *mesh, struct weft_overlay_message message,
			       weft_overlay_message_fn *deliver);
weft_overlay_message_fn weft__mesh_on_relay;

bool weft__mesh_sample(void *user);

/* Fills in the callbacks that lead to the services. */
void weft__mesh_services_io(struct weft__overlay_io *io);
/* The member is no longer excluded. Its relayed messages were acknowledged and dropped, so this reports a loss. */
void weft__mesh_services_readmit(struct weft_mesh *mesh, uint64_t id);
/* As weft_mesh_send, but over existing links, and without a trace context. */
int weft__mesh_send_control(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data,
			    size_t len_bytes);
/* As weft_mesh_send, but ahead of other messages where there is a direct link. It may be lost or reordered without a report. */
int weft__mesh_send_priority(struct weft_mesh *mesh, uint64_t member, unsigned int service, const void *data,
			     size_t len_bytes);

#endif
