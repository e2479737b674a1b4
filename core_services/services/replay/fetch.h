/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds the records that a replay asks for, with an index of each topic's latest message.
 */
#ifndef WEFT_REPLAY_FETCH_H
#define WEFT_REPLAY_FETCH_H

#include "replay/log.h"

#include <weft_internal/hash_table.h>

struct latest_index {
	struct weft_hash_table by_topic;
	struct weft_list entries; /* in the order of the log */
};

void weft__latest_init(struct latest_index *index, uint64_t key);
void weft__latest_fini(struct latest_index *index);
/* Blocks are added in the order of the log. -WEFT_ENOMEM. */
int weft__latest_add(struct latest_index *index, const struct recording_block *block);
/* Forgets the blocks below that position. */
void weft__latest_trim(struct latest_index *index, uint64_t position);

/* Where this log's answer to the query begins. */
struct replay_position weft__fetch_start(const struct recording *log, const struct replay_query *query);
/* Appends entries of a reply, and advances the position. It reads a few MiB at most, so it may find none. */
int weft__fetch(struct recording *log, const struct latest_index *index, const struct replay_request *request,
		struct replay_position *position, struct replay_buffer *out);

#endif
