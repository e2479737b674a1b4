/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded, this counts the bytes that memcpy and memmove copy, in the file $COPIES_FILE. Each thread has a cache line
 * there, so a call costs only a few more instructions. The first line counts the threads.
 *
 * Built with -DPAYLOAD_BYTE=N, it counts only the bytes of that value, which leaves headers out.
 */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#define SLOTS 4096u /* as in meter.py */

struct slot {
	_Alignas(64) _Atomic uint64_t count;
};

typedef void *copy_fn(void *to, const void *from, size_t len_bytes);

static struct slot *slots;
static copy_fn *real_memmove;
static _Thread_local __attribute__((tls_model("initial-exec"))) struct slot *own;

static __attribute__((constructor)) void map_slots(void)
{
	const char *path = getenv("COPIES_FILE");
	int fd = path ? open(path, O_RDWR | O_CLOEXEC) : -1;

	slots = mmap(NULL, SLOTS * sizeof *slots, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (slots == MAP_FAILED)
		abort();
	close(fd);
}

static size_t counted(const void *from, size_t len_bytes)
{
#ifdef PAYLOAD_BYTE
	size_t count = 0;

	for (size_t i = 0; i < len_bytes; i++)
		count += ((const uint8_t *)from)[i] == PAYLOAD_BYTE;
	return count;
#else
	(void)from;
	return len_bytes;
#endif
}

/* Other libraries' constructors may get here before ours has run. */
static __attribute__((noinline)) void *first_copy(void *to, const void *from, size_t len_bytes)
{
	if (!real_memmove)
		real_memmove = (copy_fn *)dlsym(RTLD_NEXT, "memmove");
	if (slots) {
		own = &slots[1 + atomic_fetch_add_explicit(&slots->count, 1, memory_order_relaxed) % (SLOTS - 1)];
		atomic_fetch_add_explicit(&own->count, counted(from, len_bytes), memory_order_relaxed);
	}
	return real_memmove(to, from, len_bytes);
}

static void *copy(void *to, const void *from, size_t len_bytes)
{
	if (!own)
		return first_copy(to, from, len_bytes);
	atomic_store_explicit(&own->count,
			      atomic_load_explicit(&own->count, memory_order_relaxed) + counted(from, len_bytes),
			      memory_order_relaxed);
	return real_memmove(to, from, len_bytes);
}

copy_fn counted_memcpy __asm__("memcpy") __attribute__((alias("copy")));
copy_fn counted_memmove __asm__("memmove") __attribute__((alias("copy")));
copy_fn counted_memcpy_chk __asm__("__memcpy_chk") __attribute__((alias("copy")));
copy_fn counted_memmove_chk __asm__("__memmove_chk") __attribute__((alias("copy")));
