/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a node needs of its workers beyond the public calls; not installed.
 */
#ifndef WEFT_INTERNAL_WORKER_H
#define WEFT_INTERNAL_WORKER_H

#include <weft/worker.h>

/*
 * Like weft_worker_close, but a worker that is still in use is reported and leaked. It then counts as forked, so that closing its
 * routes and connections later does nothing. Thread: as for weft_worker_close.
 */
void weft__worker_close_or_leak(struct weft_worker **worker);
/* Whether more timers were due than this turn has run. Thread: owner. */
bool weft__worker_has_due_timers(const struct weft_worker *worker);
/* Turns so far. Thread: owner. */
uint64_t weft__worker_turn_count(const struct weft_worker *worker);

#endif
