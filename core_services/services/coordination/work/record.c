/* SPDX-License-Identifier: Apache-2.0 */
#include "coordination/work/record.h"

#include <endian.h>
#include <string.h>

enum { FLAG_FAST = 1, FLAG_NEEDS_INPUT = 2, FLAG_TOKEN = 4, FLAG_KNOWS_TOKENS = 8 };

/* Little-endian. An optional token, three strings and the data follow. */
struct header {
	uint8_t version, flags;
	uint16_t attempts, attempts_max, reserved;
	uint64_t id;
	uint32_t retry_delay_ms, locality_wait_ms;
};
_Static_assert(sizeof(struct header) == TASK_HEADER_BYTES, "the header has no padding");

static size_t append(uint8_t *out, size_t at, const void *data, size_t len_bytes)
{
	if (out && len_bytes)
		memcpy(out + at, data, len_bytes);
	return at + len_bytes;
}

size_t weft__task_encode(const struct task_record *record, uint8_t *out)
{
	const struct weft_task *task = &record->task;
	struct header header = {.version = TASK_VERSION,
				.flags = (task->fast ? FLAG_FAST : 0) | (record->needs_input ? FLAG_NEEDS_INPUT : 0) |
					 (record->token ? FLAG_TOKEN : 0) |
					 (record->knows_tokens ? FLAG_KNOWS_TOKENS : 0),
				.attempts = htole16((uint16_t)task->attempts),
				.attempts_max = htole16(record->attempts_max),
				.id = htole64(task->id),
				.retry_delay_ms = htole32(record->retry_delay_ms),
				.locality_wait_ms = htole32(record->locality_wait_ms)};
	size_t at = append(out, 0, &header, sizeof header);

	if (record->token)
		at = append(out, at, record->token, TASK_TOKEN_BYTES);
	at = append(out, at, task->capabilities, strlen(task->capabilities) + 1);
	at = append(out, at, task->input, strlen(task->input) + 1);
	at = append(out, at, task->error, strlen(task->error) + 1);
	return append(out, at, task->data, task->len_bytes);
}

static bool is_printable(char byte)
{
	return byte >= ' ' && byte <= '~';
}

static bool take_text(const char **at, const char *end, const char **out)
{
	for (*out = *at; *at < end && is_printable(**at);)
		++*at;
	return *at < end && *at - *out <= WEFT_TASK_TEXT_MAX && !*(*at)++;
}

int weft__task_decode(const void *data, size_t len_bytes, struct task_record *out)
{
	struct weft_task task = {.size = sizeof task};
	const char *at = data, *end, *token = NULL;
	struct header header;

	if (len_bytes && *at != TASK_VERSION)
		return weft_set_error_static(WEFT_EVERSION, "the task's format is unknown to this version of weft");
	if (len_bytes < sizeof header)
		return weft_set_error_static(WEFT_EPROTO, "the task is truncated");
	memcpy(&header, data, sizeof header);
	end = at + len_bytes;
	at += sizeof header;
	if (header.flags & FLAG_TOKEN) {
		if (end - at < TASK_TOKEN_BYTES)
			return weft_set_error_static(WEFT_EPROTO, "the task is truncated");
		token = at;
		at += TASK_TOKEN_BYTES;
	}
	if (!take_text(&at, end, &task.capabilities) || !take_text(&at, end, &task.input) ||
	    !take_text(&at, end, &task.error) || end - at > WEFT_TASK_DATA_MAX)
		return weft_set_error_static(WEFT_EPROTO, "the task is malformed");
	task.data = at;
	task.len_bytes = (size_t)(end - at);
	task.fast = header.flags & FLAG_FAST;
	task.attempts = le16toh(header.attempts);
	task.id = le64toh(header.id);
	*out = (struct task_record){task,
				    le16toh(header.attempts_max),
				    le32toh(header.retry_delay_ms),
				    le32toh(header.locality_wait_ms),
				    header.flags & FLAG_NEEDS_INPUT,
				    token,
				    header.flags & FLAG_KNOWS_TOKENS};
	return 0;
}

bool weft__task_capable(const char *have, const char *need)
{
	for (size_t len; *need; need += len + (need[len] == ',')) {
		const char *at = have;

		len = strcspn(need, ",");
		while (len && (strcspn(at, ",") != len || memcmp(at, need, len) != 0)) {
			at = strchr(at, ',');
			if (!at)
				return false;
			at++;
		}
	}
	return true;
}

void weft__task_copy_text(char out[WEFT_TASK_TEXT_MAX + 1], const char *text, size_t len_bytes)
{
	size_t at = 0;

	for (; at < len_bytes && at < WEFT_TASK_TEXT_MAX; at++)
		out[at] = (char)(is_printable(text[at]) ? text[at] : '?');
	out[at] = 0;
}
