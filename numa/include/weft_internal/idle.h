/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Idle strategies beyond the public options; not installed.
 */
#ifndef WEFT_INTERNAL_IDLE_H
#define WEFT_INTERNAL_IDLE_H

#include <weft/worker.h>

/*
 * For a worker that gets heartbeats even when nobody uses it (decision 0088). With WEFT_IDLE_ADAPTIVE or WEFT_IDLE_YIELD, it then
 * sleeps at once until work keeps coming, and runs no membarrier. Thread: its opener, before anything else uses the worker.
 */
void weft__worker_expect_heartbeats(struct weft_worker *worker);

#endif
