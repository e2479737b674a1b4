/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The instances of one name, while a command changes them: records are written at once, the roster when all is done.
 */
#ifndef WEFT_REGISTRY_SERVICE_H
#define WEFT_REGISTRY_SERVICE_H

#include "registry/name.h"
#include "registry/roster.h"
#include "state/store.h"

struct service {
	struct store *store;
	struct name name;
	unsigned int count;
	struct seat seats[WEFT_INSTANCES_MAX];
};

/* -WEFT_EINVAL. */
int weft__service_begin(struct service *service, struct store *store, const char *name);
int weft__service_end(struct service *service);

/* Returns the session that owns it; 0: there is none with that token. */
uint64_t weft__service_get(struct service *service, uint64_t token, struct weft_instance *out);
/* The token of the session's instance, or 0. */
uint64_t weft__service_token_of(struct service *service, uint64_t session);
/* What is as it was makes no change. -WEFT_ENOSPC, and errors of the store. */
int weft__service_put(struct service *service, const struct weft_instance *instance, uint64_t session);
/* The same, and a change also sets the id of the peer's node. */
int weft__service_register(struct service *service, const struct weft_instance *instance, uint64_t session,
			   uint64_t node_id);
int weft__service_remove(struct service *service, uint64_t token);

#endif
