/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member's boot id also carries its version, because every release relays the id unchanged and refuses a longer member record.
 * From the top: 32 random bits, a 16-bit checksum, and the version (major 4 bits, minor 7, patch 5). The ids of 0.2.0 and earlier
 * are all random, so one in 500,000 of them passes for a version: use it to inform, not to choose a protocol.
 */
#ifndef WEFT_INTERNAL_BOOT_ID_H
#define WEFT_INTERNAL_BOOT_ID_H

#include <stdio.h>
#include <weft/crc32c.h>
#include <weft/version.h>

#define WEFT__VERSION_OLD "0.2.0 or older"
#define WEFT__VERSION_TEXT_BYTES 16

_Static_assert(WEFT_VERSION_MAJOR < 16 && WEFT_VERSION_MINOR < 128 && WEFT_VERSION_PATCH < 32, "the version must fit");

static inline uint64_t weft__boot_id_with_checksum(uint64_t boot_id, uint64_t member_id)
{
	const uint64_t input[] = {boot_id & ~UINT64_C(0xffff0000), member_id};

	return input[0] | (weft_crc32c(0, input, sizeof input) & 0xffff0000);
}

static inline uint64_t weft__boot_id_make(uint64_t random, uint64_t member_id)
{
	return weft__boot_id_with_checksum(random << 32 | WEFT_VERSION_MAJOR << 12 | WEFT_VERSION_MINOR << 5 |
						   WEFT_VERSION_PATCH,
					   member_id);
}

/* Returns text, or WEFT__VERSION_OLD. */
static inline const char *weft__boot_id_version(uint64_t boot_id, uint64_t member_id,
						char text[WEFT__VERSION_TEXT_BYTES])
{
	unsigned int version = boot_id & 0xffff;

	if (version >> 12 > WEFT_VERSION_MAJOR + 1 || boot_id != weft__boot_id_with_checksum(boot_id, member_id))
		return WEFT__VERSION_OLD;
	snprintf(text, WEFT__VERSION_TEXT_BYTES, "%u.%u.%u", version >> 12, version >> 5 & 127, version & 31);
	return text;
}

/* Of a struct weft_overlay_member. The result lasts until the end of the enclosing block. */
#define WEFT__MEMBER_VERSION(member) \
	weft__boot_id_version((member)->boot_id, (member)->id, (char[WEFT__VERSION_TEXT_BYTES]){0})

#endif
