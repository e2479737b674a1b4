/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Further mappings of a loan's memory, for languages that cannot revoke a pointer or enforce that it is read-only.
 */
#ifndef WEFT_REMAP_H
#define WEFT_REMAP_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

/*
 * Counts the segments that this process has unmapped. While the count stays the same, so do the pages at the address of any loan,
 * and a second mapping of them can be reused. It cannot fail. Thread: any.
 */
WEFT_API uint64_t weft_memory_unmap_count(void);
/*
 * Prepares the segments that this process maps from now on for weft_memory_map_private. Each then takes twice its address space.
 * It cannot fail. Thread: any.
 */
WEFT_API void weft_memory_allow_private(void);
/*
 * Maps a loan's data copy-on-write, and sets *out to its first byte there. The caller owns the pages, and frees them with
 * munmap(2). A page that has not been written is valid only while the loan is held. Errors: -WEFT_ENOTSUP if the segment is not
 * prepared or has hugetlb pages, or if Linux is older than 5.13; -WEFT_ENOMEM. Thread: any.
 */
WEFT_API int weft_memory_map_private(const void *data, size_t len_bytes, void **out);

WEFT_END_DECLS

#endif
