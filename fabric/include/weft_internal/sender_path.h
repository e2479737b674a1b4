/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The current state of one sender's path, which the metrics give only with a delay and by the peer's name; not installed.
 */
#ifndef WEFT_INTERNAL_SENDER_PATH_H
#define WEFT_INTERNAL_SENDER_PATH_H

#include <weft/send.h>
#include <weft_internal/metrics_table.h>

/* Returns the driver's name, or NULL while the link is down. Writes out only on a datagram network. Thread: owner. */
WEFT_API const char *weft__sender_path(const struct weft_sender *sender, struct weft__path_metrics *out);

#endif
