/* SPDX-License-Identifier: Apache-2.0 */
/* Replays of recorded topics. */
#include "bridge.h"

#include <stdlib.h>
#include <string.h>
#include <weft/replay.h>

#define MESSAGES_PER_TURN 64
#define IDLE_POLL_NS 100000000

struct port_replay {
	struct weft_list link;
	struct weft_replay *replay; /* NULL once it has ended */
	void *id;
};

static struct weft_list replays = {&replays, &replays};

static int close_replay(void *object, const struct port_request *r)
{
	struct port_replay *entry = object;

	(void)r;
	if (entry->replay)
		weft_replay_close(&entry->replay);
	weft_list_remove(&entry->link);
	free(entry);
	return 0;
}

/*
 * pattern, "last" or a time, cursor or "", recorder in hexadecimal, recording or "", "true" to end with the log. An event has a
 * message and the cursor after it, or the number of missed messages.
 */
static int open_replay(const struct port_request *r)
{
	struct weft_replay_opts opts = {.size = sizeof opts,
					.last = strcmp(r->arg[1], "last") == 0,
					.since_ns = strtoull(r->arg[1], NULL, 10),
					.cursor = *r->arg[2] ? r->arg[2] : NULL,
					.recorder = strtoull(r->arg[3], NULL, 16),
					.recording = *r->arg[4] ? r->arg[4] : NULL,
					.until_caught_up = strcmp(r->arg[5], "true") == 0};
	struct weft_replay *replay;
	struct port_replay *entry;
	struct weft_topics *topics;
	int rc = topic_session(r->arg[0], &topics) ?: weft_replay_open(topics, r->arg[0], &opts, &replay);

	if (rc)
		return rc;
	entry = allocated(malloc(sizeof *entry));
	*entry = (struct port_replay){.replay = replay, .id = r->id};
	weft_list_push_back(&replays, &entry->link);
	handle_add(r, entry, close_replay);
	return 0;
}

/* Returns whether there was a message. */
static bool deliver(struct port_replay *entry)
{
	const struct weft_topic_message *message;
	char *cursor = NULL;
	int rc = weft_replay_next(entry->replay, 0, &message);

	if (rc == 0 && message->missed) {
		reply(entry->id, "event", "u", message->missed);
	} else if (rc == 0) {
		(void)weft_replay_cursor(entry->replay, &cursor);
		reply(entry->id, "event", "bs", message->data, message->len_bytes, cursor ?: "");
		free(cursor);
	} else if (rc != -WEFT_ETIMEDOUT) {
		reply_status(rc, entry->id);
		weft_replay_close(&entry->replay);
	}
	return rc == 0;
}

uint64_t poll_replays(void)
{
	bool has_more = false;

	if (weft_list_empty(&replays))
		return WEFT_NEVER;
	WEFT_LIST_FOR_EACH(at, &replays) {
		struct port_replay *entry = WEFT_CONTAINER_OF(at, struct port_replay, link);

		for (int i = 0; i < MESSAGES_PER_TURN && entry->replay && deliver(entry); i++)
			has_more = true;
	}
	return weft_clock_now(weft_clock_real()) + (has_more ? 0 : IDLE_POLL_NS);
}

void close_replays(void)
{
	WEFT_LIST_FOR_EACH(at, &replays)
		close_replay(WEFT_CONTAINER_OF(at, struct port_replay, link), NULL);
}

const struct port_operation replay_operations[] = {
	{"replay", "ssssss", open_replay},
	{0},
};
