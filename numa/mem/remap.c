/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Copy-on-write mappings of segments. Keeping the descriptor of each peer's segment would use up the process's limit. Instead, a
 * segment has an inaccessible private mapping, the template, of which mremap(2) duplicates a part.
 */
#include "mem/map_private.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <weft/errors.h>
#include <weft/remap.h>

#ifndef MREMAP_DONTUNMAP
#define MREMAP_DONTUNMAP 4
#endif

struct remap_template {
	struct remap_template *next;
	uintptr_t base; /* of the shared mapping */
	size_t len_bytes;
	char *pages;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct remap_template *templates;
static atomic_bool is_allowed;
static _Atomic uint64_t unmap_count;

static void forget_in_child(void)
{
	pthread_mutex_init(&lock, NULL);
	templates = NULL;
}

__attribute__((constructor)) static void watch_forks(void)
{
	pthread_atfork(NULL, NULL, forget_in_child);
}

void weft_memory_allow_private(void)
{
	atomic_store_explicit(&is_allowed, true, memory_order_relaxed);
}

uint64_t weft_memory_unmap_count(void)
{
	return atomic_load_explicit(&unmap_count, memory_order_relaxed);
}

void weft__mem_remap_add(int fd, const void *base, size_t len_bytes)
{
	struct remap_template *entry;
	char *pages;

	if (!atomic_load_explicit(&is_allowed, memory_order_relaxed))
		return;
	pages = mmap(NULL, len_bytes, PROT_NONE, MAP_PRIVATE | MAP_NORESERVE, fd, 0);
	if (pages == MAP_FAILED)
		return;
	entry = madvise(pages, len_bytes, MADV_DONTFORK) == 0 ? malloc(sizeof *entry) : NULL;
	if (!entry) {
		munmap(pages, len_bytes);
		return;
	}
	pthread_mutex_lock(&lock);
	*entry = (struct remap_template){templates, (uintptr_t)base, len_bytes, pages};
	templates = entry;
	pthread_mutex_unlock(&lock);
}

/* Returns the link to the template that covers the address, or the list's last link. The caller holds the lock. */
static struct remap_template **find(const void *address)
{
	struct remap_template **at = &templates;

	while (*at && (uintptr_t)address - (*at)->base >= (*at)->len_bytes)
		at = &(*at)->next;
	return at;
}

void weft__mem_remap_remove(const void *base)
{
	struct remap_template **at, *entry;

	/* The munmap that follows orders this before any new mapping at the address. */
	atomic_fetch_add_explicit(&unmap_count, 1, memory_order_relaxed);
	pthread_mutex_lock(&lock);
	at = find(base);
	entry = *at;
	if (entry)
		*at = entry->next;
	pthread_mutex_unlock(&lock);
	if (entry)
		munmap(entry->pages, entry->len_bytes);
	free(entry);
}

int weft_memory_map_private(const void *data, size_t len_bytes, void **out)
{
	size_t lead = (uintptr_t)data % weft__mem_page_bytes();
	size_t span = mem_round_up(lead + len_bytes, weft__mem_page_bytes());
	const struct remap_template *entry;
	char *pages = MAP_FAILED;
	bool lacks_memory = false;

	pthread_mutex_lock(&lock);
	entry = *find(data);
	if (entry && len_bytes <= entry->base + entry->len_bytes - (uintptr_t)data) {
		pages = mremap(entry->pages + ((uintptr_t)data - lead - entry->base), span, span,
			       MREMAP_MAYMOVE | MREMAP_DONTUNMAP, NULL);
		lacks_memory = pages != MAP_FAILED || errno == ENOMEM;
	}
	pthread_mutex_unlock(&lock);
	if (pages != MAP_FAILED && mprotect(pages, span, PROT_READ | PROT_WRITE) == 0) {
		*out = pages + lead;
		return 0;
	}
	if (pages != MAP_FAILED)
		munmap(pages, span);
	return weft_set_error_static(lacks_memory ? WEFT_ENOMEM : WEFT_ENOTSUP,
				     "this memory cannot be mapped copy-on-write: copy it");
}
