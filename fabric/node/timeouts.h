/* SPDX-License-Identifier: Apache-2.0 */
#ifndef WEFT_NODE_TIMEOUTS_H
#define WEFT_NODE_TIMEOUTS_H

#include <weft/node.h>

/* Checks the timeouts of opts, and fills in those that are 0 from the environment. -WEFT_EINVAL names the source. */
int weft__timeouts_resolve(struct weft_node_opts *opts, bool use_environment);

#endif
