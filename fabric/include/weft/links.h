/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which idle links a worker closes, for a node that must keep some of them ready.
 */
#ifndef WEFT_LINKS_H
#define WEFT_LINKS_H

#include <weft/worker.h>

WEFT_BEGIN_DECLS

/*
 * Makes a node's worker close only those links to other hosts that have had no traffic for idle_ns, and on which it has no sender.
 * It keeps all other links, even if their peers find them idle. This replaces link_idle_ns; 0 means never. It cannot fail.
 * Thread: owner, before the worker has links.
 */
WEFT_API void weft_worker_close_unused_links(struct weft_worker *worker, uint64_t idle_ns);

WEFT_END_DECLS

#endif
