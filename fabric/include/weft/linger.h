/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The wait at the start of a close, for a program that may have to end it early.
 */
#ifndef WEFT_LINGER_H
#define WEFT_LINGER_H

#include <weft/node.h>

WEFT_BEGIN_DECLS

/* Returns whether to go on waiting. It must not call weft. */
typedef bool weft_linger_fn(uint64_t pending_bytes, uint64_t waited_ns, void *user);

/*
 * Waits for the worker's pending messages as weft_node_close does, but asks keep_waiting after each turn. What is left is given
 * up with a warning. The worker accepts no more sends or requests, so close its node or detach it next. It cannot fail, and does
 * nothing in a simulation or a forked child. Thread: the worker's owner, outside callbacks.
 */
WEFT_API void weft_worker_linger(struct weft_worker *worker, weft_linger_fn *keep_waiting, void *user);

WEFT_END_DECLS

#endif
