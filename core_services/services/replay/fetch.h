/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the records that a replay asks for.
 */
#ifndef WEFT_REPLAY_FETCH_H
#define WEFT_REPLAY_FETCH_H

#include "replay/block_cache.h"
#include "replay/clock.h"
#include "replay/gaps.h"
#include "replay/latest.h"

/* Where a replay's last reply ended within a block. Unlike the offset in a request, it is known to be the start of a record. */
struct replay_bookmark {
	struct replay_place place;
	struct replay_time fetched; /* in the last NOTE_TIME up to there */
};

/* A log with its indexes. */
struct replay_source {
	struct recording log;
	struct latest_index latest;
	struct gap_index gaps;
	struct recorder_clock clock;
	struct replay_block_cache *cache; /* during a fetch; may be NULL */
	struct replay_bookmark *bookmark; /* likewise */
	uint64_t deadline_ns;             /* of a fetch, which reads at least one block; 0: none */
	bool is_behind;                   /* publishers have gone on without it, and the log cannot say so yet */
	/* Of a replicated log: told of a part that cannot be read. True: it may yet be repaired, so the replay waits. */
	bool (*on_damage)(struct replay_source *source, uint64_t start, uint64_t end);
};

/* Where this log's answer to the request begins. Its recorder is 0 if the log cannot answer. */
struct replay_position weft__fetch_start(const struct recording *log, const struct replay_request *request);
/* Appends entries of a reply, and advances the position. It reads a few MiB at most, so it may find none. */
int weft__fetch(struct replay_source *source, const struct replay_request *request, struct replay_position *position,
		struct replay_buffer *out);
/* Appends a note as an entry. -WEFT_ENOMEM. */
int weft__fetch_add_note(struct replay_buffer *out, struct replay_place place, const struct replay_note *note);

#endif
