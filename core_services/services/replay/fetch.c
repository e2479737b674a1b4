/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/fetch.h"

#include <sys/param.h>

#define REPLY_BYTES ((size_t)960 << 10) /* so that a reply usually fits a buffer of 1 MiB */
#define MESSAGE_MAX_BYTES (((size_t)1 << 30) - 1024)
#define SCAN_BYTES ((size_t)4 << 20)
#define BLOCK_COST_BYTES 2048 /* what reading a block counts for, besides its length */

struct latest_entry {
	struct weft_hash_node node;
	struct weft_list link;
	struct replay_place after;
	char topic[];
};

#define LATEST_ENTRY(at) WEFT_CONTAINER_OF(at, struct latest_entry, link)

static uint64_t hash_of(const struct latest_index *index, const char *topic)
{
	return weft_hash_table_hash(&index->by_topic, topic, strlen(topic));
}

static struct latest_entry *find_latest(const struct latest_index *index, const char *topic)
{
	WEFT_HASH_FOR_EACH(node, &index->by_topic, hash_of(index, topic)) {
		struct latest_entry *entry = WEFT_CONTAINER_OF(node, struct latest_entry, node);

		if (strcmp(entry->topic, topic) == 0)
			return entry;
	}
	return NULL;
}

static struct latest_entry *add_latest(struct latest_index *index, const char *topic)
{
	struct latest_entry *entry;

	if (!weft_hash_table_reserve(&index->by_topic, index->by_topic.count + 1) ||
	    !(entry = malloc(sizeof *entry + strlen(topic) + 1)))
		return NULL;
	memcpy(entry->topic, topic, strlen(topic) + 1);
	weft_list_init(&entry->link);
	weft_hash_table_insert(&index->by_topic, &entry->node, hash_of(index, topic));
	return entry;
}

void weft__latest_init(struct latest_index *index, uint64_t key)
{
	*index = (struct latest_index){.by_topic.key = {key}};
	weft_list_init(&index->entries);
}

void weft__latest_fini(struct latest_index *index)
{
	weft__latest_trim(index, UINT64_MAX);
	weft_hash_table_fini(&index->by_topic, NULL);
}

int weft__latest_add(struct latest_index *index, const struct recording_block *block)
{
	struct replay_input in = block->records;
	struct weft_topic_message message;

	while (weft__replay_decode(&in, &message)) {
		struct latest_entry *entry;

		if (!message.data)
			continue;
		entry = find_latest(index, message.topic) ?: add_latest(index, message.topic);
		if (!entry)
			return weft__replay_no_memory();
		entry->after = (struct replay_place){block->position, block->records.left_bytes - in.left_bytes};
		weft_list_remove(&entry->link);
		weft_list_push_back(&index->entries, &entry->link);
	}
	return 0;
}

void weft__latest_trim(struct latest_index *index, uint64_t position)
{
	WEFT_LIST_FOR_EACH(at, &index->entries) {
		if (LATEST_ENTRY(at)->after.block >= position)
			break;
		weft_hash_table_remove(&index->by_topic, &LATEST_ENTRY(at)->node);
		weft_list_remove(at);
		free(LATEST_ENTRY(at));
	}
}

struct replay_position weft__fetch_start(const struct recording *log, const struct replay_query *query)
{
	if (query->position.recorder == log->id)
		return query->position;
	return (struct replay_position){.recorder = log->id,
					.place.block = weft__recording_seek(log, query->since_ns),
					.last_before = query->last ? log->end : 0,
					.since_ns = query->since_ns};
}

struct replay_fetch {
	const struct latest_index *index;
	const struct replay_request *request;
	struct replay_position *position;
	struct replay_buffer *out;
	const struct weft_list *latest; /* how far the index has been searched */
};

/* Skips the blocks that have no topic's latest message. */
static void skip_to_latest(struct replay_fetch *fetch)
{
	struct replay_position *position = fetch->position;
	uint64_t block = position->last_before;

	for (; fetch->latest != &fetch->index->entries; fetch->latest = fetch->latest->next) {
		const struct latest_entry *entry = LATEST_ENTRY(fetch->latest);

		if (entry->after.block >= position->place.block &&
		    weft__replay_covers(fetch->request->query.pattern, entry->topic)) {
			block = MIN(block, entry->after.block);
			break;
		}
	}
	if (block > position->place.block)
		position->place = (struct replay_place){block, 0};
}

static bool is_wanted(const struct replay_fetch *fetch, const struct weft_topic_message *message,
		      struct replay_place after)
{
	const struct latest_entry *latest;

	if (!*message->topic || !weft__replay_covers(fetch->request->query.pattern, message->topic))
		return false;
	if (after.block >= fetch->position->last_before)
		return true;
	latest = find_latest(fetch->index, message->topic);
	return latest && latest->after.block == after.block && latest->after.offset == after.offset;
}

static int add_entry(struct replay_fetch *fetch, const struct weft_topic_message *message, struct replay_place after)
{
	void *place = weft__replay_extend(fetch->out, sizeof after);

	if (!place)
		return weft__replay_no_memory();
	memcpy(place, &after, sizeof after);
	fetch->position->place = after;
	return weft__replay_encode(fetch->out, message);
}

static int add_block(struct replay_fetch *fetch, const struct recording_block *block)
{
	size_t max_bytes = fetch->request->flags & REPLAY_OMIT_LARGE ? REPLY_BYTES : MESSAGE_MAX_BYTES;
	struct replay_input in = block->records;
	struct weft_topic_message message;
	int rc = 0;

	while (rc == 0 && weft__replay_decode(&in, &message)) {
		struct replay_place after = {block->position, block->records.left_bytes - in.left_bytes};

		if (after.offset <= fetch->position->place.offset || !is_wanted(fetch, &message, after))
			continue;
		if (message.len_bytes > max_bytes)
			message = (struct weft_topic_message){.topic = message.topic,
							      .publisher = message.publisher,
							      .sequence = message.sequence,
							      .missed = 1};
		if (fetch->out->len_bytes > sizeof(struct replay_reply) &&
		    fetch->out->len_bytes + message.len_bytes > REPLY_BYTES)
			return -WEFT_EAGAIN;
		rc = add_entry(fetch, &message, after);
	}
	return rc;
}

int weft__fetch(struct recording *log, const struct latest_index *index, const struct replay_request *request,
		struct replay_position *position, struct replay_buffer *out)
{
	const struct weft_topic_message loss = {.topic = request->query.pattern, .missed = WEFT_TOPIC_MISSED_UNKNOWN};
	struct replay_fetch fetch = {index, request, position, out, index->entries.next};
	struct recording_block block;

	for (size_t cost = 0; cost < SCAN_BYTES && position->place.block != log->end;
	     cost += BLOCK_COST_BYTES + block.records.left_bytes) {
		int rc;

		if (position->place.block < position->last_before)
			skip_to_latest(&fetch);
		rc = weft__recording_read(log, position->place.block, &block);
		if (rc == 0 && block.time_ns >= position->since_ns) {
			position->since_ns = 0;
			if (block.position != position->place.block)
				rc = add_entry(&fetch, &loss, (struct replay_place){block.position, 0});
			rc = rc ?: add_block(&fetch, &block);
		}
		if (rc < 0)
			return rc == -WEFT_EAGAIN ? 0 : rc;
		position->place = (struct replay_place){block.end, 0};
	}
	if (position->place.block == log->end)
		position->since_ns = 0;
	return 0;
}
