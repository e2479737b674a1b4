/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/protocol.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>

#define ALIGN_BYTES ((size_t)8) /* roundup masks with this type, so a narrower one would cut a size */
#define KEPT_BYTES ((size_t)8 << 20)

/* The topic follows with a zero, and then the data. Each is padded to ALIGN_BYTES. */
struct __attribute__((packed)) replay_record {
	uint64_t publisher, sequence;
	uint64_t size; /* of the data, or how many messages a report covers */
	uint8_t type;
};

int weft__replay_no_memory(void)
{
	return weft_set_error_static(WEFT_ENOMEM, "no memory for recorded messages");
}

void *weft__replay_extend(struct replay_buffer *buffer, size_t len_bytes)
{
	size_t total_bytes = buffer->len_bytes + len_bytes;

	if (!buffer->data || total_bytes > buffer->size_bytes) {
		size_t size_bytes = total_bytes + MIN(total_bytes, KEPT_BYTES) + ALIGN_BYTES;
		char *data = realloc(buffer->data, size_bytes);

		if (!data)
			return NULL;
		buffer->data = data;
		buffer->size_bytes = size_bytes;
	}
	buffer->len_bytes = total_bytes;
	return buffer->data + total_bytes - len_bytes;
}

void weft__replay_clear(struct replay_buffer *buffer)
{
	buffer->len_bytes = 0;
	if (buffer->size_bytes <= KEPT_BYTES)
		return;
	free(buffer->data);
	*buffer = (struct replay_buffer){0};
}

int weft__replay_encode(struct replay_buffer *out, const struct weft_topic_message *message)
{
	const struct replay_record record = {
		.publisher = message->publisher,
		.sequence = message->sequence,
		.size = message->missed ?: message->len_bytes,
		.type = !*message->topic ? REPLAY_CHECKPOINT : (message->missed ? REPLAY_REPORT : REPLAY_MESSAGE),
	};
	size_t topic_bytes = strlen(message->topic) + 1;
	size_t header_bytes = roundup(sizeof record + topic_bytes, ALIGN_BYTES);
	size_t total_bytes = header_bytes + roundup(message->len_bytes, ALIGN_BYTES);
	char *at = weft__replay_extend(out, total_bytes);

	if (!at)
		return weft__replay_no_memory();
	memset(at + header_bytes - ALIGN_BYTES, 0, ALIGN_BYTES);
	memset(at + total_bytes - ALIGN_BYTES, 0, ALIGN_BYTES);
	memcpy(at, &record, sizeof record);
	memcpy(at + sizeof record, message->topic, topic_bytes);
	if (message->len_bytes)
		memcpy(at + header_bytes, message->data, message->len_bytes);
	return 0;
}

static bool is_valid(const struct replay_record *record, size_t topic_len)
{
	if (record->type == REPLAY_CHECKPOINT)
		return !topic_len && !record->size && record->sequence <= 4 * REPLAY_SEQUENCE_MAX;
	if (!topic_len || topic_len > WEFT_TOPIC_NAME_MAX || record->sequence > REPLAY_SEQUENCE_MAX)
		return false;
	if (record->type == REPLAY_REPORT)
		return record->size == WEFT_TOPIC_MISSED_UNKNOWN ||
		       (record->size && record->size <= REPLAY_SEQUENCE_MAX - record->sequence);
	return record->type == REPLAY_MESSAGE && record->size <= UINT32_MAX;
}

bool weft__replay_decode(struct replay_input *in, struct weft_topic_message *out)
{
	size_t topic_len, header_bytes, total_bytes;
	struct replay_record record;

	if (in->left_bytes <= sizeof record)
		return false;
	memcpy(&record, in->next, sizeof record);
	topic_len = strnlen(in->next + sizeof record, in->left_bytes - sizeof record);
	if (!is_valid(&record, topic_len))
		return false;
	header_bytes = roundup(sizeof record + topic_len + 1, ALIGN_BYTES);
	total_bytes = header_bytes + (record.type == REPLAY_MESSAGE ? roundup(record.size, ALIGN_BYTES) : 0);
	if (total_bytes > in->left_bytes)
		return false;
	*out = (struct weft_topic_message){.topic = in->next + sizeof record,
					   .publisher = record.publisher,
					   .sequence = record.sequence};
	if (record.type == REPLAY_MESSAGE) {
		out->data = in->next + header_bytes;
		out->len_bytes = record.size;
	} else {
		out->missed = record.size;
	}
	in->next += total_bytes;
	in->left_bytes -= total_bytes;
	return true;
}

bool weft__replay_decode_entry(struct replay_input *in, struct replay_place *after, struct weft_topic_message *out)
{
	struct replay_input record;

	if (in->left_bytes < sizeof *after)
		return false;
	record = (struct replay_input){in->next + sizeof *after, in->left_bytes - sizeof *after};
	if (!weft__replay_decode(&record, out) || !*out->topic)
		return false;
	memcpy(after, in->next, sizeof *after);
	*in = record;
	return true;
}

bool weft__replay_decode_request(const struct weft_topic_message *message, struct replay_request *out)
{
	char topic[WEFT_TOPIC_NAME_MAX + 1];

	if (message->len_bytes < sizeof *out)
		return false;
	memcpy(out, message->data, sizeof *out);
	return out->query.version == REPLAY_VERSION && !out->query.pattern[WEFT_REPLAY_PATTERN_MAX] &&
	       strcmp(message->topic, weft__replay_topic(REPLAY_REQUESTS, &out->query, topic)) == 0 &&
	       !strpbrk(topic, "*>");
}

int weft__replay_subscribe(struct weft_topics *topics, const char *prefix, uint64_t id, const char *pattern,
			   const struct weft_subscriber_opts *opts, struct weft_subscriber **out)
{
	char full[WEFT_TOPIC_NAME_MAX + 1], id_text[17] = "*";
	int rc = -WEFT_EINVAL;

	if (id)
		snprintf(id_text, sizeof id_text, "%016" PRIx64, id);
	if (pattern && strlen(pattern) <= WEFT_REPLAY_PATTERN_MAX && !weft__is_replay_topic(pattern)) {
		snprintf(full, sizeof full, "%s%s.%s", prefix, id_text, pattern);
		rc = weft_subscriber_open(topics, full, opts, out);
	}
	if (rc != -WEFT_EINVAL)
		return rc;
	return weft_set_error(WEFT_EINVAL,
			      "invalid pattern: use 1 to %d bytes of tokens separated by dots, without spaces; "
			      "* must be a whole token, > the last one, and " REPLAY_PREFIX " is reserved",
			      WEFT_REPLAY_PATTERN_MAX);
}

const char *weft__replay_topic(const char *prefix, const struct replay_query *query,
			       char topic[WEFT_TOPIC_NAME_MAX + 1])
{
	snprintf(topic, WEFT_TOPIC_NAME_MAX + 1, "%s%016" PRIx64 ".%s", prefix, query->id, query->pattern);
	/* Any other * or > stays, which makes the topic, and so a request on it, invalid. */
	for (char *at = topic; (at = strpbrk(at, "*>")); at++)
		if (weft__is_whole_token(topic, at))
			*at = REPLAY_WILDCARD;
	return topic;
}

bool weft__replay_covers(const char *pattern, const char *other)
{
	while (*pattern != '>') {
		size_t len = strcspn(pattern, "."), other_len = strcspn(other, ".");

		if (*pattern == '*' ? *other == '>' : len != other_len || memcmp(pattern, other, len) != 0)
			return false;
		if (!pattern[len] || !other[other_len])
			return pattern[len] == other[other_len];
		pattern += len + 1;
		other += other_len + 1;
	}
	return true;
}
