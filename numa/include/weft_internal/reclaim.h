/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Returning data segments to the system; not installed. A pool gives up a free segment, the arena closes it, and the drivers that
 * watch the arena make their peers unmap it. Its id is reused once nobody refers to it.
 */
#ifndef WEFT_INTERNAL_RECLAIM_H
#define WEFT_INTERNAL_RECLAIM_H

#include <weft/pool.h>
#include <weft/worker.h>

#define WEFT__REUSED_SEGMENT_IDS 1024u /* drivers index their tables by id */

/* ---- arenas. Thread: any ---- */

struct weft__arena_watch {
	struct weft_list link;
	struct weft_worker *worker;
	struct weft_work_item item; /* posted to the worker after segments have closed */
};
/* Keeps the watch until weft__arena_unwatch, which also cancels its item. */
void weft__arena_watch(struct weft_arena *arena, struct weft__arena_watch *watch);
void weft__arena_unwatch(struct weft_arena *arena, struct weft__arena_watch *watch);

/* Like weft_arena_segment, which pins a segment for good, but only until weft__arena_unpin. */
const struct weft_segment *weft__arena_pin(struct weft_arena *arena, uint32_t segment_id);
void weft__arena_unpin(struct weft_arena *arena, uint32_t segment_id);
bool weft__arena_has(struct weft_arena *arena, uint32_t segment_id);
bool weft__arena_is_pinned(struct weft_arena *arena, uint32_t segment_id);
/* A reference keeps an id from being reused. These two take no lock. */
void weft__arena_ref_id(struct weft_arena *arena, uint32_t segment_id);
void weft__arena_unref_id(struct weft_arena *arena, uint32_t segment_id);
/* The bytes of all its segments. Takes no lock. */
size_t weft__arena_total_bytes(const struct weft_arena *arena);
/* Whether a new segment is getting its pages, which can take seconds. Takes no lock. */
bool weft__arena_is_growing(const struct weft_arena *arena);
/* Marks a segment for weft__arena_collect. False: it is pinned. */
bool weft__arena_retire(struct weft_arena *arena, uint32_t segment_id);
/* Closes the retired segments. Slow. */
void weft__arena_collect(struct weft_arena *arena);

/* Drops the pages of a peer's segment. Its addresses stay readable, and read as zeros. */
void weft__mapping_discard(const struct weft_mapping *mapping);

/* ---- pools. Thread: owner ---- */

/* The bytes in use, which may be slightly out of date. Thread: any. */
size_t weft__pool_out_bytes(const struct weft_pool *pool);
/* Like weft_pool_adopt, but the segment holds one buffer of more than half its size, so that no small buffer can keep it in use. */
int weft__pool_adopt_dedicated(struct weft_pool *pool, const struct weft_segment *segment);

enum weft__trim {
	WEFT__TRIM_IDLE, /* free segments that were not used since the last such call, except those for the usual messages */
	WEFT__TRIM_USED, /* all free segments but the first, and the newest if it has never been used */
	WEFT__TRIM_FREE, /* all free segments but the first */
	WEFT__TRIM_ALL,  /* all free segments */
};
/*
 * Retires segments. WEFT__TRIM_IDLE keeps the oldest that fit into reserve_bytes. Returns whether it has spared a segment that a
 * later call may take: with WEFT__TRIM_IDLE one that is busy, and with WEFT__TRIM_USED the newest.
 */
bool weft__pool_trim(struct weft_pool *pool, struct weft_arena *arena, enum weft__trim how, size_t reserve_bytes);
/* Whether releasing the pool's buffers may make room for len_bytes: a segment is large enough, or a busy one could then close. */
bool weft__pool_may_make_room(const struct weft_pool *pool, struct weft_arena *arena, size_t len_bytes);

#endif
