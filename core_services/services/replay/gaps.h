/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The gaps that a log reports, and the blocks in which their messages have come late. A replay gets those messages in the place of
 * the report, and so in order.
 */
#ifndef WEFT_REPLAY_GAPS_H
#define WEFT_REPLAY_GAPS_H

#include "replay/protocol.h"

#include <weft_internal/hash_table.h>

/* The sequence numbers from first to before end. */
struct gap_range {
	uint64_t first, end;
	uint64_t block;
};

struct log_gap {
	struct weft_hash_node node; /* its hash is the publisher's id */
	struct weft_list link;
	struct gap_range range;  /* its block has the report */
	struct gap_range *fills; /* ascending */
	size_t fill_count, capacity;
};

struct gap_index {
	struct weft_hash_table by_publisher;
	struct weft_list gaps; /* in the order of the log */
};

void weft__gaps_init(struct gap_index *index);
void weft__gaps_fini(struct gap_index *index);
/* Adds a report of a known number of messages. -WEFT_ENOMEM. */
int weft__gaps_add(struct gap_index *index, const struct weft_topic_message *report, uint64_t block);
/* The gap around that message, or NULL. */
struct log_gap *weft__gaps_find(const struct gap_index *index, const struct weft_topic_message *message);
/* Returns 1 if the log lacked the message, which is then counted as being in that block; else 0. -WEFT_ENOMEM. */
int weft__gaps_fill(struct gap_index *index, const struct weft_topic_message *message, uint64_t block);
/* The index of the first fill that ends after the sequence number, or fill_count. */
size_t weft__gap_seek(const struct log_gap *gap, uint64_t sequence);
/* Forgets the reports and late messages from that position on. */
void weft__gaps_truncate(struct gap_index *index, uint64_t position);
/* Forgets the gaps that are reported below that position. */
void weft__gaps_trim(struct gap_index *index, uint64_t position);

#endif
