/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A replay fetches from a recorder. At the end of the log it also subscribes, and takes each message from whichever source has it
 * first. A live message that would leave a gap is held until the log has filled it. Fetching never stops: it advances the cursor,
 * and brings the messages of publishers that learned of the subscription too late.
 */
#include "replay/cursor.h"

#include <inttypes.h>
#include <limits.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/opts.h>
#include <weft/random.h>

#define RETRY_NS REPLAY_SECOND_NS
#define JOIN_NS REPLAY_SECOND_NS          /* how long the first live message waits for those recorded before it */
#define SILENCE_NS (5 * REPLAY_SECOND_NS) /* how long a gap waits for the log, and a request before failover */
#define LOST_REPLIES_MAX 3

struct weft_replay {
	struct weft_topics *topics, *own_topics;
	struct weft_publisher *requests;
	struct weft_subscriber *replies, *live;
	struct replay_request request;
	uint64_t asked_ns, retry_ns; /* when it was first sent, and when to repeat it */
	unsigned int lost_replies;
	bool may_fail_over, has_reply, is_at_end, has_warned;

	struct replay_position position;    /* after what was taken from the log */
	struct replay_input entries;        /* the rest of the last reply */
	struct weft_topic_message recorded; /* the entry before those; no topic: none */
	struct replay_place recorded_end;
	uint64_t complete_ns; /* with these entries, it has all that was recorded by this time */

	const struct weft_topic_message *held; /* the next live message, or NULL */
	uint64_t held_ns;
	bool is_joined, has_hold_expired;

	struct sequence_table taken;
	struct sequence_table ahead; /* the publishers that have got further than position */
	struct weft_topic_message message;
};

void weft_replay_opts_init(struct weft_replay_opts *opts, size_t size)
{
	const struct weft_replay_opts defaults = {0};

	weft_opts_fill(opts, size, &defaults, sizeof defaults);
}

static void send_request(struct weft_replay *replay)
{
	/* If this fails, it is repeated. */
	(void)weft_publish_until(replay->requests, &replay->request, sizeof replay->request, 0);
	replay->retry_ns = replay_now() + RETRY_NS;
}

static void ask(struct weft_replay *replay, const struct replay_position *position)
{
	replay->request.query.serial++;
	replay->request.query.position = *position;
	replay->request.recorder = position->recorder ?: replay->request.recorder;
	replay->request.flags = replay->is_at_end ? REPLAY_WAIT : 0;
	replay->lost_replies = 0;
	replay->asked_ns = replay_now();
	send_request(replay);
}

static int denied(const struct weft_replay *replay)
{
	return weft_set_error(WEFT_EACCES, "replaying \"%s\": weftd's rules deny it; it needs one grant for all of it",
			      replay->request.query.pattern);
}

static void warn_of_silence(const struct weft_replay *replay)
{
	const char *pattern = replay->request.query.pattern;

	if (replay->may_fail_over)
		weft_log(WEFT_LOG_ERROR, "replay", "no recorder that covers %s answers; waiting for one", pattern);
	else
		weft_log(WEFT_LOG_ERROR, "replay",
			 "recorder %016" PRIx64 " does not answer, or does not cover %s; waiting for it",
			 replay->request.recorder, pattern);
}

static int ask_again(struct weft_replay *replay)
{
	if (!replay->has_reply && weft_publisher_wait(replay->requests, UINT_MAX, 0) == -WEFT_EACCES) {
		send_request(replay);
		return denied(replay);
	}
	if (!replay->is_at_end && replay_now() >= replay->asked_ns + SILENCE_NS) {
		if (!replay->has_warned)
			warn_of_silence(replay);
		replay->has_warned = true;
		/* Another recorder starts over, so all publishers so far must be remembered. */
		if (replay->may_fail_over && replay->taken.by_id.count < SEQUENCES_MAX)
			replay->request.recorder = 0;
	}
	send_request(replay);
	return 0;
}

static int copy_sequences(struct sequence_table *to, const struct sequence_table *from)
{
	WEFT_LIST_FOR_EACH(at, &from->entries)
		if (weft__sequences_advance(to, SEQUENCE_ENTRY(at)->node.hash, SEQUENCE_ENTRY(at)->progress) < 0)
			return -WEFT_ENOMEM;
	return 0;
}

static int receive_reply(struct weft_replay *replay, const struct weft_topic_message *message)
{
	char topic[WEFT_TOPIC_NAME_MAX + 1];
	struct replay_reply reply;

	/* The subscription also matches topics for which a narrower grant is enough. */
	if (strcmp(message->topic, weft__replay_topic(REPLAY_REPLIES, &replay->request.query, topic)) != 0)
		return 0;
	/* A reply that does not fit weftd's memory is reported as missed. */
	if (message->missed == 1 && ++replay->lost_replies >= LOST_REPLIES_MAX)
		replay->request.flags |= REPLAY_OMIT_LARGE;
	if (message->len_bytes < sizeof reply)
		return 0;
	memcpy(&reply, message->data, sizeof reply);
	if (memcmp(&reply.query, &replay->request.query, sizeof reply.query) != 0 || !reply.next.recorder)
		return 0;
	if (reply.next.recorder != replay->position.recorder && copy_sequences(&replay->ahead, &replay->taken) < 0)
		return -WEFT_ENOMEM;
	replay->entries = (struct replay_input){(const char *)message->data + sizeof reply,
						message->len_bytes - sizeof reply};
	replay->has_reply = true;
	replay->has_warned = replay->has_hold_expired = false;
	replay->is_at_end = reply.is_at_end;
	if (reply.is_at_end)
		replay->complete_ns = replay->asked_ns;
	ask(replay, &reply.next); /* so that the recorder reads on while these entries are taken */
	if (!reply.is_at_end || replay->live)
		return 0;
	return weft_subscriber_open(replay->topics, reply.query.pattern, NULL, &replay->live);
}

/* Waits on the sources whose last message is used up. */
static int receive(struct weft_replay *replay, uint64_t deadline_ns)
{
	const struct weft_topic_message *message;
	struct weft_subscriber *subscribers[2];
	unsigned int count = 0, index;
	int rc;

	if (!replay->recorded.topic)
		subscribers[count++] = replay->replies;
	if (replay->live && !replay->held)
		subscribers[count++] = replay->live;
	if (!count)
		return -WEFT_ETIMEDOUT;
	rc = weft_subscriber_next_any(subscribers, count, deadline_ns, &index, &message);
	if (rc < 0)
		return rc == -WEFT_EACCES ? denied(replay) : rc;
	if (subscribers[index] == replay->replies)
		return receive_reply(replay, message);
	replay->held = message;
	if (!replay->has_hold_expired)
		replay->held_ns = replay_now();
	return 0;
}

static bool is_duplicate(const struct weft_replay *replay, const struct weft_topic_message *message)
{
	return message->publisher && progress_after(message) <= weft__sequences_get(&replay->taken, message->publisher);
}

static void pass_recorded(struct weft_replay *replay)
{
	weft__sequences_remove(&replay->ahead, replay->recorded.publisher, progress_after(&replay->recorded));
	replay->position = replay->request.query.position;
	if (replay->entries.left_bytes)
		replay->position.place = replay->recorded_end;
	replay->recorded.topic = NULL;
}

static void skip_duplicates(struct weft_replay *replay)
{
	while (replay->recorded.topic ||
	       weft__replay_decode_entry(&replay->entries, &replay->recorded_end, &replay->recorded)) {
		if (!is_duplicate(replay, &replay->recorded) &&
		    weft__replay_covers(replay->request.query.pattern, replay->recorded.topic))
			break;
		pass_recorded(replay);
	}
	if (!replay->recorded.topic) {
		replay->entries.left_bytes = 0;
		replay->position = replay->request.query.position;
	}
	if (replay->held && is_duplicate(replay, replay->held)) {
		replay->held = NULL;
		replay->is_joined = true;
	}
}

/* Whether the live message goes now. is_idle: no reply is waiting. */
static bool may_release(struct weft_replay *replay, bool is_idle)
{
	const struct weft_topic_message *held = replay->held;
	uint64_t progress = weft__sequences_get(&replay->taken, held->publisher) ?: PROGRESS_AT_START;
	bool is_next = held->sequence == progress / 2 && (!held->missed || held->missed == WEFT_TOPIC_MISSED_UNKNOWN);
	uint64_t limit_ns = is_next ? JOIN_NS : SILENCE_NS;

	if (is_next && replay->is_joined)
		return true;
	if (replay->recorded.topic || (replay->complete_ns < replay->held_ns + limit_ns &&
				       (!is_idle || replay_now() < MAX(replay->held_ns, replay->asked_ns) + limit_ns)))
		return false;
	replay->is_joined = replay->has_hold_expired = true;
	return true;
}

/* Yields the message, or the report of a gap before it; the message then stays for the next call. */
static int take(struct weft_replay *replay, const struct weft_topic_message *from,
		const struct weft_topic_message **out)
{
	bool is_live = from == replay->held;
	uint64_t progress = from->publisher ? weft__sequences_get(&replay->taken, from->publisher) : 0;
	bool is_whole;

	if (!progress && is_live && from->sequence > 1)
		progress = PROGRESS_AT_START;
	replay->message = weft__sequences_due(progress, from);
	progress = progress_after(&replay->message);
	is_whole = progress == progress_after(from);
	if (((is_live || !is_whole) && weft__sequences_advance(&replay->ahead, from->publisher, progress) < 0) ||
	    weft__sequences_advance(&replay->taken, from->publisher, progress) < 0)
		return -WEFT_ENOMEM;
	if (is_whole && is_live)
		replay->held = NULL;
	else if (is_whole)
		pass_recorded(replay);
	*out = &replay->message;
	return 0;
}

int weft_replay_next(struct weft_replay *replay, uint64_t deadline_ns, const struct weft_topic_message **out)
{
	for (bool is_idle = false;;) {
		int rc;

		skip_duplicates(replay);
		if (replay->held && may_release(replay, is_idle))
			return take(replay, replay->held, out);
		if (replay->recorded.topic && is_idle)
			return take(replay, &replay->recorded, out);
		if (is_idle && replay_now() >= replay->retry_ns && (rc = ask_again(replay)) < 0)
			return rc;
		if (is_idle && replay_now() >= deadline_ns)
			return weft_set_error_static(WEFT_ETIMEDOUT,
						     replay->is_at_end ? "no message came in time"
								       : "no recorder of the pattern answered in time");
		rc = receive(replay, replay->recorded.topic ? 0 : MIN(deadline_ns, replay->retry_ns));
		is_idle = rc == -WEFT_ETIMEDOUT;
		if (rc < 0 && !is_idle)
			return rc;
	}
}

int weft_replay_cursor(const struct weft_replay *replay, char **out)
{
	if (!replay->position.recorder)
		return weft_set_error_static(WEFT_EAGAIN, "the replay has no cursor until a recorder has answered");
	return weft__replay_cursor_format(&replay->position, &replay->ahead, out);
}

static int start(struct weft_replay *replay, const char *pattern, const struct weft_replay_opts *opts)
{
	/* The history gives a recorder that starts later the current request. */
	const struct weft_publisher_opts publisher_opts = {.size = sizeof publisher_opts, .history = 1};
	struct replay_query *query = &replay->request.query;
	char topic[WEFT_TOPIC_NAME_MAX + 1];
	int rc = weft_random_system(&query->id);

	query->id |= 1;
	if (rc == 0 && opts->cursor)
		rc = weft__replay_cursor_parse(opts->cursor, &replay->position, &replay->ahead)
			     ?: copy_sequences(&replay->taken, &replay->ahead);
	if (rc == 0 && !replay->topics && (rc = weft_topics_open(NULL, NULL, NULL, &replay->own_topics)) == 0)
		replay->topics = replay->own_topics;
	rc = rc ?: weft__replay_subscribe(replay->topics, REPLAY_REPLIES, query->id, pattern, NULL, &replay->replies);
	if (rc < 0)
		return rc;
	memcpy(query->pattern, pattern, strlen(pattern) + 1);
	query->version = REPLAY_VERSION;
	query->last = opts->last;
	query->since_ns = opts->since_ns;
	replay->request.recorder = opts->recorder;
	replay->may_fail_over = !opts->cursor && !opts->recorder;
	rc = weft_publisher_open(replay->topics, weft__replay_topic(REPLAY_REQUESTS, query, topic), &publisher_opts,
				 &replay->requests);
	if (rc == 0)
		ask(replay, &replay->position);
	return rc;
}

int weft_replay_open(struct weft_topics *topics, const char *pattern, const struct weft_replay_opts *opts,
		     struct weft_replay **out)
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
	weft__sequences_init(&replay->taken);
	weft__sequences_init(&replay->ahead);
	rc = start(replay, pattern, &full);
	if (rc < 0)
		weft_replay_close(&replay);
	else
		*out = replay;
	return rc;
}

void weft_replay_close(struct weft_replay **replay_ptr)
{
	struct weft_replay *replay = *replay_ptr;

	*replay_ptr = NULL;
	if (!replay)
		return;
	weft_subscriber_close(&replay->live);
	weft_subscriber_close(&replay->replies);
	weft_publisher_close(&replay->requests);
	weft_topics_close(&replay->own_topics);
	weft__sequences_fini(&replay->taken);
	weft__sequences_fini(&replay->ahead);
	free(replay);
}
