/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The stamp that makes a head check itself.
 */
#include "storage/format.h"

#include <weft/errors.h>

static uint32_t crc_of(const void *head, size_t head_bytes)
{
	const size_t from = offsetof(struct stamp, version);

	return weft_crc32c(0, (const char *)head + from, head_bytes - from);
}

void weft__stamp_set(void *head, uint32_t magic, size_t head_bytes)
{
	struct stamp *stamp = head;

	*stamp = (struct stamp){.magic = magic, .version = STORAGE_VERSION, .head_bytes = (uint32_t)head_bytes};
	stamp->crc = crc_of(head, head_bytes);
}

int weft__stamp_check(const void *head, size_t len_bytes, uint32_t magic, size_t min_bytes)
{
	const struct stamp *stamp = head;

	if (len_bytes < sizeof *stamp || stamp->magic != magic)
		return -WEFT_EPROTO;
	if (stamp->head_bytes < sizeof *stamp || stamp->head_bytes > len_bytes ||
	    stamp->crc != crc_of(head, stamp->head_bytes))
		return -WEFT_EPROTO;
	if (stamp->version != STORAGE_VERSION)
		return -WEFT_EVERSION;
	return stamp->head_bytes < min_bytes ? -WEFT_EPROTO : 0;
}
