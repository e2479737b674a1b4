/* SPDX-License-Identifier: Apache-2.0 */
/* Seeds from the answers of Consul and Kubernetes. Entries that are incomplete are skipped. */
#ifndef DISCOVERY_CATALOG_JSON_H
#define DISCOVERY_CATALOG_JSON_H

#include "discovery/source.h"

#include <jansson.h>

/* The service metadata of a member that has registered itself. */
#define WEFT__CONSUL_NAME "weft_name"
#define WEFT__CONSUL_ADDRESS "weft_address"

/* Of /v1/health/service/NAME; all but the inquirer's own registration. -WEFT_EPROTO. */
int weft__consul_seeds(const json_t *answer, const char *net, const struct weft__inquirer *who,
		       struct weft__seeds *seeds);
/*
 * Of an EndpointSliceList. port is a name or a number; with NULL it is the only port, or the one named weft. Returns how many
 * slices have endpoints but no such port, or -WEFT_EPROTO.
 */
int weft__kubernetes_seeds(const json_t *list, const char *net, const char *port, struct weft__seeds *seeds);

#endif
