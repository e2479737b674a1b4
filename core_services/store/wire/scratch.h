/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Memory for unpacked messages: taken in order, given back all at once, and bounded, since a few bytes of a hostile
 * message can ask for many.
 */
#ifndef WEFT_WIRE_SCRATCH_H
#define WEFT_WIRE_SCRATCH_H

#include <protobuf-c/protobuf-c.h>
#include <stddef.h>

struct scratch {
	ProtobufCAllocator allocator; /* for NAME__unpack, which fails when it is used up; nothing needs to be freed */
	char *base;
	size_t used_bytes, size_bytes;
};

/* It must not move afterwards. Pages are there when they are touched. -WEFT_ENOMEM. */
int weft__scratch_open(struct scratch *scratch, size_t size_bytes);
void weft__scratch_close(struct scratch *scratch);
/* Aligned to 8; NULL when it is used up. */
void *weft__scratch_take(struct scratch *scratch, size_t len_bytes);

/* Ends all that was taken. */
static inline ProtobufCAllocator *weft__scratch_reset(struct scratch *scratch)
{
	scratch->used_bytes = 0;
	return &scratch->allocator;
}

#endif
