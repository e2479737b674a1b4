/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The configuration's part of the replicated state.
 */
#ifndef WEFT_CONFIG_TRANSACTION_H
#define WEFT_CONFIG_TRANSACTION_H

#include "state/service.h"

extern const struct state_service weft__config_service;

#endif
