/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What weft's own services need of a route. Not installed.
 */
#ifndef WEFT_INTERNAL_ROUTES_H
#define WEFT_INTERNAL_ROUTES_H

#include <weft/route.h>

/* Whether more instances match than the route connects to. Thread: owner. */
WEFT_API bool weft__route_omits_instances(const struct weft_route *route);

#endif
