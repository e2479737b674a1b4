/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Joins the network that weftd shares, without a registration or a route; not installed.
 */
#ifndef WEFT_INTERNAL_SHARED_NETWORK_H
#define WEFT_INTERNAL_SHARED_NETWORK_H

#include <weft/control.h>

/*
 * Writes the addresses at which other hosts reach the connection's node. -WEFT_EAGAIN: turn the worker and call again.
 * -WEFT_ENODEV: it cannot join. Thread: owner.
 */
WEFT_API int weft__control_join_network(struct weft_control *control, char *addresses, size_t size_bytes);

#endif
