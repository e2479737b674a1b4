/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The newest stored format that a cluster may write (docs/operate/upgrade.md). `weft upgrade finish` sets a key. Without that key,
 * it is the founders' format, which the cluster's id carries: so it holds from the first instant, and a new store stays empty.
 */
#ifndef WEFT_INTERNAL_UPGRADE_H
#define WEFT_INTERNAL_UPGRADE_H

#include <weft/config.h>
#include <weft/hash.h>

#define UPGRADE_NAMESPACE "weft"
#define UPGRADE_PATH "upgrade/format"
#define FORMAT_CURRENT WEFT_FORMAT_0_4
#define GROUP_TAG_MASK UINT64_C(0xffffff) /* one in 2^24 ids of older clusters has a valid tag by chance */

/* A cluster's id. Its low bits are a hash of the others and of the format. */
static inline uint64_t weft__group_make(uint64_t random, unsigned int format)
{
	uint64_t high = random & ~GROUP_TAG_MASK;

	return format < WEFT_FORMAT_0_4 ? random : high | (weft_hash_u64(high | format) & GROUP_TAG_MASK);
}

/* stored is the key's value, or NULL. */
static inline unsigned int weft__cluster_format(uint64_t group, const struct weft_value *stored)
{
	if (stored && stored->type == WEFT_VALUE_INTEGER && stored->integer > 0 && stored->integer <= UINT16_MAX)
		return (unsigned int)stored->integer;
	return !group ? 0 : group == weft__group_make(group, WEFT_FORMAT_0_4) ? WEFT_FORMAT_0_4 : WEFT_FORMAT_0_3;
}

/* The random id of the connection's cluster, or 0 while that is unknown. Thread: owner. */
WEFT_API uint64_t weft__control_group(const struct weft_control *control);

#endif
