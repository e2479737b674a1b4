/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The inside of an arena. A control segment has a map with one bit for each line of 64 bytes that is taken, so
 * giving a piece back never needs memory.
 */
#ifndef MEM_ARENA_PRIVATE_H
#define MEM_ARENA_PRIVATE_H

#include <weft/arena.h>
#include <weft/list.h>
#include <weft_internal/reclaim.h>

#include <pthread.h>
#include <stdatomic.h>

#define ARENA_LINE_BYTES 64

struct arena_segment {
	struct weft_list link;
	struct weft_segment segment;
	uint64_t *lines_taken; /* NULL: a data segment */
	size_t line_count;
	size_t carved_bytes;
	uint64_t pins;
	bool is_sparse; /* its pages come on first use, until it is pinned */
};

struct weft_arena {
	pthread_mutex_t lock; /* of everything below */
	struct weft_arena_opts opts;
	struct weft_list segments;
	uint32_t last_id;
	_Atomic size_t total_bytes;     /* also read without the lock */
	_Atomic uint32_t opening_count; /* segments that are getting their pages; a hint, which orders nothing */
	struct weft_list retired, watches;
	bool starts_small;          /* constant after weft__arena_start_small */
	uint32_t reused_id_count;   /* constant; 0 with private pages, which no driver shares */
	_Atomic uint32_t id_refs[]; /* of the segment itself, and of drivers; needs no lock */
};

/* As weft_segment_open, but with small pages that come on first use. Peers refuse the segment until it is populated. */
int weft__mem_segment_open_sparse(const struct weft_segment_opts *opts, struct weft_segment *out);
int weft__mem_segment_populate(const struct weft_segment *segment);

/*
 * Adds a segment; control: with a map of lines. Without the lock: it is only taken for moments, so that nobody waits
 * while pages are being made.
 */
int weft__mem_arena_add(struct weft_arena *arena, size_t len_bytes, int numa_node, bool control,
			struct arena_segment **out);
/* With the lock held. The id comes with a reference. */
uint32_t weft__mem_arena_new_id(struct weft_arena *arena);
/* With the lock held. */
struct arena_segment *weft__mem_arena_find(struct weft_arena *arena, uint32_t segment_id);

#endif
