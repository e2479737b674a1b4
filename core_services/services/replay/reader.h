/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fetches from a recorder, for a replay or for another recorder. One request is outstanding at a time.
 */
#ifndef WEFT_REPLAY_READER_H
#define WEFT_REPLAY_READER_H

#include "replay/protocol.h"

#define READER_SILENCE_NS \
	(3 * REPLAY_SECOND_NS) /* a recorder answers each repeated request, so it is away after this */

struct replay_reader {
	struct weft_publisher *requests;
	struct weft_subscriber *replies;
	struct replay_request request; /* the owner sets all but the id, the pattern, the position and the size */
	uint64_t asked_ns, retry_ns;   /* when it was first sent, and when to repeat it */
	uint64_t heard_ns;             /* when the last reply came, or a sign that one is being sent */
	uint64_t refused_ns;           /* when a recorder first refused the request; 0: none has */
	uint64_t pinned;               /* the only recorder to ask, or 0 */
	uint64_t backup;               /* that the primary has redirected it to, or 0 */
	uint64_t redirect_ns;          /* from when it accepts a redirect */
	unsigned int repeats;          /* of the request since the last sign of a reply */
	unsigned int lost_replies;
};

struct replay_answer {
	struct replay_position next;
	struct replay_place start;
	uint64_t recording, changeover, redirect;
	bool is_replicated, is_at_end;
	struct replay_input entries; /* valid until the next message of reader->replies */
};

/* Into zeros. Close it after a failure too. Errors of weft__replay_subscribe and weft_publisher_open. */
int weft__reader_open(struct replay_reader *reader, struct weft_topics *topics, const char *pattern);
void weft__reader_close(struct replay_reader *reader);
/* Replaces the request. waits: the recorder replies only when it has something new. */
void weft__reader_ask(struct replay_reader *reader, struct replay_position position, bool waits);
void weft__reader_repeat(struct replay_reader *reader);
void weft__reader_warn_of_silence(const struct replay_reader *reader);
/* For each message of reader->replies. True: it answers the request. */
bool weft__reader_receive(struct replay_reader *reader, const struct weft_topic_message *message,
			  struct replay_answer *out);

#endif
