/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A member's store as the other processes of its machine read it: the very memory, mapped read-only. Readers write nothing
 * there and wait for nobody, whatever the member does or has done to it. All but open and close: any thread.
 *
 * A read sees one revision, whole, and never an earlier one than a read before it:
 *
 *   do {
 *           weft__view_begin(view, &read);
 *           if (weft__view_find(&read, key, &item))
 *                   ... copy what is wanted of item.value; find more keys ...
 *   } while ((rc = weft__view_end(&read)) == -WEFT_EAGAIN && ++tries < VIEW_TRIES);
 */
#ifndef WEFT_VIEW_VIEW_H
#define WEFT_VIEW_VIEW_H

#include "view/key.h"

#define VIEW_TRIES 64

struct view;

/* Borrows fd. Gives. -WEFT_EPROTO, -WEFT_EVERSION, -WEFT_ENOMEM, -WEFT_EMFILE. */
int weft__view_open(int fd, struct view **out);
void weft__view_close(struct view **view);

uint64_t weft__view_revision(const struct view *view);
/* What the member has last said by weft__state_vouch; 0 before that, and once it has closed the store. */
uint64_t weft__view_valid_until_ns(const struct view *view);

struct view_read {
	uint64_t revision;
	/* private */
	struct view *view;
	uint64_t epoch;
	bool damaged;
};

struct view_item {
	/* Aligned to 8, and safe to read for len_bytes; but it may be anything, and change, unless the read ends with 0. */
	const void *value;
	size_t len_bytes;
	uint64_t revision, created, owner; /* as in view/version.h */
};

void weft__view_begin(struct view *view, struct view_read *read);
bool weft__view_find(struct view_read *read, struct key key, struct view_item *out);
/*
 * 0: what was found, and not found, is true. -WEFT_EAGAIN: the writer has overtaken it. -WEFT_ENOMEM: the store has outgrown the
 * part that is mapped under ulimit -v. -WEFT_EPROTO. Sets no sentence.
 */
int weft__view_end(const struct view_read *read);

/*
 * All that for one key, with the value copied to buffer. Also -WEFT_ENOENT, and -WEFT_ETRUNCATED with *out filled in. *revision is that of
 * the read, with these two as well. Sets no sentence.
 */
int weft__view_get(struct view *view, struct key key, void *buffer, size_t size_bytes, struct view_item *out,
		   uint64_t *revision);

#endif
