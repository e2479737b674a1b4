/* SPDX-License-Identifier: Apache-2.0 */
#include "replay/protocol.h"

#include <inttypes.h>
#include <stdlib.h>
#include <sys/param.h>
#include <time.h>

#define ALIGN_BYTES ((size_t)8) /* roundup masks with this type, so a narrower one would cut a size */
#define KEPT_BYTES ((size_t)8 << 20)

/* The topic follows with a zero, and then the data. Each is padded to ALIGN_BYTES. */
struct __attribute__((packed)) record_header {
	uint64_t publisher, sequence;
	uint64_t size; /* of the data, or how many messages a report covers */
	uint8_t type;
};

uint64_t weft__replay_wall_ns(void)
{
	struct timespec now;

	clock_gettime(CLOCK_REALTIME, &now);
	return (uint64_t)now.tv_sec * REPLAY_SECOND_NS + (uint64_t)now.tv_nsec;
}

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

int weft__replay_encode_as(struct replay_buffer *out, enum replay_record_type type,
			   const struct weft_topic_message *message)
{
	const struct record_header record = {message->publisher, message->sequence,
					     message->missed ?: message->len_bytes, (uint8_t)type};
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

int weft__replay_encode(struct replay_buffer *out, const struct weft_topic_message *message)
{
	enum replay_record_type type = message->missed ? REPLAY_REPORT : REPLAY_MESSAGE;

	return weft__replay_encode_as(out, *message->topic ? type : REPLAY_CHECKPOINT, message);
}

int weft__replay_encode_note(struct replay_buffer *out, const struct replay_note *note)
{
	return weft__replay_encode_as(
		out, REPLAY_NOTE, &(struct weft_topic_message){.topic = "", .data = note, .len_bytes = sizeof *note});
}

static bool is_valid(const struct record_header *record, size_t topic_len)
{
	if (record->type == REPLAY_NOTE)
		return !topic_len && record->size >= sizeof(struct replay_note) && record->size <= UINT32_MAX;
	if (record->type == REPLAY_CHECKPOINT)
		return !topic_len && !record->size && record->sequence <= 4 * REPLAY_SEQUENCE_MAX;
	if (!topic_len || topic_len > WEFT_TOPIC_NAME_MAX || record->sequence > REPLAY_SEQUENCE_MAX)
		return false;
	if (record->type == REPLAY_REPORT)
		return record->size == WEFT_TOPIC_MISSED_UNKNOWN ||
		       (record->size && record->size <= REPLAY_SEQUENCE_MAX - record->sequence);
	return (record->type == REPLAY_MESSAGE || record->type == REPLAY_LATE) && record->size <= UINT32_MAX;
}

bool weft__replay_decode(struct replay_input *in, struct replay_record *out)
{
	size_t topic_len, header_bytes, total_bytes;
	struct record_header record;
	bool has_data;

	if (in->left_bytes <= sizeof record)
		return false;
	memcpy(&record, in->next, sizeof record);
	topic_len = strnlen(in->next + sizeof record, in->left_bytes - sizeof record);
	if (!is_valid(&record, topic_len))
		return false;
	header_bytes = roundup(sizeof record + topic_len + 1, ALIGN_BYTES);
	has_data = record.type != REPLAY_REPORT && record.type != REPLAY_CHECKPOINT;
	total_bytes = header_bytes + (has_data ? roundup(record.size, ALIGN_BYTES) : 0);
	if (total_bytes > in->left_bytes)
		return false;
	out->type = record.type;
	out->message = (struct weft_topic_message){.topic = in->next + sizeof record,
						   .data = has_data ? in->next + header_bytes : NULL,
						   .len_bytes = has_data ? record.size : 0,
						   .publisher = record.publisher,
						   .sequence = record.sequence,
						   .missed = has_data ? 0 : record.size};
	out->note.kind = 0;
	if (record.type == REPLAY_NOTE)
		memcpy(&out->note, out->message.data, sizeof out->note);
	in->next += total_bytes;
	in->left_bytes -= total_bytes;
	return true;
}

bool weft__replay_decode_entry(struct replay_input *in, struct replay_place *after, struct replay_record *out)
{
	struct replay_input record;

	if (in->left_bytes < sizeof *after)
		return false;
	record = (struct replay_input){in->next + sizeof *after, in->left_bytes - sizeof *after};
	if (!weft__replay_decode(&record, out) || out->type == REPLAY_CHECKPOINT)
		return false;
	memcpy(after, in->next, sizeof *after);
	*in = record;
	return true;
}

bool weft__replay_decode_request(const struct weft_topic_message *message, struct replay_request *out)
{
	char topic[WEFT_TOPIC_NAME_MAX + 1];

	if (message->len_bytes < offsetof(struct replay_request, max_bytes))
		return false;
	*out = (struct replay_request){0};
	memcpy(out, message->data, MIN(message->len_bytes, sizeof *out));
	return out->query.version == REPLAY_VERSION && !out->query.pattern[WEFT_REPLAY_PATTERN_MAX] &&
	       strcmp(message->topic, weft__replay_topic(REPLAY_REQUESTS, &out->query, topic)) == 0 &&
	       !strpbrk(topic, "*>");
}

int weft__replay_check_pattern(const char *pattern)
{
	if (weft__is_replay_pattern(pattern, WEFT_REPLAY_PATTERN_MAX))
		return 0;
	return weft_set_error(WEFT_EINVAL,
			      "invalid pattern: use 1 to %d bytes of tokens separated by dots, without spaces; "
			      "* must be a whole token, > the last one, and " REPLAY_PREFIX " is reserved",
			      WEFT_REPLAY_PATTERN_MAX);
}

int weft__replay_subscribe(struct weft_topics *topics, const char *prefix, uint64_t id, const char *pattern,
			   const struct weft_subscriber_opts *opts, struct weft_subscriber **out)
{
	char full[WEFT_TOPIC_NAME_MAX + 1], id_text[17] = "*";
	int rc = weft__replay_check_pattern(pattern);

	if (rc < 0)
		return rc;
	if (id)
		snprintf(id_text, sizeof id_text, "%016" PRIx64, id);
	snprintf(full, sizeof full, "%s%s.%s", prefix, id_text, pattern);
	return weft_subscriber_open(topics, full, opts, out);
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

/* Tokens are short, so one pass over their bytes is faster than the string functions. */
bool weft__replay_covers(const char *pattern, const char *other)
{
	while (*pattern != '>') {
		bool is_wildcard = *pattern == '*';

		if (is_wildcard && *other == '>')
			return false;
		for (; *pattern && *pattern != '.'; pattern++)
			if (!is_wildcard && *pattern != *other++)
				return false;
		while (is_wildcard && *other && *other != '.')
			other++;
		if (*pattern != *other || !*pattern)
			return *pattern == *other;
		pattern++;
		other++;
	}
	return true;
}
