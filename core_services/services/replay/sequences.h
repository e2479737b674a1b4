/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How far each publisher's messages have got, to drop duplicates and find gaps. A publisher's progress is twice its next
 * sequence number, plus 1 once the loss of contact there is reported. 0 means unknown.
 */
#ifndef WEFT_REPLAY_SEQUENCES_H
#define WEFT_REPLAY_SEQUENCES_H

#include <weft/topic.h>
#include <weft_internal/hash_table.h>

#define SEQUENCES_MAX (1u << 20)
#define PROGRESS_AT_START 2u /* expects message 1 */

struct sequence_entry {
	struct weft_hash_node node; /* its hash is the publisher's id, which is random */
	struct weft_list link;
	uint64_t progress;
	uint64_t stamp; /* the table's, when it was last advanced */
};

struct sequence_table {
	struct weft_hash_table by_id;
	struct weft_list entries;      /* the least recently advanced first, which is evicted beyond SEQUENCES_MAX */
	uint64_t stamp, evicted_stamp; /* the owner sets the first; the second is that of the last entry evicted */
	uint64_t needed_stamp;         /* not 0: entries from this stamp on are never evicted */
};

#define SEQUENCE_ENTRY(at) WEFT_CONTAINER_OF(at, struct sequence_entry, link)

void weft__sequences_init(struct sequence_table *table);
void weft__sequences_fini(struct sequence_table *table);
uint64_t weft__sequences_get(const struct sequence_table *table, uint64_t publisher);
/* Never lowers it. -WEFT_ENOMEM. */
int weft__sequences_advance(struct sequence_table *table, uint64_t publisher, uint64_t progress);
/* Never raises it. */
void weft__sequences_rewind(struct sequence_table *table, uint64_t publisher, uint64_t progress);
/* Forgets the publisher, unless it is beyond that progress. */
void weft__sequences_remove(struct sequence_table *table, uint64_t publisher, uint64_t progress);

/* A message or report is a duplicate unless this exceeds its publisher's progress. */
static inline uint64_t progress_after(const struct weft_topic_message *message)
{
	if (message->missed == WEFT_TOPIC_MISSED_UNKNOWN)
		return 2 * message->sequence + 1;
	return 2 * (message->sequence + (message->missed ?: 1));
}

/* What is due at that progress, given a message that is no duplicate: the report of a gap before it, or its new part. */
struct weft_topic_message weft__sequences_due(uint64_t progress, const struct weft_topic_message *message);

#endif
