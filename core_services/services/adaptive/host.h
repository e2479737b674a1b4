/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Where the calls of the policies' thread go (calls.c).
 */
#ifndef WEFTD_ADAPTIVE_HOST_H
#define WEFTD_ADAPTIVE_HOST_H

#include "adaptive.h"

/* mesh is NULL before it is closed. Thread: the overlay's. */
void adaptive_attach_mesh(struct weft_worker *worker, struct weft_mesh *mesh, struct queries *queries);
/* member is NULL once the runner takes no more calls. Thread: the runner. */
void adaptive_attach_member(struct weft_member *member);

/* Leaves the connection. Returns whether this thread had entered it. */
bool adaptive_release_control(void);

#endif
