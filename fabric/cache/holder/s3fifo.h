/* SPDX-License-Identifier: Apache-2.0 */
/*
 * S3-FIFO eviction (Yang et al., SOSP 2023). New entries go into a small queue, which gets a tenth of the capacity. Those that
 * are hit there move to the main queue; the others are evicted early, so a scan displaces little. A ghost table remembers them,
 * and sends them straight to the main queue if they return.
 */
#ifndef CACHE_HOLDER_S3FIFO_H
#define CACHE_HOLDER_S3FIFO_H

#include <weft/list.h>

struct s3fifo_entry {
	struct weft_list link;
	uint64_t key, size_bytes; /* the caller sets these; keys are uniformly distributed */
	uint8_t hits;
	bool in_main;
};

struct s3fifo_queue {
	struct weft_list entries;
	uint64_t count, bytes;
};

struct s3fifo {
	struct s3fifo_queue small, main;
	struct s3fifo_ghost *ghosts; /* direct-mapped; allocated with the first eviction */
	uint64_t ghost_count, evictions;
};

/*
 * The ineligible entries at the end of each queue, so that a series of evictions passes over them once and not once per victim.
 * Zero it at the start, and after an insertion or a change of what is eligible.
 */
struct s3fifo_scan {
	uint64_t skipped_small, skipped_main;
};

void weft__s3fifo_init(struct s3fifo *fifo);
void weft__s3fifo_fini(struct s3fifo *fifo);
void weft__s3fifo_insert(struct s3fifo *fifo, struct s3fifo_entry *entry);
void weft__s3fifo_hit(struct s3fifo_entry *entry);
/* The next entry to evict among those that are eligible, or NULL. It stays in its queue. */
struct s3fifo_entry *weft__s3fifo_victim(struct s3fifo *fifo, struct s3fifo_scan *scan,
					 bool (*eligible)(struct s3fifo_entry *entry, void *user), void *user);
/* An entry that is evicted, as opposed to deleted, is remembered. */
void weft__s3fifo_remove(struct s3fifo *fifo, struct s3fifo_entry *entry, bool evicted);

#endif
