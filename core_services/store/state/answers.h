/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The results that a session keeps for commands that may come again.
 */
#ifndef WEFT_STATE_ANSWERS_H
#define WEFT_STATE_ANSWERS_H

#include <stddef.h>
#include <stdint.h>

#define ANSWER_NO_ROOM UINT32_MAX /* as its changes: the command was refused, since its result could not be kept */

struct answer {
	uint64_t sequence; /* 0: none */
	/* Most results say no more than this, and are only packed where somebody waits for them. */
	uint64_t revision;
	uint32_t changes;
	/* The others. */
	uint32_t len_bytes;
	const void *packed;
};

struct answers {
	uint64_t unanswered;
	struct answer *ring; /* by sequence; it grows to the width that its process uses */
	size_t capacity;
	size_t packed_bytes;
	size_t *all_packed_bytes; /* of all sessions */
};

/* NULL: there is none. */
const struct answer *weft__answers_find(const struct answers *answers, uint64_t sequence);
/* Of a sequence in the window that has none. Copies. -WEFT_ENOMEM. */
int weft__answers_keep(struct answers *answers, const struct answer *answer);
/* Forgets those below. */
void weft__answers_advance(struct answers *answers, uint64_t unanswered);
void weft__answers_close(struct answers *answers);

#endif
