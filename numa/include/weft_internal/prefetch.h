/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prefetching of memory that another core has read, and that this one will write. Not installed.
 */
#ifndef WEFT_INTERNAL_PREFETCH_H
#define WEFT_INTERNAL_PREFETCH_H

#include <weft/pool.h>

/* For baseline x86-64, compilers turn __builtin_prefetch into a prefetch for reading. A CPU without this instruction ignores it. */
static inline void weft__prefetch_for_write(const void *line)
{
#if defined(__x86_64__)
	__asm__ __volatile__("prefetchw %0" : : "m"(*(const char *)line));
#else
	__builtin_prefetch(line, 1, 3);
#endif
}

/* Prefetches len_bytes of the buffer that the pool will probably hand out after this one from a slab. Thread: the pool's owner. */
void weft__pool_prefetch_next(const struct weft_buf *buf, size_t len_bytes);

#endif
