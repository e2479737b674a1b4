/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A way that links would take after a break is tried while all is well, once for each peer: a path is made there, and
 * closed. So a firewall or a wrong address is heard of in time, and a break finds neighbours, routes and memory ready.
 *
 * The scout is a link of its own that has ended, so nothing waits for it. It asks to resume a link that there is not, so
 * the peer makes none. Thread: the link's worker.
 */
#ifndef SCOUT_H
#define SCOUT_H

#include "link/link.h"

/* For a link that has connected, and knows further ways. */
void weft__scout_send(const struct weft__link *link);
/* The outcomes of its connect. It takes the path. */
void weft__scout_arrived(struct weft__link *scout, struct weft_path *path);
void weft__scout_failed(struct weft__link *scout, int error, const char *why);

#endif
