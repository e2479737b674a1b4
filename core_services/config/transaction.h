/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The configuration's part of the replicated state.
 */
#ifndef WEFT_CONFIG_TRANSACTION_H
#define WEFT_CONFIG_TRANSACTION_H

#include "state/command.h"

int weft__config_transact(struct command *command, const Pb__Transaction *transaction);

#endif
