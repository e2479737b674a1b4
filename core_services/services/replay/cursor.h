/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a replay has taken, and its text: hexadecimal numbers separated by dashes (docs/internals/replay.md).
 *
 * To continue in another recorder's log, a cursor needs a place there before which it has taken everything, and the progress of
 * each publisher that may have taken messages after that place. Marks give the place. Their echo says which publishers may be
 * left out: a publisher's stamp is a position beyond its messages in this log, so it may go once that is at most the echo.
 */
#ifndef WEFT_REPLAY_CURSOR_H
#define WEFT_REPLAY_CURSOR_H

#include "replay/reader.h"
#include "replay/sequences.h"

#define CURSOR_KEPT_PUBLISHERS 1024u /* even if they may go, so that a recorder that has no mark can start over */
#define CURSOR_PUBLISHERS_MAX 65536u

struct replay_cursor {
	struct replay_position position; /* after what was taken from the log */
	uint64_t recording;              /* 0: it has no name, and the text has only position and ahead */
	uint64_t since_ns;               /* where the replay began */
	uint64_t forgotten;              /* the highest stamp that taken lacks; 0: it has all publishers */
	bool is_replicated;              /* the position alone is then enough, from `changeover` on */
	uint64_t changeover;
	struct replay_mark marks[WEFT_RECORDERS_MAX];
	struct sequence_table taken;
	struct sequence_table ahead;               /* the publishers that have got further than position */
	char pattern[WEFT_REPLAY_PATTERN_MAX + 1]; /* it has skipped the other topics; "": unknown, as from 0.4.0 */
};

void weft__cursor_init(struct replay_cursor *cursor);
void weft__cursor_fini(struct replay_cursor *cursor);
/* A message or report that ends at that place in the log is taken, or was a duplicate. -WEFT_ENOMEM. */
int weft__cursor_pass(struct replay_cursor *cursor, const struct weft_topic_message *message,
		      struct replay_place after);
void weft__cursor_add_mark(struct replay_cursor *cursor, const struct replay_mark *mark);
/* Lets other recorders answer the request, if they can without a gap or a duplicate. */
void weft__cursor_offer(const struct replay_cursor *cursor, struct replay_request *request);
/* The answer comes from another recorder than position's. -WEFT_ENOMEM. */
int weft__cursor_switch(struct replay_cursor *cursor, const struct replay_answer *answer);

/* Gives the text. -WEFT_ENOMEM. */
int weft__cursor_format(const struct replay_cursor *cursor, char **out);
/* Into a new cursor. -WEFT_EINVAL, -WEFT_ENOMEM. */
int weft__cursor_parse(struct replay_cursor *cursor, const char *text);

#endif
