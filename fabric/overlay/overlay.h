/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One member of an overlay, as a state machine without I/O, threads or a clock: membership, with broadcast and routing on top.
 *
 * Its driver sets context.now_ns before each input (the functions here, and the commands in the protocols' headers), and calls
 * weft__overlay_tick when context.deadline_ns has come, which any input may move forward.
 */
#ifndef WEFT_OVERLAY_OVERLAY_H
#define WEFT_OVERLAY_OVERLAY_H

#include "overlay/broadcast.h"
#include "overlay/membership.h"
#include "overlay/router.h"

struct weft__overlay {
	uint64_t sender_boot_id; /* of the latest frame received */
	struct weft__overlay_context context;
	struct weft__membership *membership;
	struct weft__broadcast *broadcast;
	struct weft__router *router;
	uint64_t drain_deadline_ns; /* 0: it is not leaving */
};

struct weft__overlay_opts {
	const char *cluster;
	uint64_t cluster_id, boot_id, seed, now_ns;
	struct weft__membership_opts membership; /* without its callbacks */
	struct weft__overlay_io io;
};

/* The overlay must not move. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__overlay_init(struct weft__overlay *overlay, const struct weft__overlay_opts *opts);
void weft__overlay_fini(struct weft__overlay *overlay);

/* A frame from the node with that name. Nothing in it is trusted, and data must not change during the call. */
void weft__overlay_receive(struct weft__overlay *overlay, const char *from, const void *data, size_t len_bytes);
void weft__overlay_tick(struct weft__overlay *overlay);
/* The link to a member broke or could not be opened: frames may be lost. The next send opens a new one. */
void weft__overlay_link_down(struct weft__overlay *overlay, uint64_t id);
void weft__overlay_writable(struct weft__overlay *overlay, uint64_t id);
/* Waits a bounded time for accepted messages to arrive, then announces the departure. Call it until it returns true. */
bool weft__overlay_leave(struct weft__overlay *overlay);

/* Where to open a link to. */
static inline bool weft__overlay_locate(const struct weft__overlay *overlay, uint64_t id,
					struct weft_overlay_member *out)
{
	return weft__membership_locate(overlay->membership, id, out);
}

#endif
