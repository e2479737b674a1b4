/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The standby probe tests the candidate that a link would fail over to, once per peer, by opening a path and closing it. So a
 * firewall or a wrong address is reported in time, and a failover finds neighbors, routes and memory ready.
 *
 * The probe is a link that is DOWN, so nothing waits for it. It asks to resume a link that does not exist, so the peer creates
 * none. Thread: the link's worker.
 */
#ifndef LINK_STANDBY_PROBE_H
#define LINK_STANDBY_PROBE_H

#include "link/link.h"

/* For a link that has connected and has further candidates. */
void weft__standby_probe_start(const struct weft__link *link);
/* The outcome of its connect. Takes the path. */
void weft__standby_probe_connected(struct weft__link *probe, struct weft_path *path);
void weft__standby_probe_failed(struct weft__link *probe, int error, const char *why);

#endif
