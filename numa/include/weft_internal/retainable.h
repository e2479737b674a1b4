/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory outside the pools for received messages, on which weft_memory_retain works. Not installed. Thread: any.
 */
#ifndef WEFT_INTERNAL_RETAINABLE_H
#define WEFT_INTERNAL_RETAINABLE_H

#include <stddef.h>

/* Allocates memory for a header and a message, aligned to a cache line. Returns NULL on failure. */
void *weft__retainable_alloc(size_t head_bytes, size_t len_bytes);
/* Frees it, given the same lengths. */
void weft__retainable_free(void *memory, size_t head_bytes, size_t len_bytes);

#endif
