/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The changes in their order. Compaction, which all members do alike, only moves a mark; each member sweeps behind it at its own
 * pace, and nothing that can be seen depends on how far it is.
 */
#include "state/store_private.h"

#include <stdlib.h>
#include <weft/errors.h>

#define SWEEP_MIN 16u
#define SWEEP_AHEAD UINT64_C(4)

struct signature *weft__signature_make(struct store *store, const struct author *author)
{
	struct signature *signature = weft__heap_take(&store->heap, sizeof *signature);

	if (signature)
		*signature = (struct signature){.author = *author, .references = 1};
	return signature;
}

void weft__signature_drop(struct store *store, struct signature *signature)
{
	if (signature && !--signature->references)
		weft__heap_give(&store->heap, signature);
}

int weft__history_reserve(struct history *history)
{
	size_t count = history->page_count;
	struct event **pages;

	if (history->end / HISTORY_PAGE_EVENTS - history->swept / HISTORY_PAGE_EVENTS < count)
		return 0;
	pages = weft__state_reserve(history->pages, &history->page_capacity, count + 1, sizeof(struct event *));
	if (!pages)
		return -WEFT_ENOMEM;
	history->pages = pages;
	pages[count] = weft__state_allocate(HISTORY_PAGE_EVENTS * sizeof(struct event));
	if (!pages[count])
		return -WEFT_ENOMEM;
	history->page_count++;
	return 0;
}

void weft__history_commit(struct store *store, struct version *version, const struct audit_stamp *stamp)
{
	/* A change costs what its compaction will free. */
	uint32_t cost_bytes = STORE_OVERHEAD_BYTES + store_cost(store_older(store, version));

	*history_event(&store->history,
		       store->history.committed++) = (struct event){version,        version->revision, stamp->signature,
								    stamp->wall_ns, stamp->cause,      cost_bytes};
	if (stamp->signature)
		stamp->signature->references++;
	store->usage.history_used_bytes += cost_bytes;
	store->history.added_bytes += cost_bytes;
}

uint64_t weft__history_seek(const struct store *store, uint64_t revision)
{
	uint64_t low = store->history.first, high = store->history.committed;

	while (low < high) {
		uint64_t middle = low + (high - low) / 2;

		if (history_event(&store->history, middle)->revision < revision)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

int weft__history_at(const struct store *store, uint64_t number, struct change *out)
{
	const struct event *event;

	if (number < store->history.first)
		return -WEFT_ECOMPACTED;
	if (number >= store->history.committed)
		return -WEFT_ENOENT;
	event = history_event(&store->history, number);
	*out = (struct change){
		.version = event->version,
		.before = store_before(store, event->version),
		.author = event->signature ? &event->signature->author : NULL,
		.wall_ns = event->wall_ns,
		.cause = event->cause,
	};
	return 0;
}

void weft__history_compact(struct store *store, uint64_t revision)
{
	struct history *history = &store->history;
	struct store_usage *usage = &store->usage;

	if (revision > store->compacted)
		store->compacted = revision;
	for (; history->first < history->committed; history->first++) {
		const struct event *event = history_event(history, history->first);

		if (event->revision > store->compacted) {
			/* The latest stays at any size, for those who watch. */
			if (usage->history_used_bytes <= usage->history_bytes || event->revision == store->revision)
				break;
			store->compacted = event->revision;
		}
		usage->history_used_bytes -= event->cost_bytes;
	}
}

static void sweep_event(struct store *store, const struct event *event)
{
	struct version *version = event->version, *older = store_older(store, version);

	if (older) {
		/* Pairs with follow() in view.c: a reader that misses the older one sees that its revision is compacted. */
		atomic_store_explicit(&version->older, 0, memory_order_release);
		weft__heap_give(&store->heap, older);
	}
	if (!version->created && weft__trie_find(store->trie, version_key(version)) == version) {
		weft__trie_remove(store->trie, version_key(version));
		weft__heap_give(&store->heap, version);
	}
	weft__signature_drop(store, event->signature);
}

/* What is swept has left the caches long ago. */
static inline __attribute__((always_inline)) void prefetch(const struct store *store)
{
	const struct history *history = &store->history;
	const struct version *older;

	if (history->swept + 3 * SWEEP_AHEAD >= history->committed)
		return;
	__builtin_prefetch(history_event(history, history->swept + 3 * SWEEP_AHEAD));
	__builtin_prefetch(history_event(history, history->swept + 2 * SWEEP_AHEAD)->version);
	older = store_older(store, history_event(history, history->swept + SWEEP_AHEAD)->version);
	if (older)
		__builtin_prefetch((const uint64_t *)older - 1); /* the head of its block */
}

void weft__history_sweep(struct store *store)
{
	struct history *history = &store->history;
	uint64_t budget = history->added_bytes / STORE_OVERHEAD_BYTES;

	budget = SWEEP_MIN + (budget < STORE_CHANGES_MAX ? budget : STORE_CHANGES_MAX);
	history->added_bytes = 0;
	for (; budget && history->swept < history->first && history->swept < history->pinned; budget--) {
		pulse_step(&store->pulse);
		prefetch(store);
		sweep_event(store, history_event(history, history->swept));
		if (++history->swept % HISTORY_PAGE_EVENTS)
			continue;
		free(history->pages[0]);
		memmove(history->pages, history->pages + 1, --history->page_count * sizeof(struct event *));
	}
}
