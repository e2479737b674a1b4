/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Switching a link from one path to another. A path that must stay open while no link uses it belongs to a placeholder: a link
 * that is DOWN, reads nothing, and closes the path when it is freed.
 */
#ifndef LINK_PATH_SWITCH_H
#define LINK_PATH_SWITCH_H

#include "link/link.h"

/* A placeholder that holds this path for link until it is released. NULL without memory. */
struct weft__link *weft__placeholder_new(struct weft__link *link, struct weft_path *path);
/* Its path, if it has one, closes at the end of the turn, or once no loan received on it is kept. */
void weft__placeholder_release(struct weft__link *placeholder);
/* Hands the link's path to a released placeholder, and enters FAILOVER. False without memory. */
bool weft__link_leave_path(struct weft__link *link);
/* Returns to UP on another path. */
void weft__link_take_path(struct weft__link *link, struct weft_path *path);

#endif
