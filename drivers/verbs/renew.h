/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Renewal: a second handshake beside a running path, so that credentials rotate without interrupting it. Thread: runner.
 */
#ifndef VERBS_RENEW_H
#define VERBS_RENEW_H

#include "verbs/verbs.h"

static inline uint64_t weft__verbs_now(const struct verbs_device *device)
{
	return weft_clock_now(weft_worker_clock(device->opts.runner));
}

static inline bool weft__verbs_is_fenced(const struct verbs_device *device)
{
	return device->opts.security && atomic_load_explicit(&device->opts.security->is_fenced, memory_order_relaxed);
}

/* Checks peers against the current credentials, and renews or closes their paths. */
void weft__verbs_recheck(struct weft_timer *timer, void *device);
/* Writes the hello that names the path. -WEFT_EACCES: the handshake was not with that path's peer. */
int weft__verbs_renewal_query(struct verbs_path *renewal);
/* Gives the path that an authentic hello names the peer's new identity. */
enum weft__refusal weft__verbs_renewal_answer(struct verbs_path *renewal);
/* Applies the outcome on the connecting side, and frees the renewal. */
void weft__verbs_renewal_end(struct verbs_path *renewal, int error);
/* Separates a path and its renewal, when either ends. */
void weft__verbs_renewal_detach(struct verbs_path *path);

#endif
