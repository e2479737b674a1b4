/* SPDX-License-Identifier: Apache-2.0 */
/*
 * See registrations.h. An entry whose memory has changed is never handed out again, and goes when its last user does.
 */
#include "registrations.h"

#include <stdlib.h>
#include <sys/param.h>
#include <sys/resource.h>

#define ENTRIES_MAX 256
#define CACHED_BYTES_MAX ((size_t)4 << 30)

static struct wmpi_registration *entry_at(struct weft_list *link)
{
	return WEFT_CONTAINER_OF(link, struct wmpi_registration, link);
}

void wmpi_registrations_init(struct wmpi_registrations *cache, struct weft_node *node)
{
	struct rlimit locked = {0};

	getrlimit(RLIMIT_MEMLOCK, &locked);
	/* The node's own memory counts against that limit too. */
	*cache = (struct wmpi_registrations){.node = node, .most_bytes = MIN(locked.rlim_cur / 2, CACHED_BYTES_MAX)};
	weft_list_init(&cache->entries);
}

static void drop(struct wmpi_registrations *cache, struct wmpi_registration *entry)
{
	if (cache->node)
		(void)weft_region_close(&entry->region); /* only loans can prevent that */
	wmpi_watch_end(&entry->watch);
	weft_list_remove(&entry->link);
	cache->count--;
	cache->total_bytes -= entry->watch.end - entry->watch.begin;
	free(entry);
}

void wmpi_registrations_free(struct wmpi_registrations *cache)
{
	cache->node = NULL;
	WEFT_LIST_FOR_EACH(link, &cache->entries)
		drop(cache, entry_at(link));
}

static void shrink(struct wmpi_registrations *cache, size_t most_bytes)
{
	WEFT_LIST_FOR_EACH(link, &cache->entries) {
		if (cache->count <= ENTRIES_MAX && cache->total_bytes <= most_bytes)
			return;
		if (!entry_at(link)->users)
			drop(cache, entry_at(link));
	}
}

/* Also drops the stale entries, whose pages stay pinned until then. */
static struct wmpi_registration *find(struct wmpi_registrations *cache, uintptr_t begin, uintptr_t end,
				      unsigned int flags)
{
	struct wmpi_registration *found = NULL;

	WEFT_LIST_FOR_EACH(link, &cache->entries) {
		struct wmpi_registration *entry = entry_at(link);
		bool is_valid = entry->is_watched && !wmpi_watch_has_changed(&entry->watch);

		if (!is_valid && !entry->users)
			drop(cache, entry);
		else if (is_valid && entry->flags == flags && entry->watch.begin <= begin && end <= entry->watch.end)
			found = entry;
	}
	return found;
}

/* Absorbs the unused entries that overlap the range, so that buffers which overlap do not keep displacing each other. */
static void merge(struct wmpi_registrations *cache, uintptr_t *begin, uintptr_t *end, unsigned int flags)
{
	WEFT_LIST_FOR_EACH(link, &cache->entries) {
		struct wmpi_registration *entry = entry_at(link);

		if (entry->users || entry->flags != flags || entry->watch.end <= *begin || *end <= entry->watch.begin)
			continue;
		*begin = MIN(*begin, entry->watch.begin);
		*end = MAX(*end, entry->watch.end);
		drop(cache, entry);
	}
}

static struct wmpi_registration *add(struct wmpi_registrations *cache, uintptr_t begin, uintptr_t end,
				     unsigned int flags)
{
	struct wmpi_registration *entry = malloc(sizeof *entry);

	if (!entry)
		return NULL;
	*entry = (struct wmpi_registration){.watch = {.begin = begin, .end = end}, .flags = flags};
	entry->is_watched = wmpi_watch_begin(&entry->watch); /* first, so that no change is missed */
	weft_list_push_back(&cache->entries, &entry->link);
	cache->count++;
	cache->total_bytes += end - begin;
	if (weft_region_open(cache->node, (const void *)begin, end - begin, flags, &entry->region) < 0) {
		drop(cache, entry);
		return NULL;
	}
	cache->made++;
	return entry;
}

struct wmpi_registration *wmpi_register(struct wmpi_registrations *cache, const void *data, size_t len_bytes,
					unsigned int flags)
{
	uintptr_t begin = (uintptr_t)data, end = begin + len_bytes;
	struct wmpi_registration *entry;

	wmpi_watch_settle(data);
	entry = find(cache, begin, end, flags);
	if (!entry) {
		merge(cache, &begin, &end, flags);
		shrink(cache, cache->most_bytes - MIN(end - begin, cache->most_bytes));
		entry = add(cache, begin, end, flags);
	}
	if (!entry && end - begin > len_bytes)
		entry = add(cache, (uintptr_t)data, (uintptr_t)data + len_bytes, flags);
	if (!entry)
		return NULL;
	entry->users++;
	weft_list_remove(&entry->link);
	weft_list_push_back(&cache->entries, &entry->link);
	return entry;
}

void wmpi_unregister(struct wmpi_registrations *cache, struct wmpi_registration **entry)
{
	if (*entry && !--(*entry)->users && !(*entry)->is_watched)
		drop(cache, *entry);
	*entry = NULL;
	shrink(cache, cache->most_bytes);
}
