/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Broadcast by Plumtree, with repair: once, and in order for each origin.
 */
#ifndef WEFT_OVERLAY_BROADCAST_H
#define WEFT_OVERLAY_BROADCAST_H

#include "overlay/membership.h"

struct weft__broadcast;

/* -WEFT_ENOMEM. Keeps context and membership. */
int weft__broadcast_open(struct weft__overlay_context *context, const struct weft__membership *membership,
			 struct weft__broadcast **out);
void weft__broadcast_close(struct weft__broadcast **broadcast);

/* False: the frame is malformed. */
bool weft__broadcast_receive(struct weft__broadcast *broadcast, struct weft__overlay_frame *frame);
void weft__broadcast_tick(struct weft__broadcast *broadcast);
void weft__broadcast_link_down(struct weft__broadcast *broadcast, uint64_t id);
void weft__broadcast_writable(struct weft__broadcast *broadcast, uint64_t id);
void weft__broadcast_neighbour_up(struct weft__broadcast *broadcast, uint64_t id);
void weft__broadcast_neighbour_down(struct weft__broadcast *broadcast, uint64_t id);
void weft__broadcast_member_gone(struct weft__broadcast *broadcast, uint64_t id);
/* Whether all that the application has sent is acknowledged or given up. */
bool weft__broadcast_is_drained(const struct weft__broadcast *broadcast);

/* As weft_mesh_broadcast. */
int weft__broadcast_send(struct weft__broadcast *broadcast, unsigned int service, const void *data, size_t len_bytes);

#endif
