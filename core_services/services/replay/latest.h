/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An index of each topic's latest message and latest report.
 */
#ifndef WEFT_REPLAY_LATEST_H
#define WEFT_REPLAY_LATEST_H

#include "replay/log.h"

#include <weft_internal/hash_table.h>

struct latest_entry {
	struct weft_hash_node node;
	struct weft_list link;
	struct replay_place after;
	uint64_t publisher, sequence, time_ns;
	bool is_report, is_fetched; /* fetched: its time is by another host's clock, and gets no correction */
	char topic[];
};

struct latest_index {
	struct weft_hash_table by_topic;
	struct weft_list entries; /* in the order of the log */
};

#define LATEST_ENTRY(at) WEFT_CONTAINER_OF(at, struct latest_entry, link)

void weft__latest_init(struct latest_index *index, uint64_t key);
void weft__latest_fini(struct latest_index *index);
struct latest_entry *weft__latest_find(const struct latest_index *index, const char *topic, bool is_report);
/* Blocks are added in the order of the log, with their times uncorrected. -WEFT_ENOMEM. */
int weft__latest_add(struct latest_index *index, const struct recording *log, const struct recording_block *block);
/* Forgets the blocks below that position. */
void weft__latest_trim(struct latest_index *index, uint64_t position);

#endif
