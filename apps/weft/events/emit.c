/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `weft events emit`: one event, or a batch from standard input.
 */
#include "events/events.h"

#include <inttypes.h>
#include <string.h>

#define BATCH_EVENTS_MAX (WEFT_EVENT_BATCH_MAX / 48)

static struct weft_event batch[BATCH_EVENTS_MAX];

/* All of it is one event's data, or each line is. */
static int read_batch(const struct events_command *command, size_t *count)
{
	static char input[WEFT_EVENT_BATCH_MAX + 1];
	size_t len_bytes = fread(input, 1, sizeof input, stdin), at = 0;

	if (ferror(stdin))
		return weft_set_error(WEFT_EIO, "cannot read standard input: %m");
	batch[0].data = input;
	batch[0].len_bytes = len_bytes;
	if (!command->reads_lines)
		return 0;
	for (*count = 0; at < len_bytes && *count < BATCH_EVENTS_MAX; ++*count) {
		const char *end = memchr(input + at, '\n', len_bytes - at) ?: input + len_bytes;
		struct weft_event *event = &batch[*count];

		*event = command->event;
		event->data = input + at;
		event->len_bytes = (size_t)(end - input) - at;
		at += event->len_bytes + 1;
		if (event->len_bytes && end[-1] == '\r')
			event->len_bytes--;
	}
	if (at < len_bytes || len_bytes == sizeof input)
		return weft_set_error(WEFT_EMSGSIZE, "a batch of events must be at most 256 KiB: split the input");
	return 0;
}

int events_emit(struct events_command *command)
{
	static uint64_t ids[BATCH_EVENTS_MAX];
	const char *data = command->arguments[1] ?: "";
	size_t count = 1;
	int rc = 0;

	command->event.type = command->arguments[0];
	batch[0] = command->event;
	batch[0].data = data;
	batch[0].len_bytes = strlen(data);
	if (command->reads_lines || strcmp(data, "-") == 0)
		rc = read_batch(command, &count);
	rc = rc ?: weft_events_emit(command->events, batch, count, cluster_deadline(&command->cluster), ids);
	if (rc == -WEFT_EINVAL)
		usage_error("%s", weft_last_error());
	rc = rc ?: weft_events_flush(command->events, cluster_deadline(&command->cluster));
	for (size_t i = 0; rc == 0 && i < count; i++)
		printf(command->cluster.json ? "{\"id\":\"%016" PRIx64 "\"}\n" : "%016" PRIx64 "\n", ids[i]);
	return cluster_status(rc);
}
