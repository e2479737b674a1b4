/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Selects the recording that a replay reads, and notices when it ends. Both use the session's copy of the store's recordings, so
 * a replay needs no connection to the store and no grant for it.
 */
#ifndef WEFT_REPLAY_SELECTION_H
#define WEFT_REPLAY_SELECTION_H

#include "replay/reader.h"

struct replay_selection {
	uint64_t overridden;   /* the hash of the name that was given beside a cursor, or 0 */
	unsigned int retries;  /* of the request, counted from 1 at the first rejected answer */
	unsigned int unlisted; /* consecutive checks that have not found the recording */
	bool has_warned, has_warned_unconfirmed;
};

enum selection_verdict {
	SELECTION_ACCEPT,
	SELECTION_REJECT,
	SELECTION_FALL_BACK, /* the right recording is silent: accept the answer, and report a possible loss */
};

/* Judges an answer to the first request of a replay that names no recording, recorder or cursor. */
enum selection_verdict weft__selection_judge(struct replay_selection *selection, struct weft_topics *topics,
					     const char *pattern, const struct replay_answer *answer);
/* Finds the recording of that name, or for NULL the oldest, if it covers the pattern. -WEFT_ENOENT, or -WEFT_EAGAIN before weftd answers. */
int weft__selection_find(struct weft_topics *topics, const char *pattern, const char *wanted, uint64_t *hash,
			 char name[WEFT_NAME_MAX + 1]);
/* Call it about once a second. Returns true once each time that the recording ends. */
bool weft__selection_has_ended(struct replay_selection *selection, struct weft_topics *topics, const char *pattern,
			       uint64_t recording);
/* Warns once if a cursor has led to another recording than the one that was named. */
void weft__selection_check_name(struct replay_selection *selection, uint64_t recording);
/* Warns once that the recording has unconfirmed hosts. */
void weft__selection_warn_unconfirmed(struct replay_selection *selection, const char *pattern);

#endif
