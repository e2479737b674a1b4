/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry's part of the replicated state: the keys that begin with KEY_REGISTRY.
 */
#ifndef WEFT_REGISTRY_REGISTRY_H
#define WEFT_REGISTRY_REGISTRY_H

#include "state/service.h"

extern const struct state_service weft__registry_service;

#endif
