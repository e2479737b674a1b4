/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tail loss probes (RFC 8985). The probe timeout allows for a descheduled peer, so on a short path a lost end of a large message
 * would wait for hundreds of round trips. A ping after two exposes that loss. Each probe doubles the wait for the next, and only a
 * loss resets it, so a path whose peer is merely slow soon sends none.
 */
#ifndef PATH_TAIL_PROBE_H
#define PATH_TAIL_PROBE_H

#include "path/recovery/rtt.h"

#define WEFT__TAIL_PROBES_MAX 6u

/* When a probe is due; UINT64_MAX: none is, before the probe timeout. */
static inline uint64_t weft__tail_probe_deadline(const struct weft__recovery *recovery)
{
	uint64_t wait_ns;

	if (recovery->tail_probes >= WEFT__TAIL_PROBES_MAX || !recovery->packets_in_flight || recovery->probes ||
	    recovery->measured_ns == UINT64_MAX)
		return UINT64_MAX;
	wait_ns = (2 * recovery->smoothed_rtt_ns + weft__rtt_jitter_ns(recovery)) << recovery->tail_probes;
	return wait_ns < weft__rtt_probe_ns(recovery) ? recovery->last_eliciting_ns + wait_ns : UINT64_MAX;
}

#endif
