/* SPDX-License-Identifier: Apache-2.0 */
/* Mappings that belong to one view each, so that their pages can be replaced while arrays point into them. */
#include "events.h"

#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/remap.h>

#define HUGE_PAGE_BYTES ((size_t)2 << 20)

#ifndef MADV_POPULATE_WRITE
#define MADV_POPULATE_WRITE 23
#endif

static size_t page_offset(const char *data)
{
	return (uintptr_t)data % (size_t)getpagesize();
}

/* The alias has the same offset within a huge page as the original, because only then can the kernel map huge pages whole. */
char *py_map_alias(char *data, size_t len_bytes)
{
	size_t offset = page_offset(data), span = roundup(offset + len_bytes, (size_t)getpagesize()), lead;
	char *reserved = mmap(NULL, span + HUGE_PAGE_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	char *pages, *aligned;

	if (reserved == MAP_FAILED)
		return NULL;
	/* The usual failures come here. One with MREMAP_FIXED may leave a hole that another thread takes. */
	pages = mremap(data - offset, 0, span, MREMAP_MAYMOVE);
	if (pages == MAP_FAILED) {
		munmap(reserved, span + HUGE_PAGE_BYTES);
		return NULL;
	}
	lead = ((uintptr_t)data - offset - (uintptr_t)reserved) % HUGE_PAGE_BYTES;
	aligned = mremap(pages, span, span, MREMAP_MAYMOVE | MREMAP_FIXED, reserved + lead);
	if (lead)
		munmap(reserved, lead);
	munmap(reserved + lead + span, HUGE_PAGE_BYTES - lead);
	return (aligned == MAP_FAILED ? pages : aligned) + offset;
}

char *py_map_copy_on_write(int fd, size_t len_bytes)
{
	char *pages = mmap(NULL, len_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE, fd, 0);

	return pages == MAP_FAILED ? NULL : pages;
}

bool py_detach(char *alias, size_t len_bytes)
{
	size_t offset = page_offset(alias), span = offset + len_bytes;
	char *copy = mmap(NULL, span, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);

	if (copy == MAP_FAILED)
		return false;
	memcpy(copy + offset, alias, len_bytes);
	if (mremap(copy, span, span, MREMAP_MAYMOVE | MREMAP_FIXED, alias - offset) != MAP_FAILED)
		return true;
	munmap(copy, span);
	return false;
}

char *py_map_private(char *data, size_t len_bytes)
{
	void *mapped;

	/* Before Linux 5.14, the mapping could not be detached. */
	if (madvise(data - page_offset(data), 0, MADV_POPULATE_WRITE) < 0)
		return NULL;
	return weft_memory_map_private(data, len_bytes, &mapped) < 0 ? NULL : mapped;
}

bool py_detach_private(char *data, size_t len_bytes)
{
	return madvise(data - page_offset(data), page_offset(data) + len_bytes, MADV_POPULATE_WRITE) == 0;
}

void py_unmap(char *data, size_t len_bytes)
{
	munmap(data - page_offset(data), page_offset(data) + len_bytes);
}
