/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For a command that has more to do before a pin protects the blob that it has put.
 */
#ifndef WEFT_INTERNAL_CACHE_RETENTION_H
#define WEFT_INTERNAL_CACHE_RETENTION_H

#include <weft/cache.h>

/*
 * While this is on, what the connection puts cannot be evicted, unless the holder is older than 0.5.0.
 * Thread: any, when no put is running.
 */
WEFT_API void weft__cache_retain_puts(struct weft_cache *cache, bool is_on);

#endif
