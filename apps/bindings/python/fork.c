/* SPDX-License-Identifier: Apache-2.0 */
/* weft keeps its memory out of forked children, which would crash on reading a view. MADV_DOFORK can refuse such memory. */
#include "events.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

struct copy {
	struct copy *next;
	void *pages, *address;
	size_t len_bytes;
};

static _Thread_local struct copy *copies;

static void finish(bool is_child)
{
	while (copies != NULL) {
		struct copy *copy = copies;

		if (is_child)
			mremap(copy->pages, copy->len_bytes, copy->len_bytes, MREMAP_MAYMOVE | MREMAP_FIXED,
			       copy->address);
		else
			munmap(copy->pages, copy->len_bytes);
		copies = copy->next;
		free(copy);
	}
}

static void in_parent(void)
{
	finish(false);
}

/* Runs before the interpreter can map anything else at these addresses. */
static void in_child(void)
{
	finish(true);
}

__attribute__((constructor)) static void watch_forks(void)
{
	pthread_atfork(NULL, in_parent, in_child);
}

bool py_inherit(char *data, size_t len_bytes)
{
	size_t offset = (uintptr_t)data % (size_t)getpagesize();
	struct copy *copy = malloc(sizeof *copy);

	if (copy == NULL)
		return false;
	*copy = (struct copy){.next = copies, .address = data - offset, .len_bytes = offset + len_bytes};
	/* Whole pages, since another view may share the first or the last. */
	copy->len_bytes += -copy->len_bytes % (size_t)getpagesize();
	copy->pages = mmap(NULL, copy->len_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (copy->pages == MAP_FAILED) {
		free(copy);
		return false;
	}
	memcpy(copy->pages, copy->address, copy->len_bytes);
	copies = copy;
	return true;
}
