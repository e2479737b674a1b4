/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The overlay of weftd. It runs on the worker NAME/mesh of the member's node, in a thread of its own, so that a slow Raft
 * command never delays a probe. The functions here belong to the runner's thread, and accept NULL: the overlay is off.
 */
#ifndef WEFTD_OVERLAY_H
#define WEFTD_OVERLAY_H

#include "cores.h"

struct overlay;

/* Starts the thread. It joins the overlay once the member belongs to a cluster. Keeps its arguments. */
int overlay_open(const struct setup *setup, const struct cores *cores, struct weft_member *member,
		 struct overlay **out);
/* Copies. */
void overlay_seed(struct overlay *overlay, const char *seed);
/* The access rules have changed. */
void overlay_reload(struct overlay *overlay);
/* Passes on what has changed in the member, without waiting for the next poll. */
void overlay_update(struct overlay *overlay);
/* Brings the next poll forward if the store has changed. After each turn. */
void overlay_follow_store(struct overlay *overlay);
/* As service_table_unready_reason. */
const char *overlay_unready_reason(struct overlay *overlay, bool is_serving);
/* Begins to leave gracefully. */
void overlay_leave(struct overlay *overlay);
bool overlay_has_handed_over(const struct overlay *overlay);
/* Leaves, and waits for the thread. */
void overlay_close(struct overlay **overlay);

#endif
