/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Closing an arena's segments while it is in use, and reusing their ids.
 */
#include <weft/assert.h>
#include <weft/errors.h>

#include "mem/arena_private.h"

#include <stdatomic.h>
#include <stdlib.h>

void weft__arena_ref_id(struct weft_arena *arena, uint32_t segment_id)
{
	if (segment_id < arena->reused_id_count)
		atomic_fetch_add_explicit(&arena->id_refs[segment_id], 1, memory_order_relaxed);
}

void weft__arena_unref_id(struct weft_arena *arena, uint32_t segment_id)
{
	/* release: pairs with the acquire in weft__mem_arena_new_id */
	if (segment_id < arena->reused_id_count)
		atomic_fetch_sub_explicit(&arena->id_refs[segment_id], 1, memory_order_release);
}

uint32_t weft__mem_arena_new_id(struct weft_arena *arena)
{
	uint32_t id = 1;

	/* acquire: pairs with the release in weft__arena_unref_id */
	while (id <= arena->last_id && id < arena->reused_id_count &&
	       atomic_load_explicit(&arena->id_refs[id], memory_order_acquire))
		id++;
	if (id > arena->last_id || id >= arena->reused_id_count)
		id = ++arena->last_id;
	weft__arena_ref_id(arena, id);
	return id;
}

/* After a failure, peers refuse the segment, and the next pin tries again. */
static void populate_pinned(struct weft_arena *arena, struct arena_segment *entry)
{
	struct weft_error_scope scope;

	weft_error_scope_begin(&scope);
	if (weft__mem_segment_populate(&entry->segment) == 0) {
		pthread_mutex_lock(&arena->lock);
		entry->is_sparse = false;
		pthread_mutex_unlock(&arena->lock);
	}
	weft_error_scope_end(&scope, 0);
}

const struct weft_segment *weft__arena_pin(struct weft_arena *arena, uint32_t segment_id)
{
	struct arena_segment *entry;
	bool is_sparse;

	pthread_mutex_lock(&arena->lock);
	entry = weft__mem_arena_find(arena, segment_id);
	if (entry)
		entry->pins++;
	is_sparse = entry && entry->is_sparse;
	pthread_mutex_unlock(&arena->lock);
	if (is_sparse)
		populate_pinned(arena, entry);
	return entry ? &entry->segment : NULL;
}

void weft__arena_unpin(struct weft_arena *arena, uint32_t segment_id)
{
	struct arena_segment *entry;

	pthread_mutex_lock(&arena->lock);
	entry = weft__mem_arena_find(arena, segment_id);
	WEFT_ASSERT(entry && entry->pins);
	entry->pins--;
	pthread_mutex_unlock(&arena->lock);
}

size_t weft__arena_total_bytes(const struct weft_arena *arena)
{
	return atomic_load_explicit(&arena->total_bytes, memory_order_relaxed);
}

bool weft__arena_has(struct weft_arena *arena, uint32_t segment_id)
{
	bool has;

	pthread_mutex_lock(&arena->lock);
	has = weft__mem_arena_find(arena, segment_id);
	pthread_mutex_unlock(&arena->lock);
	return has;
}

bool weft__arena_is_pinned(struct weft_arena *arena, uint32_t segment_id)
{
	const struct arena_segment *entry;
	bool is_pinned;

	pthread_mutex_lock(&arena->lock);
	entry = weft__mem_arena_find(arena, segment_id);
	is_pinned = entry && entry->pins;
	pthread_mutex_unlock(&arena->lock);
	return is_pinned;
}

bool weft__arena_retire(struct weft_arena *arena, uint32_t segment_id)
{
	struct arena_segment *entry;
	bool is_pinned;

	pthread_mutex_lock(&arena->lock);
	entry = weft__mem_arena_find(arena, segment_id);
	WEFT_ASSERT(entry && !entry->lines_taken);
	is_pinned = entry->pins;
	if (!is_pinned) {
		weft_list_remove(&entry->link);
		weft_list_push_back(&arena->retired, &entry->link);
	}
	pthread_mutex_unlock(&arena->lock);
	return !is_pinned;
}

void weft__arena_collect(struct weft_arena *arena)
{
	struct weft_list *link;

	pthread_mutex_lock(&arena->lock);
	/* The analyser cannot tell that a popped entry is off the list. NOLINTNEXTLINE(clang-analyzer-unix.Malloc) */
	while ((link = weft_list_pop_front(&arena->retired))) {
		struct arena_segment *entry = WEFT_CONTAINER_OF(link, struct arena_segment, link);

		arena->total_bytes -= entry->segment.len_bytes;
		weft__arena_unref_id(arena, entry->segment.segment_id);
		WEFT_LIST_FOR_EACH(at, &arena->watches) {
			struct weft__arena_watch *watch = WEFT_CONTAINER_OF(at, struct weft__arena_watch, link);

			weft_work_post(watch->worker, &watch->item, 0);
		}
		pthread_mutex_unlock(&arena->lock);
		weft_segment_close(&entry->segment);
		free(entry);
		pthread_mutex_lock(&arena->lock);
	}
	pthread_mutex_unlock(&arena->lock);
}

void weft__arena_watch(struct weft_arena *arena, struct weft__arena_watch *watch)
{
	pthread_mutex_lock(&arena->lock);
	weft_list_push_back(&arena->watches, &watch->link);
	pthread_mutex_unlock(&arena->lock);
}

void weft__arena_unwatch(struct weft_arena *arena, struct weft__arena_watch *watch)
{
	pthread_mutex_lock(&arena->lock);
	weft_list_remove(&watch->link);
	pthread_mutex_unlock(&arena->lock);
	weft_work_cancel(watch->worker, &watch->item);
}
