/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Application memory that is registered with a node's NICs.
 */
#ifndef CONTEXT_REGION_H
#define CONTEXT_REGION_H

#include "context/node_core.h"

#include <weft/region.h>

struct weft_region {
	struct weft_driver_region registered;
	struct weft__node_core *node;
	struct weft_list in_node; /* ordered by index */
	unsigned int rail_count;  /* it is registered with so many of the node's first rails */
	_Atomic unsigned int loan_count;
};

/* Ends the regions that are still open. After the workers have closed, and before the rails do. */
void weft__regions_close(struct weft__node_core *node);

#endif
