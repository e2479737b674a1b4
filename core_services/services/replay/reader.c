/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/reader.h"

#include <inttypes.h>
#include <sys/param.h>
#include <weft/log.h>
#include <weft/random.h>

#define RETRY_NS REPLAY_SECOND_NS
#define REDIRECT_PAUSE_NS (10 * REPLAY_SECOND_NS) /* after a backup has failed */
#define LOST_REPLIES_MAX 3
#define REPLY_MIN_BYTES ((uint64_t)4 << 10)
#define REPLY_FIRST_BYTES ((uint64_t)16 << 10)
#define REPLY_NS (REPLAY_SECOND_NS / 2) /* replies are sized to take about this long */

int weft__reader_open(struct replay_reader *reader, struct weft_topics *topics, const char *pattern)
{
	/* The history gives a recorder that starts later the current request. */
	const struct weft_publisher_opts opts = {.size = sizeof opts, .history = 1};
	struct replay_query *query = &reader->request.query;
	char topic[WEFT_TOPIC_NAME_MAX + 1];
	int rc = weft_random_system(&query->id);

	query->id |= 1;
	rc = rc ?: weft__replay_subscribe(topics, REPLAY_REPLIES, query->id, pattern, NULL, &reader->replies);
	if (rc < 0)
		return rc;
	memcpy(query->pattern, pattern, strlen(pattern) + 1);
	query->version = REPLAY_VERSION;
	reader->request.max_bytes = REPLY_FIRST_BYTES;
	reader->heard_ns = replay_now();
	return weft_publisher_open(topics, weft__replay_topic(REPLAY_REQUESTS, query, topic), &opts, &reader->requests);
}

void weft__reader_close(struct replay_reader *reader)
{
	weft_subscriber_close(&reader->replies);
	reader->request.recorder = REPLAY_NOBODY;
	reader->backup = 0;
	if (reader->requests)
		weft__reader_repeat(reader);
	weft_publisher_close(&reader->requests);
}

static void return_to_primary(struct replay_reader *reader)
{
	reader->backup = 0;
	reader->redirect_ns = replay_now() + REDIRECT_PAUSE_NS;
	reader->request.recorder = reader->request.query.position.recorder;
	reader->request.flags &= ~(uint64_t)(REPLAY_REDIRECTED | REPLAY_MAY_REDIRECT);
}

void weft__reader_repeat(struct replay_reader *reader)
{
	/* A recorder answers the first repetition at the latest. */
	if (reader->repeats++ >= 2 && reader->backup)
		return_to_primary(reader);
	/* If this fails, it is repeated. */
	(void)weft_publish_until(reader->requests, &reader->request, sizeof reader->request, 0);
	reader->retry_ns = replay_now() + RETRY_NS;
}

void weft__reader_ask(struct replay_reader *reader, struct replay_position position, bool waits)
{
	struct replay_request *request = &reader->request;

	request->query.serial++;
	request->query.position = position;
	request->recorder = reader->pinned ?: reader->backup ?: position.recorder ?: request->recorder;
	request->flags = (request->flags & (REPLAY_PEER | REPLAY_FOLLOWS)) | REPLAY_NOTES | (waits ? REPLAY_WAIT : 0);
	if (reader->backup)
		request->flags |= REPLAY_REDIRECTED;
	else if (!reader->pinned && replay_now() >= reader->redirect_ns)
		request->flags |= REPLAY_MAY_REDIRECT;
	reader->lost_replies = reader->repeats = 0;
	reader->refused_ns = 0;
	reader->asked_ns = replay_now();
	weft__reader_repeat(reader);
}

/* A message is delivered only when its whole reply has come, so a slow link gets small replies. */
static void adapt_size(struct replay_reader *reader)
{
	uint64_t elapsed_ns = reader->heard_ns - reader->asked_ns, *max_bytes = &reader->request.max_bytes;

	if (reader->request.flags & REPLAY_WAIT)
		return;
	if (elapsed_ns < REPLY_NS / 4)
		*max_bytes = MIN(*max_bytes * 4, REPLAY_REPLY_BYTES);
	else if (elapsed_ns < REPLY_NS)
		*max_bytes = MIN(*max_bytes * 2, REPLAY_REPLY_BYTES);
	else if (elapsed_ns > 2 * REPLY_NS)
		*max_bytes = MAX(*max_bytes / 2, REPLY_MIN_BYTES);
}

bool weft__reader_receive(struct replay_reader *reader, const struct weft_topic_message *message,
			  struct replay_answer *out)
{
	char topic[WEFT_TOPIC_NAME_MAX + 1];
	struct replay_record first;
	struct replay_reply reply;
	struct replay_input rest;

	/* The subscription also matches topics for which a narrower grant is enough. */
	if (strcmp(message->topic, weft__replay_topic(REPLAY_REPLIES, &reader->request.query, topic)) != 0)
		return false;
	/* A reply that does not fit weftd's memory is reported as missed. */
	if (message->missed == 1 && ++reader->lost_replies >= LOST_REPLIES_MAX)
		reader->request.flags |= REPLAY_OMIT_LARGE;
	if (message->len_bytes < sizeof reply)
		return false;
	memcpy(&reply, message->data, sizeof reply);
	if (memcmp(&reply.query, &reader->request.query, sizeof reply.query) != 0)
		return false;
	if (!reply.next.recorder) {
		if (reply.is_at_end == REPLAY_SENDING) {
			reader->heard_ns = replay_now();
			reader->repeats = 0;
		} else if (reply.is_at_end == REPLAY_REFUSED && reader->backup) {
			return_to_primary(reader);
			weft__reader_repeat(reader);
		} else if (reply.is_at_end == REPLAY_REFUSED && !reader->refused_ns &&
			   replay_now() >= reader->redirect_ns) {
			reader->refused_ns = replay_now();
		}
		return false;
	}
	rest = (struct replay_input){(const char *)message->data + sizeof reply, message->len_bytes - sizeof reply};
	*out = (struct replay_answer){.next = reply.next, .is_at_end = reply.is_at_end, .entries = rest};
	if (weft__replay_decode_entry(&rest, &out->start, &first) && first.note.kind == NOTE_RECORDING) {
		out->recording = first.note.recording;
		out->is_replicated = first.note.is_replicated == 1;
		out->changeover = first.note.changeover;
		out->redirect = out->is_replicated && reader->request.flags & REPLAY_MAY_REDIRECT ? first.note.redirect
												  : 0;
	}
	if (reader->request.recording && out->recording != reader->request.recording) /* version 0.2 answers anyway */
		return false;
	reader->heard_ns = replay_now();
	if (!out->is_at_end)
		adapt_size(reader);
	return true;
}

void weft__reader_warn_of_silence(const struct replay_reader *reader)
{
	const struct replay_request *request = &reader->request;

	if (!request->recorder && !(request->flags & REPLAY_RESUME))
		weft_log(WEFT_LOG_ERROR, "replay", "no recorder that covers %s answers; waiting for one",
			 request->query.pattern);
	else
		weft_log(WEFT_LOG_ERROR, "replay",
			 "recorder %016" PRIx64 " does not answer, or does not cover %s; waiting for it",
			 request->recorder ?: request->query.position.recorder, request->query.pattern);
}
