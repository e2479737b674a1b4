/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CRC-32C (Castagnoli; RFC 3720, appendix B.4). It detects accidental corruption, but not deliberate changes. Uses the
 * processor's instruction where there is one.
 */
#ifndef WEFT_CRC32C_H
#define WEFT_CRC32C_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

/* Extends the checksum crc by len_bytes of data, and returns the result. Start with a crc of 0. The result is the
 * same on all hosts. Borrows data. Thread: any. */
WEFT_API uint32_t weft_crc32c(uint32_t crc, const void *data, size_t len_bytes);

WEFT_END_DECLS

#endif
