/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A NIC's asynchronous events. Thread: runner.
 */
#ifndef VERBS_EVENTS_H
#define VERBS_EVENTS_H

#include "verbs/verbs.h"

int weft__verbs_events_open(struct verbs_device *device);
/* Returns whether it was the last device of this process on the NIC. Harmless when it is not open. */
bool weft__verbs_events_close(struct verbs_device *device);
/* Whether the link has been down for so long that nobody should wait for it. */
bool weft__verbs_is_cut(struct verbs_device *device);
/* The port's enum ibv_mtu, or 0 if it cannot be read. */
uint8_t weft__verbs_active_mtu(const struct verbs_device *device);
/* From now on the path hears of the last receive that its queue pair used: VERBS_TELL_LAST; and no more. */
void weft__verbs_events_await(struct verbs_path *path);
void weft__verbs_events_forget(struct verbs_path *path);

#endif
