/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Which segments a pool gives up. A sealed memfd cannot have holes punched into it, so only whole segments go.
 */
#include "mem/pool_private.h"

#include <weft_internal/reclaim.h>

static bool is_free(const struct pool_segment *owner)
{
	for (unsigned int i = 0; i < POOL_SLAB_CLASSES; i++)
		if (owner->fixed[i].used_count)
			return false;
	return owner->blocks[1].state == POOL_BLOCK_FREE &&
	       (owner->is_dedicated || owner->blocks[1].run_blocks == owner->block_count);
}

/* A free segment is used from its first block on. */
static bool is_untouched(const struct pool_segment *owner)
{
	for (unsigned int i = 0; i < POOL_SLAB_CLASSES; i++)
		if (owner->fixed[i].carved_count)
			return false;
	return !owner->blocks[1].was_used;
}

/* The dedicated segment that was reused last: a size that repeats is a usual one, however large. */
static const struct pool_segment *find_usual(const struct weft_pool *pool)
{
	const struct pool_segment *usual = NULL;

	for (const struct pool_segment *owner = pool->segments; owner; owner = owner->next)
		if (owner->use_count > 1 && (!usual || owner->last_use > usual->last_use))
			usual = owner;
	return usual;
}

bool weft__pool_trim(struct weft_pool *pool, struct weft_arena *arena, enum weft__trim how, size_t reserve_bytes)
{
	const struct pool_segment *usual = find_usual(pool), *newest = pool->segments;
	struct pool_segment *oldest = NULL, *owner;
	bool has_spared = false;

	(void)weft__mem_slabs_reclaim(pool);
	while ((owner = pool->segments)) {
		pool->segments = owner->next;
		owner->next = oldest;
		oldest = owner;
	}
	while ((owner = oldest)) {
		size_t len_bytes = owner->block_count * POOL_BLOCK_BYTES;
		bool is_kept = (!pool->segments && how != WEFT__TRIM_ALL) ||
			       (how == WEFT__TRIM_IDLE && (len_bytes <= reserve_bytes || owner == usual));
		bool is_spared = how == WEFT__TRIM_IDLE
					 ? owner->blocks[1].was_used || !is_free(owner)
					 : how == WEFT__TRIM_USED && owner == newest && is_untouched(owner);

		oldest = owner->next;
		has_spared |= is_spared && !is_kept;
		if (len_bytes <= reserve_bytes)
			reserve_bytes -= len_bytes;
		if (how == WEFT__TRIM_IDLE)
			owner->blocks[1].was_used = !is_free(owner);
		if (!is_kept && !is_spared && is_free(owner)) {
			if (weft__arena_retire(arena, owner->segment_id)) {
				weft__mem_segment_drop(pool, owner);
				continue;
			}
			if (owner->is_dedicated) /* it is pinned, so it had better serve any size */
				weft__mem_segment_divide(pool, owner);
		}
		owner->next = pool->segments;
		pool->segments = owner;
	}
	return has_spared;
}

bool weft__pool_may_make_room(const struct weft_pool *pool, struct weft_arena *arena, size_t len_bytes)
{
	for (const struct pool_segment *owner = pool->segments; owner; owner = owner->next)
		if (owner->block_count * POOL_BLOCK_BYTES >= len_bytes ||
		    (owner->next && !is_free(owner) && !weft__arena_is_pinned(arena, owner->segment_id)))
			return true;
	return false;
}
