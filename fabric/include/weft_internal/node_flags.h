/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Flags of weft_node_opts that only weft's own libraries set; not installed. Their values stay, because an MPI component may be
 * loaded beside another release's libweft.
 */
#ifndef WEFT_INTERNAL_NODE_FLAGS_H
#define WEFT_INTERNAL_NODE_FLAGS_H

#include <stdint.h>

/* A link opens at the peer's last address, and moves to an earlier one once that answers. So a dead network delays nobody. */
#define WEFT__NODE_LAST_ADDRESS_FIRST (UINT64_C(1) << 33)
/* A worker's tables and first buffers get their pages on first use, and the rings' segment comes with the first link on this host. */
#define WEFT__NODE_LAZY_MEMORY (UINT64_C(1) << 34)

#endif
