/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which commands must still pass when the store is full or fragmented, because freeing space or repairing the cluster needs them.
 */
#ifndef WEFT_RUNNER_RESERVE_POLICY_H
#define WEFT_RUNNER_RESERVE_POLICY_H

#include "wire/command.pb-c.h"

#include <stdbool.h>

#define RESERVE_COMMAND_MAX_BYTES ((size_t)256 << 10) /* a claim rewrites its task */

/* is_half_free: whether half of the reserve is left, which matters only for registrations. */
bool weft__reserve_is_entitled(const Pb__Command *command, bool is_half_free);

#endif
