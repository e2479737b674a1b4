/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The registry's part of the replicated state: the keys that begin with KEY_REGISTRY.
 */
#ifndef WEFT_REGISTRY_REGISTRY_H
#define WEFT_REGISTRY_REGISTRY_H

#include "state/command.h"

int weft__registry_apply(struct command *command, const Pb__RegistryCommand *message);
/* Deletes a key of command->session, which is ending; all of them go in one revision. -WEFT_ENOMEM. */
int weft__registry_release(struct command *command, const struct version *owned);

#endif
