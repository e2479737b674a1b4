/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes may arrive as a replay's request or the entries of a reply, or be given as a cursor.
 */
#include "fuzz.h"
#include "replay/cursor.h"

static void check_entries(struct replay_input in)
{
	struct replay_record record, decoded;
	struct replay_place after;
	uint64_t progress = 0;

	while (weft__replay_decode_entry(&in, &after, &record)) {
		struct weft_topic_message message = record.message, again;
		struct replay_buffer copy = {0};

		if (record.type == REPLAY_NOTE)
			continue;
		WEFT_ASSERT(weft__replay_encode(&copy, &message) == 0);
		WEFT_ASSERT(weft__replay_decode(&(struct replay_input){copy.data, copy.len_bytes}, &decoded));
		again = decoded.message;
		WEFT_ASSERT(progress_after(&again) == progress_after(&message) && again.len_bytes == message.len_bytes);
		WEFT_ASSERT(weft__replay_covers(message.topic, again.topic));
		free(copy.data);
		for (int steps = 0; progress < progress_after(&message); steps++) {
			again = weft__sequences_due(progress, &message);
			WEFT_ASSERT(steps < 2 && progress_after(&again) > progress);
			progress = progress_after(&again);
		}
	}
}

static void check_request(const char *data, size_t len_bytes)
{
	char topic[WEFT_TOPIC_NAME_MAX + 1], scope[WEFT_TOPIC_NAME_MAX + 1];
	const struct weft_topic_message message = {.topic = topic, .data = data, .len_bytes = len_bytes};
	struct replay_request request = {0};

	memcpy(&request, data, len_bytes < sizeof request ? len_bytes : sizeof request);
	request.query.pattern[WEFT_REPLAY_PATTERN_MAX] = 0;
	weft__replay_topic(REPLAY_REQUESTS, &request.query, topic);
	if (!weft__replay_decode_request(&message, &request))
		return;
	/* What is authorized is the pattern itself, or everything that begins like it. */
	weft__replay_scope(topic, scope);
	WEFT_ASSERT(strncmp(scope, request.query.pattern, strcspn(scope, ">")) == 0 && !strchr(scope, '*'));
	WEFT_ASSERT(strchr(scope, '>') || strcmp(scope, request.query.pattern) == 0);
}

static void check_cursor(const char *text)
{
	struct replay_cursor cursor, again;
	char *formatted;

	weft__cursor_init(&cursor);
	weft__cursor_init(&again);
	if (weft__cursor_parse(&cursor, text) == 0) {
		WEFT_ASSERT(weft__cursor_format(&cursor, &formatted) == 0);
		WEFT_ASSERT(weft__cursor_parse(&again, formatted) == 0);
		WEFT_ASSERT(memcmp(&again.position, &cursor.position, sizeof again.position) == 0);
		free(formatted);
	}
	weft__cursor_fini(&cursor);
	weft__cursor_fini(&again);
}

void fuzz_text(const char *text, size_t len_bytes)
{
	check_entries((struct replay_input){text, len_bytes});
	check_request(text, len_bytes);
	check_cursor(text);
}
