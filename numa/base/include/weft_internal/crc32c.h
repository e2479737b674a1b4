/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRC-32C of data that is copied anyway.
 */
#ifndef WEFT_INTERNAL_CRC32C_H
#define WEFT_INTERNAL_CRC32C_H

#include <weft/crc32c.h>

/* As weft_crc32c of `from`, and memcpy, in one pass where that is faster. Thread: any. */
uint32_t weft__crc32c_copy(uint32_t crc, void *to, const void *from, size_t len_bytes);

#endif
