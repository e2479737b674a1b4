/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Messages to one member, relayed if need be: once and in order, or the sender is told.
 */
#ifndef WEFT_OVERLAY_ROUTER_H
#define WEFT_OVERLAY_ROUTER_H

#include "overlay/membership.h"

struct weft__router;

/* -WEFT_ENOMEM. Keeps context and membership. */
int weft__router_open(struct weft__overlay_context *context, const struct weft__membership *membership,
		      struct weft__router **out);
void weft__router_close(struct weft__router **router);

/* False: the frame is malformed. */
bool weft__router_receive(struct weft__router *router, struct weft__overlay_frame *frame);
void weft__router_tick(struct weft__router *router);
void weft__router_link_down(struct weft__router *router, uint64_t id);
void weft__router_writable(struct weft__router *router, uint64_t id);
void weft__router_neighbour_up(struct weft__router *router, uint64_t id);
void weft__router_neighbour_down(struct weft__router *router, uint64_t id);
void weft__router_member_gone(struct weft__router *router, uint64_t id);
/* Whether all that the application has sent is acknowledged or given up. */
bool weft__router_is_drained(const struct weft__router *router);
/* This member has left: reports what is still unacknowledged, and accepts nothing more. */
void weft__router_stop(struct weft__router *router);

/* As weft_mesh_avoid. */
int weft__router_avoid(struct weft__router *router, const uint64_t *ids, size_t count, uint64_t duration_ns);
/* As weft_mesh_send. */
int weft__router_send(struct weft__router *router, uint64_t to, unsigned int service, const void *data,
		      size_t len_bytes);
/* The same over existing links, for rare messages that may go to any member. It opens a link only if those fail. */
int weft__router_send_control(struct weft__router *router, uint64_t to, unsigned int service, const void *data,
			      size_t len_bytes);
/* At most once, ahead of routed messages. -WEFT_EUNREACHABLE without a direct link, -WEFT_EAGAIN. */
int weft__router_send_datagram(struct weft__router *router, uint64_t to, unsigned int service, const void *data,
			       size_t len_bytes);
/* Measures a round trip on the route that messages take; io.on_route follows, once. -WEFT_EUNREACHABLE, -WEFT_EAGAIN. */
int weft__router_ping(struct weft__router *router, uint64_t to, uint64_t cookie);
/* How much longer than usual control messages may take, because of overload or many changes of links. */
uint64_t weft__router_lag_ns(const struct weft__router *router);
/* Whether that process is known to flood its links, as those of version 0.3.0 and later do. */
bool weft__router_has_link_state(const struct weft__router *router, uint64_t id, uint64_t boot_id);
/* Whether frames may be sent straight to this member. */
bool weft__route_may_use(const struct weft__router *router, uint64_t id);

#endif
