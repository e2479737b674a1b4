/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replay fetches from a recorder. At the end of the log it also subscribes, and takes each message from whichever source has it
 * first. A live message that would leave a gap is held until the log has filled it. Fetching never stops: it advances the cursor,
 * and brings the messages of publishers that learned of the subscription too late.
 *
 * A replay of a replicated log only fetches, so it sees only committed messages and never holds publishers back.
 */
#include "replay/replay.h"

#include "replay/cursor.h"
#include "replay/recordings.h"
#include "replay/selection.h"

#include <limits.h>
#include <sys/param.h>
#include <weft/opts.h>

#define JOIN_NS REPLAY_SECOND_NS          /* how long the first live message waits for those recorded before it */
#define SILENCE_NS (5 * REPLAY_SECOND_NS) /* how long a gap waits for the log */

struct weft_replay {
	struct weft_topics *topics, *own_topics;
	struct weft_subscriber *live;
	struct replay_reader reader;
	struct weft_replay_opts opts; /* its strings only tell whether they were given */
	bool has_reply, is_at_end, is_caught_up, has_warned;
	struct replay_selection selection;
	bool is_report_due; /* `message` holds a report about the whole log, which precedes the entries */

	struct replay_cursor cursor;
	struct replay_input entries;   /* the rest of the last reply */
	struct replay_record recorded; /* the entry before those; type 0: none */
	struct replay_place recorded_end;
	uint64_t recorded_ns; /* its time */
	uint64_t complete_ns; /* with these entries, it has all that was recorded by this time */

	const struct weft_topic_message *held; /* the next live message, or NULL */
	uint64_t held_ns;
	bool is_joined, has_hold_expired;

	struct weft_topic_message message;
	struct replay_place message_start, message_end;
	uint64_t log_start;
	bool needs_replicated;
	uint64_t time_ns;
};

void weft_replay_opts_init(struct weft_replay_opts *opts, size_t size)
{
	const struct weft_replay_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static const char *pattern_of(const struct weft_replay *replay)
{
	return replay->reader.request.query.pattern;
}

static int denied(const struct weft_replay *replay)
{
	return weft_set_error(WEFT_EACCES, "replaying \"%s\": weftd's rules deny it; it needs one grant for all of it",
			      pattern_of(replay));
}

static void queue_report(struct weft_replay *replay, enum weft_replay_loss reason)
{
	replay->message = (struct weft_topic_message){.topic = pattern_of(replay),
						      .sequence = reason,
						      .missed = WEFT_TOPIC_MISSED_UNKNOWN};
	replay->time_ns = weft__replay_wall_ns();
	replay->is_report_due = true;
}

/* Lets other recorders answer. One without a name has to start over, so all publishers so far must be remembered. */
static void fail_over(struct weft_replay *replay)
{
	struct replay_request *request = &replay->reader.request;
	bool may_start_over = !replay->opts.cursor && !replay->is_caught_up && !replay->cursor.taken.evicted_stamp;

	if (replay->reader.pinned || replay->reader.backup)
		return;
	if (replay->cursor.is_replicated) { /* the recording may have a new log, with another id */
		request->recording = replay->cursor.recording;
		request->flags |= REPLAY_REPLICATED;
		request->recorder = 0;
	} else if (replay->cursor.recording) {
		request->recording = replay->cursor.recording;
		weft__cursor_offer(&replay->cursor, request);
		request->flags &= ~(uint64_t)(REPLAY_WAIT | (may_start_over ? REPLAY_RESUME : 0));
	} else if (may_start_over) {
		request->recorder = 0;
	}
}

static int ask_again(struct weft_replay *replay)
{
	struct replay_reader *reader = &replay->reader;
	uint64_t now_ns = replay_now(), silent_ns = now_ns - MAX(reader->asked_ns, reader->heard_ns);

	if (silent_ns >= READER_SILENCE_NS || (!replay->has_reply && reader->heard_ns < reader->asked_ns))
		fail_over(replay);
	weft__reader_repeat(reader);
	if (!replay->has_reply && weft_publisher_wait(reader->requests, UINT_MAX, 0) == -WEFT_EACCES)
		return denied(replay);
	if (reader->refused_ns && now_ns >= reader->refused_ns + READER_SILENCE_NS / 2) {
		reader->refused_ns = 0;
		return weft_set_error(WEFT_EBUSY, "replaying \"%s\": the recorder serves as many replays as it can",
				      pattern_of(replay));
	}
	replay->selection.retries += replay->selection.retries != 0;
	if (replay->cursor.is_replicated && !replay->opts.until_caught_up &&
	    (replay->is_at_end || silent_ns >= READER_SILENCE_NS) &&
	    weft__selection_has_ended(&replay->selection, replay->topics, pattern_of(replay), replay->cursor.recording))
		queue_report(replay, WEFT_REPLAY_LOSS_ENDED);
	/* A caller that has paused has not repeated its request, so the silence alone proves nothing. */
	if ((!replay->is_at_end || (replay->cursor.is_replicated && reader->repeats > SILENCE_NS / REPLAY_SECOND_NS)) &&
	    silent_ns >= SILENCE_NS && !replay->has_warned) {
		weft__reader_warn_of_silence(reader);
		replay->has_warned = true;
	}
	return 0;
}

/* Whether to continue in the answer's log, which is not the cursor's. */
static bool accept_log(struct weft_replay *replay, const struct replay_answer *answer)
{
	enum selection_verdict verdict = SELECTION_ACCEPT;

	if (replay->cursor.is_replicated) {
		if (answer->is_replicated) /* a legacy log of the same name is older */
			queue_report(replay, WEFT_REPLAY_LOSS_REPLACED);
		return answer->is_replicated;
	}
	if (!replay->cursor.position.recorder && !replay->reader.request.recording && !replay->opts.recorder)
		verdict = weft__selection_judge(&replay->selection, replay->topics, pattern_of(replay), answer);
	if (verdict == SELECTION_FALL_BACK)
		queue_report(replay, WEFT_REPLAY_LOSS_DOWNTIME);
	return verdict != SELECTION_REJECT;
}

static int receive_reply(struct weft_replay *replay, const struct weft_topic_message *message)
{
	struct replay_reader *reader = &replay->reader;
	struct replay_cursor *cursor = &replay->cursor;
	struct replay_answer answer;
	uint64_t wall_ns;

	if (!weft__reader_receive(reader, message, &answer) ||
	    (answer.next.recorder != cursor->position.recorder && !accept_log(replay, &answer)))
		return 0;
	if (replay->needs_replicated && !answer.is_replicated)
		return weft_set_error(
			WEFT_ENOTSUP,
			"a consumer group needs a replicated log: run `weft upgrade finish`, and start all recorders");
	if (answer.next.recorder != cursor->position.recorder && weft__cursor_switch(cursor, &answer) < 0)
		return -WEFT_ENOMEM;
	weft__selection_check_name(&replay->selection, answer.recording);
	cursor->recording = cursor->recording ?: answer.recording;
	cursor->is_replicated = answer.is_replicated;
	cursor->changeover = answer.changeover;
	replay->entries = answer.entries;
	replay->recorded_ns = 0;
	replay->has_reply = true;
	reader->backup = answer.redirect ?: reader->backup;
	replay->has_warned = replay->has_hold_expired = false;
	replay->is_at_end = answer.is_at_end;
	if (answer.is_at_end)
		replay->complete_ns = reader->asked_ns;
	reader->request.recording = 0; /* it names the recorder, which may restart without its recording */
	wall_ns = weft__replay_wall_ns();
	cursor->since_ns = MIN(cursor->since_ns, wall_ns); /* a future time counts as now */
	reader->request.query.since_ns = cursor->since_ns;
	if (answer.is_replicated) /* a log that replaces this one is read in full */
		reader->request.query.last = false;
	weft__reader_ask(reader, answer.next, answer.is_at_end); /* so that the recorder reads on meanwhile */
	if (answer.is_replicated) {
		replay->held = NULL;
		weft_subscriber_close(&replay->live);
		return 0;
	}
	if (!answer.is_at_end || replay->live || replay->opts.until_caught_up)
		return 0;
	return weft_subscriber_open(replay->topics, pattern_of(replay), NULL, &replay->live);
}

/* Waits on the sources whose last message is used up. */
static int receive(struct weft_replay *replay, uint64_t deadline_ns)
{
	const struct weft_topic_message *message;
	struct weft_subscriber *subscribers[2];
	unsigned int count = 0, index;
	int rc;

	if (!replay->recorded.type)
		subscribers[count++] = replay->reader.replies;
	if (replay->live && !replay->held)
		subscribers[count++] = replay->live;
	if (!count)
		return -WEFT_ETIMEDOUT;
	rc = weft_subscriber_next_any(subscribers, count, deadline_ns, &index, &message);
	if (rc < 0)
		return rc == -WEFT_EACCES ? denied(replay) : rc;
	if (subscribers[index] == replay->reader.replies)
		return receive_reply(replay, message);
	if (!message->publisher) {
		queue_report(replay, WEFT_REPLAY_LOSS_DOWNTIME);
		return 0;
	}
	replay->held = message;
	if (!replay->has_hold_expired)
		replay->held_ns = replay_now();
	return 0;
}

/* Many publishers evict one from `taken`, but never from `ahead`, whose messages the log will repeat. */
static uint64_t progress_of(const struct weft_replay *replay, uint64_t publisher)
{
	uint64_t taken = weft__sequences_get(&replay->cursor.taken, publisher);
	uint64_t ahead = weft__sequences_get(&replay->cursor.ahead, publisher);

	return MAX(taken, ahead);
}

static bool is_duplicate(const struct weft_replay *replay, const struct weft_topic_message *message)
{
	return message->publisher && progress_after(message) <= progress_of(replay, message->publisher);
}

static int pass_recorded(struct weft_replay *replay)
{
	struct replay_cursor *cursor = &replay->cursor;
	const struct replay_record *record = &replay->recorded;

	if (record->note.kind == NOTE_TIME)
		replay->recorded_ns = record->note.time.wall_ns;
	else if (record->note.kind == NOTE_LOG_START)
		replay->log_start = record->note.log_start;
	else if (record->note.kind == NOTE_UNCONFIRMED)
		weft__selection_warn_unconfirmed(&replay->selection, pattern_of(replay));
	else if (record->note.kind == NOTE_MARK)
		weft__cursor_add_mark(cursor, &record->note.mark);
	else if (record->type != REPLAY_NOTE && record->type != REPLAY_LATE &&
		 weft__cursor_pass(cursor, &record->message, replay->recorded_end) < 0)
		return -WEFT_ENOMEM;
	cursor->position.place = replay->recorded_end;
	replay->recorded.type = 0;
	return 0;
}

/* Finds the next entry to take. */
static int skip_duplicates(struct weft_replay *replay)
{
	struct replay_record *record = &replay->recorded;

	while (record->type || weft__replay_decode_entry(&replay->entries, &replay->recorded_end, record)) {
		if (record->type != REPLAY_NOTE && !weft__replay_covers(pattern_of(replay), record->message.topic))
			record->type = 0;
		else if (record->type == REPLAY_LATE ||
			 (record->type != REPLAY_NOTE && !is_duplicate(replay, &record->message)))
			break;
		else if (pass_recorded(replay) < 0)
			return -WEFT_ENOMEM;
	}
	if (!record->type) {
		replay->entries.left_bytes = 0;
		replay->cursor.position = replay->reader.request.query.position;
		replay->is_caught_up |= replay->is_at_end;
	}
	if (replay->held && is_duplicate(replay, replay->held)) {
		replay->held = NULL;
		replay->is_joined = true;
	}
	return 0;
}

/* Whether the live message goes now. is_idle: no reply is waiting. */
static bool may_release(struct weft_replay *replay, bool is_idle)
{
	const struct weft_topic_message *held = replay->held;
	uint64_t progress = progress_of(replay, held->publisher) ?: PROGRESS_AT_START;
	bool is_next = held->sequence == progress / 2 && (!held->missed || held->missed == WEFT_TOPIC_MISSED_UNKNOWN);
	uint64_t limit_ns = is_next ? JOIN_NS : SILENCE_NS;

	if (is_next && replay->is_joined)
		return true;
	if (replay->recorded.type ||
	    (replay->complete_ns < replay->held_ns + limit_ns &&
	     (!is_idle || replay_now() < MAX(replay->held_ns, replay->reader.heard_ns) + limit_ns)))
		return false;
	replay->is_joined = replay->has_hold_expired = true;
	return true;
}

/* Yields the message, or the report of a gap before it; the message then stays for the next call. */
static int take(struct weft_replay *replay, const struct weft_topic_message *from,
		const struct weft_topic_message **out)
{
	struct replay_cursor *cursor = &replay->cursor;
	bool is_live = from == replay->held;
	bool is_late = !is_live && replay->recorded.type == REPLAY_LATE; /* out of sequence, yet no duplicate */
	uint64_t progress = from->publisher && !is_late ? progress_of(replay, from->publisher) : 0;
	bool is_whole;
	int rc = 0;

	if (is_live && cursor->ahead.by_id.count >= SEQUENCES_MAX - 1 &&
	    !weft__sequences_get(&cursor->ahead, from->publisher))
		return weft_set_error(WEFT_ENOSPC,
				      "replaying \"%s\": %u publishers are ahead of the log; start its recorder",
				      pattern_of(replay), SEQUENCES_MAX - 1);
	if (!progress && is_live && from->sequence > 1)
		progress = PROGRESS_AT_START;
	replay->message = weft__sequences_due(progress, from);
	replay->message_start = cursor->position.place;
	replay->time_ns = is_live ? weft__replay_wall_ns() : replay->recorded_ns;
	progress = progress_after(&replay->message);
	is_whole = progress == progress_after(from);
	if (is_live || !is_whole)
		rc = weft__sequences_advance(&cursor->ahead, from->publisher, progress)
			     ?: weft__sequences_advance(&cursor->taken, from->publisher, progress);
	else
		rc = pass_recorded(replay);
	if (rc < 0)
		return rc;
	if (is_whole && is_live)
		replay->held = NULL;
	replay->message_end = cursor->position.place;
	(void)skip_duplicates(replay); /* to know whether it has caught up; an error comes again in the next call */
	*out = &replay->message;
	return 0;
}

int weft_replay_next(struct weft_replay *replay, uint64_t deadline_ns, const struct weft_topic_message **out)
{
	for (bool is_idle = false;;) {
		int rc = skip_duplicates(replay);

		if (rc < 0)
			return rc;
		if (replay->is_report_due) {
			replay->is_report_due = false;
			stpcpy(replay->cursor.pattern, pattern_of(replay));
			replay->message_start = replay->message_end = replay->cursor.position.place;
			*out = &replay->message;
			return 0;
		}
		if (replay->is_caught_up && replay->opts.until_caught_up)
			return weft_set_error_static(WEFT_ECLOSED, "the replay has reached the end of the log");
		if (replay->held && may_release(replay, is_idle) &&
		    (rc = take(replay, replay->held, out)) != -WEFT_ENOSPC)
			return rc;
		if (replay->recorded.type && is_idle)
			return take(replay, &replay->recorded.message, out);
		if (is_idle && replay_now() >= replay->reader.retry_ns && (rc = ask_again(replay) ?: rc) < 0)
			return rc;
		if (replay->is_report_due)
			continue;
		if (is_idle && replay_now() >= deadline_ns)
			return weft_set_error_static(WEFT_ETIMEDOUT,
						     replay->is_at_end ? "no message came in time"
								       : "no recorder of the pattern answered in time");
		rc = receive(replay, replay->recorded.type ? 0 : MIN(deadline_ns, replay->reader.retry_ns));
		is_idle = rc == -WEFT_ETIMEDOUT;
		if (rc < 0 && !is_idle)
			return rc;
	}
}

uint64_t weft_replay_time(const struct weft_replay *replay)
{
	return replay->time_ns;
}

bool weft_replay_is_caught_up(const struct weft_replay *replay)
{
	return replay->is_caught_up;
}

int weft_replay_cursor(const struct weft_replay *replay, char **out)
{
	if (!replay->cursor.position.recorder)
		return weft_set_error_static(WEFT_EAGAIN, "the replay has no cursor until a recorder has answered");
	return weft__cursor_format(&replay->cursor, out);
}

struct consumer_position weft__replay_message_end(const struct weft_replay *replay)
{
	return (struct consumer_position){replay->cursor.position.recorder, replay->message_end.block,
					  replay->message_end.offset};
}

uint64_t weft__replay_block_before(const struct weft_replay *replay)
{
	return replay->message_start.block;
}

uint64_t weft__replay_log_start(const struct weft_replay *replay)
{
	return replay->log_start;
}

struct consumer_position weft__replay_position(const struct weft_replay *replay)
{
	const struct replay_position *position = &replay->cursor.position;

	return (struct consumer_position){replay->has_reply ? position->recorder : 0, position->place.block,
					  position->place.offset};
}

static int start(struct weft_replay *replay, const char *pattern, const struct replay_scope *scope)
{
	const struct weft_replay_opts *opts = &replay->opts;
	struct replay_request *request = &replay->reader.request;
	struct replay_cursor *cursor = &replay->cursor;
	int rc = opts->cursor ? weft__cursor_parse(cursor, opts->cursor) : 0;

	if (rc == 0 && opts->recording)
		rc = weft__recording_check(opts->recording, 1);
	if (rc == 0 && !replay->topics && (rc = weft_topics_open(NULL, NULL, NULL, &replay->own_topics)) == 0)
		replay->topics = replay->own_topics;
	rc = rc ?: weft__reader_open(&replay->reader, replay->topics, pattern);
	if (rc < 0)
		return rc;
	/* The cursor keeps its pattern until the report is taken, so that a replay that ends earlier does not lose it. */
	if (*cursor->pattern && !weft__replay_covers(cursor->pattern, pattern))
		queue_report(replay, WEFT_REPLAY_LOSS_PATTERN);
	else
		stpcpy(cursor->pattern, pattern);
	if (!opts->cursor)
		cursor->since_ns = opts->since_ns;
	request->query.last = opts->last && !opts->cursor;
	request->query.since_ns = cursor->since_ns;
	request->recorder = opts->recorder;
	request->flags = opts->until_caught_up ? 0 : REPLAY_FOLLOWS;
	replay->reader.pinned = opts->cursor ? 0 : opts->recorder;
	request->recording = opts->cursor ? 0 : weft__recording_hash(opts->recording);
	replay->selection.overridden = opts->cursor ? weft__recording_hash(opts->recording) : 0;
	if (scope) {
		replay->needs_replicated = true;
		request->recording = cursor->recording = scope->recording;
		request->partitions = scope->partitions;
		cursor->position = (struct replay_position){scope->start.log,
							    .place = {scope->start.block, scope->start.offset}};
		cursor->is_replicated = scope->start.log != 0;
	}
	weft__reader_ask(&replay->reader, cursor->position, false);
	return 0;
}

int weft__replay_open(struct weft_topics *topics, const char *pattern, const struct weft_replay_opts *opts,
		      const struct replay_scope *scope, struct weft_replay **out)
{
	struct weft_replay_opts full;
	struct weft_replay *replay;
	int rc = WEFT_OPTS_TAKE(weft_replay_opts, &full, opts);

	if (rc < 0)
		return rc;
	replay = calloc(1, sizeof *replay);
	if (!replay)
		return weft__replay_no_memory();
	replay->topics = topics;
	replay->opts = full;
	weft__cursor_init(&replay->cursor);
	rc = start(replay, pattern, scope);
	if (rc < 0)
		weft_replay_close(&replay);
	else
		*out = replay;
	return rc;
}

int weft_replay_open(struct weft_topics *topics, const char *pattern, const struct weft_replay_opts *opts,
		     struct weft_replay **out)
{
	return weft__replay_open(topics, pattern, opts, NULL, out);
}

void weft_replay_close(struct weft_replay **replay_ptr)
{
	struct weft_replay *replay = *replay_ptr;

	*replay_ptr = NULL;
	if (!replay)
		return;
	weft_subscriber_close(&replay->live);
	weft__reader_close(&replay->reader);
	weft_topics_close(&replay->own_topics);
	weft__cursor_fini(&replay->cursor);
	free(replay);
}
