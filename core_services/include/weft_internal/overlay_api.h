/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What programs and commands ask the overlay of their weftd (weft/members.h). Requests and replies are JSON.
 * All of it belongs to the overlay's thread.
 */
#ifndef WEFT_INTERNAL_OVERLAY_API_H
#define WEFT_INTERNAL_OVERLAY_API_H

#include <weft/members.h>
#include <weft_internal/query.h>

struct overlay_api;

/* Keeps its arguments. *raft_members is NULL, or has each member's "addresses" and "has_overlay" by name. */
int overlay_api_open(struct weft_node *node, struct weft_worker *worker, struct queries *queries,
		     json_t *const *raft_members, struct overlay_api **out);
/* Serves requests and runs the queries on this mesh; NULL before it is closed. */
void overlay_api_attach(struct overlay_api *api, struct weft_mesh *mesh);
void overlay_api_close(struct overlay_api **api);

#endif
