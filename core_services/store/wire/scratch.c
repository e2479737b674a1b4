/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory for unpacked messages.
 */
#include "wire/scratch.h"

#include <stdlib.h>
#include <weft/errors.h>

void *weft__scratch_take(struct scratch *scratch, size_t len_bytes)
{
	void *taken = scratch->base + scratch->used_bytes;

	if (len_bytes > scratch->size_bytes - scratch->used_bytes)
		return NULL;
	scratch->used_bytes += (len_bytes + 7) & ~(size_t)7;
	return taken;
}

static void *take(void *scratch, size_t len_bytes)
{
	return weft__scratch_take(scratch, len_bytes);
}

static void leave(void *scratch, void *taken)
{
	(void)scratch;
	(void)taken;
}

int weft__scratch_open(struct scratch *scratch, size_t size_bytes)
{
	char *base = malloc(size_bytes);

	if (!base)
		return weft_set_error(WEFT_ENOMEM, "cannot allocate %zu bytes for messages", size_bytes);
	*scratch = (struct scratch){{take, leave, scratch}, base, 0, size_bytes & ~(size_t)7};
	return 0;
}

void weft__scratch_close(struct scratch *scratch)
{
	free(scratch->base);
	scratch->base = NULL;
}
