/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sampler of a worker's metrics.
 */
#ifndef NODE_METRICS_H
#define NODE_METRICS_H

#include "context/context.h"

/* Opens the worker's record and adds the sampler. -WEFT_EINVAL: a variable is wrong. */
int weft__context_metrics_open(struct weft__context *context);
/* Also after an open that failed or never came. */
void weft__context_metrics_close(struct weft__context *context);

#endif
