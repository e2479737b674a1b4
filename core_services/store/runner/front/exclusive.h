/* SPDX-License-Identifier: Apache-2.0 */
#ifndef WEFT_RUNNER_FRONT_EXCLUSIVE_H
#define WEFT_RUNNER_FRONT_EXCLUSIVE_H

#include "state/store.h"

/* Whether a session owns a unique name, or holds or awaits a lock. Sets *doubt_ns to the longest doubt time of what it holds. */
bool weft__session_is_exclusive(const struct store *store, uint64_t session, uint64_t *doubt_ns);

#endif
