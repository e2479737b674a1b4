/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The memory of a view, as its writer has it: it grows, and never moves.
 */
#ifndef WEFT_VIEW_REGION_H
#define WEFT_VIEW_REGION_H

#include "view/layout.h"

struct region {
	union {
		char *base;
		struct view_head *head;
	};
	size_t usable_bytes, file_bytes;
	int fd;        /* -1: it is not shared */
	int reader_fd; /* the same file, read-only */
	bool lacks_huge;
};

/* span_bytes of a file, or with -1 of none; for readers too. NULL, with a sentence: -WEFT_ENOMEM. */
void *weft__region_map(int fd, int protection, size_t span_bytes);

/* With a head. -WEFT_ENOMEM, -WEFT_EMFILE. */
int weft__region_open(struct region *region, bool shared);
/* Readers can go on, but nobody vouches for it any more. Quick at any size. */
void weft__region_close(struct region *region);
/* Makes at least so many bytes usable. -WEFT_ENOMEM. */
int weft__region_grow(struct region *region, size_t len_bytes);

#endif
