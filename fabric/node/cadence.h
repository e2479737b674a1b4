/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Adapts a worker's turns to how it is used: an idle network is polled less often until its first packet and while shared memory is
 * busy, and a caller that polls rarely gets several turns per call. Times and counts are passed in.
 */
#ifndef NODE_CADENCE_H
#define NODE_CADENCE_H

#include <stdbool.h>
#include <stdint.h>

/* The least time between updates, and so between polls of an idle network. */
#define WEFT__CADENCE_NS 20000u

/* All zeros at first. */
struct weft__cadence {
	uint64_t updated_ns;
	uint64_t network_ns, local_ns;               /* the last updates that found traffic of each kind */
	unsigned int rare_score;                     /* rises with long gaps between calls */
	bool has_network_traffic, has_local_traffic; /* set by the caller, cleared by an update */
	bool is_network_idle;                        /* poll it only at updates */
};

/* Returns until when the current call may repeat turns that make progress; 0: it has one turn. */
uint64_t weft__cadence_update(struct weft__cadence *cadence, uint64_t now_ns);
/* How long the current call may wait for a sender to connect; 0: not at all. Call it before the update. */
uint64_t weft__cadence_connect_wait_ns(const struct weft__cadence *cadence, uint64_t now_ns);

#endif
