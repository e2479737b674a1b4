/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What consumer groups need of a replay beyond weft/replay.h.
 */
#ifndef WEFT_REPLAY_REPLAY_H
#define WEFT_REPLAY_REPLAY_H

#include "replay/protocol.h"

#include <weft_internal/consumer_groups.h>

/* A part of a replicated recording. */
struct replay_scope {
	uint64_t recording; /* the hash of its name */
	struct consumer_position start;
	struct replay_partitions partitions; /* older recorders also send the others */
};

/* As weft_replay_open. With a scope, weft_replay_next returns -WEFT_ENOTSUP if the log is not replicated. */
int weft__replay_open(struct weft_topics *topics, const char *pattern, const struct weft_replay_opts *opts,
		      const struct replay_scope *scope, struct weft_replay **out);
/* Where the last message or report ends. Unlike the position, that is the same for all replays. */
struct consumer_position weft__replay_message_end(const struct weft_replay *replay);
/* Before the next message. Its log is 0 until a recorder has answered. */
struct consumer_position weft__replay_position(const struct weft_replay *replay);
/* Where the log was read up to before that message, so that a replay from there repeats a report of a missing part. */
uint64_t weft__replay_block_before(const struct weft_replay *replay);
/* Only a replay that starts at the time UINT64_MAX learns it; otherwise 0. */
uint64_t weft__replay_log_start(const struct weft_replay *replay);

#endif
