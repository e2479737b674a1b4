/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory outside the pools for received messages, on which weft_memory_retain works. Not installed. Thread: any.
 */
#ifndef WEFT_INTERNAL_RETAINABLE_H
#define WEFT_INTERNAL_RETAINABLE_H

#include <stddef.h>

/* Gives memory that is aligned to a cache line, or NULL. */
void *weft__retainable_alloc(size_t len_bytes);
/* Takes it back, with the same length. */
void weft__retainable_free(void *memory, size_t len_bytes);

#endif
