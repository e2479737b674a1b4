/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The replicated services. It is a constant, because all members must apply a command in the same way.
 */
#include "config/transaction.h"
#include "registry/registry.h"

/* Searched in order, so the most frequent commands come first. */
const struct state_service *const weft__state_services[] = {
	&weft__config_service,
	&weft__registry_service,
	&weft__builtin_service,
	NULL,
};
