/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the position of a time in a group's log, with a short replay.
 */
#include "replay/replay.h"

#include <weft_internal/consumer_groups.h>

static int open_probe(struct weft_topics *topics, const struct consumer_group *group, uint64_t since_ns,
		      struct weft_replay **out)
{
	const struct weft_replay_opts opts = {.size = sizeof opts, .since_ns = since_ns, .until_caught_up = true};
	/* With partitions it gets late messages in the order of the log, as members do. */
	const struct replay_scope scope = {group->recording, .partitions = {group->partition_count, UINT64_MAX}};

	return weft__replay_open(topics, group->pattern, &opts, &scope, out);
}

/* A report without a time is about the recorder, and has no position. */
static bool is_in_log(const struct weft_replay *probe, const struct weft_topic_message *message)
{
	return message->publisher || (message->sequence <= WEFT_REPLAY_LOSS_DOWNTIME && weft_replay_time(probe));
}

/* Gives the position before the first block with a message or the first loss, or else the end of the log. */
static int await_probe(struct weft_replay *probe, uint64_t deadline_ns, struct consumer_position *out)
{
	const struct weft_topic_message *message = NULL;
	int rc;

	while ((rc = weft_replay_next(probe, deadline_ns, &message)) == 0 && !is_in_log(probe, message))
		continue;
	if (rc != 0 && rc != -WEFT_ECLOSED)
		return rc;
	*out = rc == 0 ? weft__replay_message_end(probe) : weft__replay_position(probe);
	if (rc == 0 && !message->publisher && !out->offset)
		out->block = weft__replay_block_before(probe);
	out->offset = 0;
	return 0;
}

int weft__consumer_group_locate(struct weft_topics *topics, const struct consumer_group *group, uint64_t since_ns,
				uint64_t deadline_ns, struct consumer_position *out, uint64_t *log_start)
{
	struct weft_replay *probe = NULL;
	char why[512];
	int rc = open_probe(topics, group, since_ns ?: UINT64_MAX, &probe) ?: await_probe(probe, deadline_ns, out);

	if (rc == 0 && !since_ns) /* only the log's id was needed */
		out->block = 0;
	if (rc == 0 && log_start)
		*log_start = weft__replay_log_start(probe);
	snprintf(why, sizeof why, "%s", weft_last_error());
	weft_replay_close(&probe);
	return rc < 0 ? weft_set_error(-rc, "%s", why) : 0;
}
