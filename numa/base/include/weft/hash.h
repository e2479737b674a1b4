/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hash functions for tables and names, and a keyed one for untrusted input.
 */
#ifndef WEFT_HASH_H
#define WEFT_HASH_H

#include <weft/api.h>

WEFT_BEGIN_DECLS

/* Returns the 64-bit FNV-1a hash (Fowler, Noll, Vo) of len_bytes of data. It is the same on all hosts. Borrows data.
 * Thread: any. */
WEFT_API uint64_t weft_hash_bytes(const void *data, size_t len_bytes);
/* Like weft_hash_bytes, but for a string. Thread: any. */
WEFT_API uint64_t weft_hash_string(const char *text);
/* Spreads the bits of a number (the finaliser of splitmix64). Thread: any. */
WEFT_API uint64_t weft_hash_u64(uint64_t value);

/*
 * Returns the SipHash-2-4 of len_bytes of data. Without the key, an attacker can neither predict nor steer the result,
 * so tables with untrusted keys stay fast, and a cookie proves who made it. The key's words are its 16 bytes read as
 * little-endian. The result is the same on all hosts. Borrows key and data. Thread: any.
 */
WEFT_API uint64_t weft_siphash(const uint64_t key[2], const void *data, size_t len_bytes);

WEFT_END_DECLS

#endif
