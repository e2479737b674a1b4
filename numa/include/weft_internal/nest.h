/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets one thread run two workers with one idle strategy; not installed.
 */
#ifndef WEFT_INTERNAL_NEST_H
#define WEFT_INTERNAL_NEST_H

#include <weft/worker.h>

struct weft__nest {
	struct weft_worker *outer, *inner; /* outer is NULL while it is closed */
	struct weft_poller poller;
	struct weft_fd_watch watch;
	struct weft_timer timer;
};

/* Each turn of outer begins with a turn of inner, and work for either ends its sleep. -WEFT_ENOMEM. Thread: the owner of both. */
int weft__nest_open(struct weft__nest *nest, struct weft_worker *outer, struct weft_worker *inner);
/* Accepts one that is zeroed or closed. Not inside a turn of inner. Thread: the owner of both. */
void weft__nest_close(struct weft__nest *nest);

#endif
