/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A blob on its way to this host. fetch.c has its life cycle, and receive.c takes in its pieces.
 */
#ifndef WEFT_CACHE_TRANSFER_FETCH_H
#define WEFT_CACHE_TRANSFER_FETCH_H

#include "transfer/scheduler.h"
#include "transfer/transfer.h"

struct cache_fetch {
	struct weft_list link;
	struct weft_cache_cluster *cluster;
	struct weft_blob_id id;
	uint32_t uid;       /* sources offer only what this user may read */
	unsigned int index; /* in the table of arrivals */
	struct weft__scheduler scheduler;
	struct cache_partial *partial; /* once the manifest is verified */
	unsigned int users;            /* sends and arrivals in the partial blob's memory, which outlast the end */
	bool has_ended;

	struct weft_list waiters; /* struct fetch_waiter; it ends with the last */
	bool has_trees, is_chain; /* of a broadcast; whether its trees are a single chain */
	bool is_sharing; /* it has asked to be redirected. It takes no trees then: the two could form a cycle */
	bool is_redirected;
	uint64_t progress_ns;     /* when it started, or last verified a chunk */
	bool is_part;             /* only directories want it */
	uint64_t directory_bytes; /* of the largest that wants it */

	struct {
		uint64_t tag; /* 0: none is running */
		uint64_t next_ns, give_up_ns;
		bool has_found;
	} search;
	uint64_t failed_member; /* the last source that failed, and why */
	int failure;
};

/* That user's fetch that has not ended, or NULL. */
struct cache_fetch *weft__fetch_find(const struct weft_cache_cluster *cluster, const struct weft_blob_id *id,
				     uint32_t uid);
/* Gives any user's fetch that has sources, or else finds or starts that user's. -WEFT_EAGAIN without may_start; -WEFT_ENOMEM. */
int weft__fetch_open(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, uint32_t uid, bool may_start,
		     struct cache_fetch **out);
/* Tells all who wait. An error comes with weft_last_error. */
void weft__fetch_end(struct cache_fetch *fetch, int status);
void weft__fetch_found(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, uint64_t tag,
		       const uint64_t *members, unsigned int count);
void weft__fetch_searched(struct weft_cache_cluster *cluster, const struct weft_blob_id *id, uint64_t tag,
			  uint32_t reached);
/* Says whom it is waiting for. */
void weft__fetch_describe(const struct cache_fetch *fetch, char text[REMOTE_WAIT_BYTES]);
uint64_t weft__fetch_done_bytes(const struct cache_fetch *fetch);
/* Records why a source has failed, for the error message. */
void weft__fetch_blame(struct cache_fetch *fetch, uint64_t member, int why);
void weft__fetch_source_lost(struct weft_cache_cluster *cluster, uint64_t member, int why);
void weft__fetch_step(struct weft_cache_cluster *cluster);
/* After all retrievals are closed. */
void weft__fetch_close(struct weft_cache_cluster *cluster);

/* ---- receive.c ---- */

/* -WEFT_ENOMEM. */
int weft__receive_open(struct weft_cache_cluster *cluster);
/* Sets the index of a new fetch. */
void weft__receive_add_fetch(struct cache_fetch *fetch);
/* Lets any worker receive the slot's piece, and returns the tag to request it with. 0: try again in a later step. */
uint64_t weft__receive_expect(struct cache_fetch *fetch, const struct weft__slot *slot);
/* Undoes that, unless the piece has begun to arrive. */
bool weft__receive_withdraw(struct cache_fetch *fetch, const struct weft__slot *slot);
/* Its user is the table of arrivals. Runs on any worker. */
weft_place_fn weft__receive_place;
void weft__receive_on_reply(struct weft_cache_cluster *cluster, const struct weft__transfer_message *reply);
void weft__receive_on_fragment(struct weft_cache_cluster *cluster, uint64_t from,
			       const struct weft__piece_fragment *fragment);
/* Before the data channel is closed, and after it is closed on all workers. */
void weft__receive_stop(struct weft_cache_cluster *cluster);
void weft__receive_close(struct weft_cache_cluster *cluster);

#endif
