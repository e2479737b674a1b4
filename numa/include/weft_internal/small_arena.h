/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An arena that starts with a small control segment; not installed.
 */
#ifndef WEFT_INTERNAL_SMALL_ARENA_H
#define WEFT_INTERNAL_SMALL_ARENA_H

#include <weft/arena.h>

#define WEFT__SMALL_CONTROL_BYTES ((size_t)16 << 10)

/* Adds that segment, so that the first few lines to be carved need none of the full size. Thread: any. */
int weft__arena_start_small(struct weft_arena *arena);

#endif
