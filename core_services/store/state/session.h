/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Client sessions (section 6.3 of the Raft dissertation). What these return is borrowed until the next command.
 */
#ifndef WEFT_STATE_SESSION_H
#define WEFT_STATE_SESSION_H

#include "state/store.h"

#define SESSIONS_MAX 65536u
#define SESSION_WINDOW 1024u /* of sequences, from the lowest that is unanswered */
/* Of results that are kept packed: while all sessions together have more than the first, each may have only the second. */
#define SESSIONS_RESULTS_BYTES (16u << 20)
#define SESSION_RESULTS_BYTES 2048u

struct state;

struct session {
	uint64_t id; /* never that of another session or lease */
	uint64_t nonce;
	uint64_t member; /* to which it is attached */
	uint64_t attachment;
	const struct author *author;
	char member_name[AUTHOR_NAME_MAX + 1]; /* of `member`; the author names the first */
};

/* NULL: there is none. */
const struct session *weft__session_find(const struct state *state, uint64_t id);
/* The one with the lowest id above `after`. */
const struct session *weft__session_next(const struct state *state, uint64_t after);
/* Another number whenever one has been opened, attached or closed: until then they need not be gone through again. */
uint64_t weft__sessions_generation(const struct state *state);

#endif
