/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Group commit: writes that come while the disk is busy become one record, as long as each goes on where the last ended.
 */
#ifndef WEFT_STORAGE_BATCH_H
#define WEFT_STORAGE_BATCH_H

#include "storage/format.h"

#include <weft/list.h>

struct batch {
	struct weft_list link;
	struct record_head *record; /* aligned for O_DIRECT */
	size_t room_bytes;
	uint64_t number; /* of its last write; 0: it has none */
	uint64_t snapshot_index;
	bool drops_log;
	bool closed; /* its bytes are final, however often they have to be written */
};

struct batches {
	struct weft_list queue;
	struct batch *unused;     /* kept, so that a steady log allocates nothing */
	struct record_head state; /* what the next record says unless a write changes it */
	uint64_t log_bytes;
};

void weft__batches_init(struct batches *batches);
void weft__batches_free(struct batches *batches);
/* These three: -WEFT_ENOMEM, and nothing has changed. snapshot_number goes with the write's snapshot_index. */
int weft__batches_add(struct batches *batches, const struct raft_write *write, uint64_t snapshot_number);
int weft__batches_add_seal(struct batches *batches);
/* A record of an earlier life, as it is; later ones go on from it. */
int weft__batches_add_again(struct batches *batches, const struct record_head *record);

/* NULL: there is none. */
struct batch *weft__batches_first(const struct batches *batches);
void weft__batches_close_first(struct batches *batches, uint64_t oldest_sequence);
void weft__batches_drop_first(struct batches *batches);

#endif
