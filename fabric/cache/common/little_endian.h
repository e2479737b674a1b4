/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Unaligned fields of 1 to 8 bytes in the cache's formats.
 */
#ifndef CACHE_COMMON_LITTLE_ENDIAN_H
#define CACHE_COMMON_LITTLE_ENDIAN_H

#include <endian.h>
#include <stdint.h>
#include <string.h>

static inline void cache_put_le(uint8_t *field, uint64_t value, size_t width_bytes)
{
	value = htole64(value);
	memcpy(field, &value, width_bytes);
}

static inline uint64_t cache_get_le(const uint8_t *field, size_t width_bytes)
{
	uint64_t value = 0;

	memcpy(&value, field, width_bytes);
	return le64toh(value);
}

#endif
