/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Entries in memory: in large blocks, as they are sent and written. Also the queue of proposals and chunks that wait.
 */
#ifndef WEFT_RAFT_LOG_H
#define WEFT_RAFT_LOG_H

#include "raft/entry.h"

struct raft_block;

/* All zeros but block_bytes is an empty one. */
struct raft_log {
	size_t block_bytes;
	uint64_t base_index, base_term; /* of the entry before the first */
	uint64_t last_index, last_term;
	uint64_t end_bytes; /* where the last entry ends, if all lay in one row */
	struct raft_block **blocks, *spare;
	unsigned int count, capacity;
};

void weft__raft_log_close(struct raft_log *log);
/* Empties it; it goes on behind that entry. */
void weft__raft_log_reset(struct raft_log *log, uint64_t index, uint64_t term);
/* Copies. -WEFT_ENOMEM. */
int weft__raft_log_append(struct raft_log *log, const struct raft_entry *head, const void *payload);
/* Drops what is behind last_index, which is from the base to the last. */
void weft__raft_log_truncate(struct raft_log *log, uint64_t last_index);
/* The last index of the oldest block; UINT64_MAX if that is still being filled. */
uint64_t weft__raft_log_oldest_end(const struct raft_log *log);
void weft__raft_log_drop_oldest(struct raft_log *log);
/* Drops the entries up to index, if it has that one. */
void weft__raft_log_drop_through(struct raft_log *log, uint64_t index);

/* Of an entry that is there. */
const struct raft_entry *weft__raft_log_entry(const struct raft_log *log, uint64_t index);
/* Of an entry or the base; else 0. */
uint64_t weft__raft_log_term(const struct raft_log *log, uint64_t index);
/* The highest index up to `index` of which the term is not known to be above `term`. */
uint64_t weft__raft_log_find(const struct raft_log *log, uint64_t index, uint64_t term);
/* Of the entries that are there behind `index`. */
uint64_t weft__raft_log_bytes_after(const struct raft_log *log, uint64_t index);
/* The entry `first`, and as many up to `last` as lie behind it and fit. */
struct raft_entries weft__raft_log_run(const struct raft_log *log, uint64_t first, uint64_t last, size_t max_bytes);
/* As a queue: the run behind *taken_index, which moves on. The run before it ends here. false: there is none. */
bool weft__raft_log_take(struct raft_log *log, uint64_t *taken_index, size_t max_bytes, struct raft_entries *out);

#endif
