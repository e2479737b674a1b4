/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The next block of a recorder's log. It drops duplicates, and reports gaps.
 */
#ifndef WEFT_REPLAY_BATCH_H
#define WEFT_REPLAY_BATCH_H

#include "replay/fetch.h"
#include "replay/sequences.h"

struct recorder_batch {
	struct replay_source *source;     /* its gaps include those of the batch */
	struct sequence_table publishers; /* as of the end of the batch */
	struct replay_buffer records;     /* not durable yet */
	struct replay_time fetched;       /* in their last NOTE_TIME */
	uint64_t gap_count;               /* of those that it has ever reported */
	bool expects_first;               /* a new publisher's earlier messages count as missed */
};

/* fetched: when another recorder took it, or zeros for a live one. Each of these: -WEFT_ENOMEM. */
int weft__batch_add(struct recorder_batch *batch, const struct weft_topic_message *message, struct replay_time fetched);
int weft__batch_add_note(struct recorder_batch *batch, const struct replay_note *note);
/* Adds the progress of that many recent publishers, so that it outlives their messages. */
int weft__batch_add_checkpoint(struct recorder_batch *batch, uint64_t count);
/* Learns a record that the log has in that block. Doing so again changes nothing. */
int weft__batch_recover(struct recorder_batch *batch, const struct replay_record *record, uint64_t block);
/* Exchanges its records with those, which have no NOTE_TIME. */
void weft__batch_swap(struct recorder_batch *batch, struct replay_buffer *records);
/* The log from that position on, and the records, may never be committed. The latter no longer count as duplicates. */
void weft__batch_roll_back(struct recorder_batch *batch, uint64_t block);
/* The records are durable. */
void weft__batch_clear(struct recorder_batch *batch);

#endif
