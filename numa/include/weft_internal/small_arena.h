/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An arena that starts with little memory; not installed.
 */
#ifndef WEFT_INTERNAL_SMALL_ARENA_H
#define WEFT_INTERNAL_SMALL_ARENA_H

#include <weft/arena.h>

#define WEFT__SMALL_CONTROL_BYTES ((size_t)16 << 10)
#define WEFT__SPARSE_DATA_BYTES ((size_t)2 << 20)

/*
 * Adds a small control segment, so that the first few lines to be carved need none of the full size. From then on, a data segment
 * of up to WEFT__SPARSE_DATA_BYTES gets its pages on first use, or when a driver pins it. Thread: the only user of the arena.
 */
int weft__arena_start_small(struct weft_arena *arena);

#endif
