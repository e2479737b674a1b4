/* SPDX-License-Identifier: Apache-2.0 */
/* Mappings that belong to one view each, so that their pages can be replaced while arrays point into them. */
#include "events.h"

#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static size_t page_offset(const char *data)
{
	return (uintptr_t)data % (size_t)getpagesize();
}

char *py_map_alias(char *data, size_t len_bytes)
{
	size_t offset = page_offset(data);
	char *pages = mremap(data - offset, 0, offset + len_bytes, MREMAP_MAYMOVE);

	return pages == MAP_FAILED ? NULL : pages + offset;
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

void py_unmap(char *data, size_t len_bytes)
{
	munmap(data - page_offset(data), page_offset(data) + len_bytes);
}
