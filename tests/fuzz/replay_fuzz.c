/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Any bytes may arrive as a replay's request or the entries of a reply, or be given as a cursor. They may also
 * come from another recorder, or stand in a recording's view.
 */
#include "fuzz.h"
#include "replay/consumer/store.h"
#include "replay/cursor.h"
#include "replay/replication/config.h"
#include "replay/replication/link.h"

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
		WEFT_ASSERT(strcmp(again.pattern, cursor.pattern) == 0);
		(void)weft__replay_covers(cursor.pattern, "orders.*.>");
		free(formatted);
	}
	weft__cursor_fini(&cursor);
	weft__cursor_fini(&again);
}

/* The input is one message, and then two fragments. */
static void check_link(const char *data, size_t len_bytes)
{
	const struct weft_topic_message messages[] = {{.data = data, .len_bytes = len_bytes},
						      {.data = data, .len_bytes = len_bytes / 2},
						      {.data = data + len_bytes / 2, .len_bytes = len_bytes / 2}};
	const struct recording log = {.id = 2};
	struct replica_link link = {.log = &log, .peers = {{.recorder = 1}}};
	struct recording_block blocks[LINK_BLOCKS_MAX];
	struct replica_range range;
	struct link_peer *peer;

	if (weft__replication_link_receive_status(&link, messages, &peer) == 0 && peer)
		WEFT_ASSERT(peer->recorder == 1 && peer->status.replica.commit <= peer->status.replica.end);
	for (size_t i = 0; i < 3; i++) {
		if (!weft__replication_link_receive_blocks(&link, &messages[i], &range, blocks))
			continue;
		for (const struct recording_block *block = blocks; range.first != range.to;
		     range.first = block++->end) {
			WEFT_ASSERT(block->position == range.first && block->end <= range.to);
			(void)weft_crc32c(0, block->records.next, block->records.left_bytes);
		}
	}
	weft__replication_link_close(&link);
}

/* The text replaces each field of a view in turn. */
static void check_view(const char *text)
{
	struct weft_value *valid, *changed;
	struct replica_view view = {0};
	struct weft_field fields[16];

	WEFT_ASSERT(weft__view_encode(&view, &valid) == 0 && weft__view_decode(valid, &view));
	for (size_t i = 0, count; weft_value_key(valid, i); i++) {
		for (count = 0; weft_value_key(valid, count); count++)
			fields[count] = (struct weft_field){weft_value_key(valid, count), weft_value_at(valid, count)};
		fields[i].value = weft_value_string(text);
		if (weft_value_map(fields, count, &changed) < 0)
			continue;
		WEFT_ASSERT(!weft__view_decode(changed, &view) || view.quorum <= REPLICAS_MAX);
		weft_value_free(&changed);
	}
	weft_value_free(&valid);
}

static void check_group(const char *text)
{
	static struct consumer_group group;

	WEFT_ASSERT(!weft__consumer_definition_decode(text, &group) ||
		    group.partition_count <= CONSUMER_PARTITIONS_MAX);
	WEFT_ASSERT(!weft__consumer_partition_decode(text, group.partitions) ||
		    strlen(group.partitions->failure.topic) <= WEFT_TOPIC_NAME_MAX);
}

void fuzz_text(const char *text, size_t len_bytes)
{
	check_entries((struct replay_input){text, len_bytes});
	check_request(text, len_bytes);
	check_cursor(text);
	check_link(text, len_bytes);
	check_view(text);
	check_group(text);
}
