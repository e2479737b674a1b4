/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a loan's bytes at their address after its node has closed, by putting off the unmapping of their segment.
 */
#include "mem/map_private.h"

#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <weft/errors.h>
#include <weft/os.h>
#include <weft_internal/reclaim.h>
#include <weft_internal/retainable.h>

#define RETAINED_ABOVE_BYTES 65536u /* see weft_memory_retain */

struct weft_retained {
	struct weft_retained *next;
	uintptr_t address;
	void *base; /* of its segment, once that is closed */
	size_t len_bytes;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct weft_retained *all;

static void forget_in_child(void)
{
	pthread_mutex_init(&lock, NULL);
	all = NULL;
}

__attribute__((constructor)) static void watch_forks(void)
{
	pthread_atfork(NULL, NULL, forget_in_child);
}

/* Replaces a peer's pages with a copy, in one step since other threads may be reading them. */
static bool make_own(char *data, size_t len_bytes, size_t page_bytes)
{
	char *start = data - (uintptr_t)data % page_bytes, *copy;
	size_t span = mem_round_up((size_t)(data - start) + len_bytes, page_bytes);

	/* A peer's segment is sealed against writing, so this succeeds only for memory that is ours already. */
	if (mprotect(start, span, PROT_READ | PROT_WRITE) == 0)
		return true;
	copy = mmap(NULL, span, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (copy == MAP_FAILED)
		return false;
	memcpy(copy, start, span);
	if (mremap(copy, span, span, MREMAP_MAYMOVE | MREMAP_FIXED, start) != MAP_FAILED)
		return true;
	munmap(copy, span);
	return false;
}

int weft_memory_retain(void *data, size_t len_bytes, struct weft_retained **out)
{
	struct weft_retained *retained = calloc(1, sizeof *retained);
	bool is_own = retained && make_own(data, len_bytes, weft__mem_page_bytes());

	if (retained && !is_own && errno == EINVAL) /* hugetlb pages can only be replaced whole */
		is_own = make_own(data, len_bytes, MEM_HUGE_BYTES);
	if (!is_own) {
		free(retained);
		return weft_set_error(WEFT_ENOMEM, "no memory to copy a loan of %zu bytes", len_bytes);
	}
	retained->address = (uintptr_t)data;
	pthread_mutex_lock(&lock);
	retained->next = all;
	*out = all = retained;
	pthread_mutex_unlock(&lock);
	return 0;
}

void weft_memory_release(struct weft_retained *retained)
{
	struct weft_retained **at = &all;

	pthread_mutex_lock(&lock);
	while (*at != retained)
		at = &(*at)->next;
	*at = retained->next;
	for (const struct weft_retained *other = all; other; other = other->next)
		if (other->base == retained->base)
			retained->base = NULL;
	pthread_mutex_unlock(&lock);
	if (retained->base)
		munmap(retained->base, retained->len_bytes);
	free(retained);
}

void weft__mem_unmap(void *base, size_t len_bytes)
{
	bool is_retained = false;

	weft__mem_remap_remove(base);
	pthread_mutex_lock(&lock);
	for (struct weft_retained *retained = all; retained; retained = retained->next)
		if (retained->address - (uintptr_t)base < len_bytes) {
			retained->base = base;
			retained->len_bytes = len_bytes;
			is_retained = true;
		}
	pthread_mutex_unlock(&lock);
	if (!is_retained)
		munmap(base, len_bytes);
}

void weft__mapping_discard(const struct weft_mapping *mapping)
{
	bool is_retained = false;

	pthread_mutex_lock(&lock);
	for (const struct weft_retained *retained = all; retained; retained = retained->next)
		is_retained |= retained->address - (uintptr_t)mapping->base < mapping->len_bytes;
	pthread_mutex_unlock(&lock);
	if (!is_retained) /* after a failure, the pages go when the mapping closes */
		(void)mmap((void *)mapping->base, mapping->len_bytes, PROT_READ,
			   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED, -1, 0);
}

void *weft__retainable_alloc(size_t head_bytes, size_t len_bytes)
{
	void *memory;

	if (len_bytes <= RETAINED_ABOVE_BYTES)
		return aligned_alloc(WEFT_CACHE_LINE, mem_round_up(head_bytes + len_bytes, WEFT_CACHE_LINE));
	memory = mmap(NULL, head_bytes + len_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	return memory == MAP_FAILED ? NULL : memory;
}

void weft__retainable_free(void *memory, size_t head_bytes, size_t len_bytes)
{
	if (len_bytes <= RETAINED_ABOVE_BYTES)
		free(memory);
	else
		weft__mem_unmap(memory, head_bytes + len_bytes);
}
