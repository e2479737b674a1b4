/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tables that are made for the worst case and cost what is used of them. calloc does not promise that: it clears whatever it
 * takes from the heap, which is all that is small, and the large too once something as large has been freed.
 */
#ifndef WEFT_PATH_TABLE_H
#define WEFT_PATH_TABLE_H

#include <stdlib.h>
#include <sys/mman.h>
#include <weft/list.h>

/* AddressSanitizer guards the heap only. */
#if defined(__SANITIZE_ADDRESS__)
#define WEFT__TABLES_ON_HEAP
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define WEFT__TABLES_ON_HEAP
#endif
#endif

/* All zero; NULL without memory. */
static inline void *weft__table_new(size_t count, size_t size_bytes)
{
#ifdef WEFT__TABLES_ON_HEAP
	return calloc(count, size_bytes);
#else
	void *table = mmap(NULL, count * size_bytes, PROT_READ | PROT_WRITE,
			   MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

	return table == MAP_FAILED ? NULL : table;
#endif
}

/* With the numbers that it was made with. NULL is as good. */
static inline void weft__table_free(void *table, size_t count, size_t size_bytes)
{
#ifdef WEFT__TABLES_ON_HEAP
	(void)count;
	(void)size_bytes;
	free(table);
#else
	if (table)
		munmap(table, count * size_bytes);
#endif
}

#endif
