/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The policies' thread, as the rest of weftd sees it. A process has one.
 */
#ifndef WEFTD_ADAPTIVE_HOST_H
#define WEFTD_ADAPTIVE_HOST_H

#include "adaptive.h"

/* Starts the thread, and adds the policies' kinds of query. Keeps its arguments. Thread: the runner. */
int adaptive_open(const struct setup *setup, struct weft_member *member, struct queries *queries);
/* Passes on changes of modes, leadership and quorum. Cheap. Thread: the runner. */
void adaptive_update(void);
/* No tick starts after it. Thread: the runner. */
void adaptive_stop(void);
/* Waits for the thread, if there is one. Thread: the runner, after the mesh is closed. */
void adaptive_close(void);

/* ---- calls.c ---- */

/* mesh is NULL before it is closed. Thread: the overlay's. */
void adaptive_attach_mesh(struct weft_worker *worker, struct weft_mesh *mesh, struct queries *queries);
/* member is NULL once the runner takes no more calls. Thread: the runner. */
void adaptive_attach_member(struct weft_member *member);

#endif
