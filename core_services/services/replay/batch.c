/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/batch.h"

#include <sys/param.h>

static int set_time(struct recorder_batch *batch, struct replay_time fetched)
{
	if (memcmp(&fetched, &batch->fetched, sizeof fetched) == 0)
		return 0;
	batch->fetched = fetched;
	return weft__replay_encode_note(&batch->records, &(struct replay_note){NOTE_TIME, .time = fetched});
}

/* Only other recorders can fill a gap. */
static int note_gap(struct recorder_batch *batch, const struct weft_topic_message *report, uint64_t block)
{
	if (!report->missed || report->missed == WEFT_TOPIC_MISSED_UNKNOWN || !batch->source->log.recording ||
	    weft__gaps_find(&batch->source->gaps, report))
		return 0;
	batch->gap_count++;
	return weft__gaps_add(&batch->source->gaps, report, block);
}

/* A publisher is remembered while the log has a record of it, so that the log never has a message twice. */
static int advance(struct recorder_batch *batch, uint64_t publisher, uint64_t progress, uint64_t block)
{
	if (block + 1 < batch->publishers.stamp && progress <= weft__sequences_get(&batch->publishers, publisher))
		return 0; /* an old block that is read again must not make its publishers recent */
	batch->publishers.stamp = MAX(batch->publishers.stamp, block + 1);
	batch->publishers.needed_stamp = recording_start(&batch->source->log) + 1;
	return weft__sequences_advance(&batch->publishers, publisher, progress);
}

/* After a restart, the publishers' histories repeat messages that the log has, and may not reach back to its end. */
int weft__batch_add(struct recorder_batch *batch, const struct weft_topic_message *message, struct replay_time fetched)
{
	uint64_t progress = weft__sequences_get(&batch->publishers, message->publisher);
	uint64_t block = batch->source->log.end;
	int rc = 0;

	if (!progress && batch->expects_first)
		progress = PROGRESS_AT_START;
	if (!message->missed && progress >= progress_after(message) &&
	    (rc = weft__gaps_fill(&batch->source->gaps, message, block)) > 0)
		return set_time(batch, fetched) ?: weft__replay_encode_as(&batch->records, REPLAY_LATE, message);
	while (rc == 0 && progress < progress_after(message)) {
		struct weft_topic_message due = weft__sequences_due(progress, message);

		progress = progress_after(&due);
		rc = set_time(batch, fetched) ?: weft__replay_encode(&batch->records, &due);
		rc = rc ?: note_gap(batch, &due, block);
		rc = rc ?: advance(batch, due.publisher, progress, block);
	}
	return rc;
}

int weft__batch_add_note(struct recorder_batch *batch, const struct replay_note *note)
{
	return set_time(batch, (struct replay_time){0}) ?: weft__replay_encode_note(&batch->records, note);
}

int weft__batch_add_checkpoint(struct recorder_batch *batch, uint64_t count)
{
	const struct weft_list *entries = &batch->publishers.entries, *at = entries;
	int rc = 0;

	for (; count && at->prev != entries; count--)
		at = at->prev;
	for (; rc == 0 && at != entries; at = at->next)
		rc = weft__replay_encode(&batch->records,
					 &(struct weft_topic_message){.topic = "",
								      .publisher = SEQUENCE_ENTRY(at)->node.hash,
								      .sequence = SEQUENCE_ENTRY(at)->progress});
	return rc;
}

int weft__batch_recover(struct recorder_batch *batch, const struct replay_record *record, uint64_t block)
{
	const struct weft_topic_message *message = &record->message;

	if (record->type == REPLAY_NOTE)
		return 0;
	if (record->type == REPLAY_CHECKPOINT)
		return advance(batch, message->publisher, message->sequence, block);
	if (record->type == REPLAY_LATE && weft__gaps_fill(&batch->source->gaps, message, block) < 0)
		return -WEFT_ENOMEM;
	return note_gap(batch, message, block) ?: advance(batch, message->publisher, progress_after(message), block);
}

void weft__batch_swap(struct recorder_batch *batch, struct replay_buffer *records)
{
	struct replay_buffer own = batch->records;

	batch->records = *records;
	batch->fetched = (struct replay_time){0};
	*records = own;
}

void weft__batch_roll_back(struct recorder_batch *batch, uint64_t block)
{
	struct replay_input in = {batch->records.data, batch->records.len_bytes};
	struct replay_record record;

	while (weft__replay_decode(&in, &record))
		if (record.type == REPLAY_MESSAGE || record.type == REPLAY_REPORT)
			weft__sequences_rewind(&batch->publishers, record.message.publisher,
					       2 * record.message.sequence);
	weft__gaps_truncate(&batch->source->gaps, block);
	weft__batch_clear(batch);
}

void weft__batch_clear(struct recorder_batch *batch)
{
	weft__replay_clear(&batch->records);
	batch->fetched = (struct replay_time){0};
}
