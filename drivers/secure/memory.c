/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An allocator over MADV_DONTDUMP mappings. OpenSSL's own secure heap is not enough: it has a fixed size, and holds
 * neither pre-shared keys nor key schedules.
 */
#include <openssl/crypto.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <weft/errors.h>
#include <weft_internal/secure_memory.h>

#define ALIGNMENT 64
/* Block sizes grow by ALIGNMENT up to 2 KiB, which suits the keys of each peer, and then double. A larger one is a mapping. */
#define LINEAR_CLASSES 32u
#define CLASSES (LINEAR_CLASSES + 4)
#define CHUNK_BYTES ((size_t)256 << 10)
#define STACK_WIPE_BYTES (32 << 10)

/* AddressSanitizer can check only what comes from malloc, and it writes no core dumps. */
#if defined(__SANITIZE_ADDRESS__)
#define USE_MALLOC 1
#elif defined(__has_feature)
#define USE_MALLOC __has_feature(address_sanitizer)
#else
#define USE_MALLOC 0
#endif

/* Precedes every allocation. */
struct secret_header {
	size_t bytes;
	struct secret_header *next; /* in a free list; the block itself if it came from malloc */
};
#define PADDING (ALIGNMENT - sizeof(struct secret_header))

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct secret_header *free_lists[CLASSES];
static char *chunk;
static size_t chunk_left;
static _Thread_local unsigned int depth;

static void take_lock(void)
{
	pthread_mutex_lock(&lock);
}

static void release_lock(void)
{
	pthread_mutex_unlock(&lock);
}

static size_t block_bytes(unsigned int size_class)
{
	if (size_class < LINEAR_CLASSES)
		return (size_t)ALIGNMENT * (size_class + 1);
	return (size_t)ALIGNMENT * LINEAR_CLASSES << (size_class + 1 - LINEAR_CLASSES);
}

static unsigned int class_of(size_t bytes)
{
	unsigned int size_class = (unsigned int)MIN(bytes / ALIGNMENT, LINEAR_CLASSES);

	while (size_class < CLASSES && block_bytes(size_class) - sizeof(struct secret_header) < bytes)
		size_class++;
	return size_class;
}

/* Returns the place of the first block. */
static void *map(size_t bytes)
{
	char *start;

	if (USE_MALLOC) {
		if (posix_memalign((void **)&start, ALIGNMENT, ALIGNMENT + bytes))
			return NULL;
		return (char *)memset(start, 0, ALIGNMENT + bytes) + PADDING;
	}
	start = mmap(NULL, ALIGNMENT + bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (start == MAP_FAILED)
		return NULL;
	if (madvise(start, ALIGNMENT + bytes, MADV_DONTDUMP) < 0) {
		munmap(start, ALIGNMENT + bytes);
		return NULL;
	}
	return start + PADDING;
}

static struct secret_header *take_block(unsigned int size_class)
{
	size_t bytes = block_bytes(size_class);
	struct secret_header *block;

	take_lock();
	block = free_lists[size_class];
	if (block) {
		free_lists[size_class] = block->next;
	} else {
		if (chunk_left < bytes) {
			chunk = map(CHUNK_BYTES);
			chunk_left = chunk ? CHUNK_BYTES : 0;
		}
		if (chunk) {
			block = (struct secret_header *)chunk;
			chunk += bytes;
			chunk_left -= bytes;
		}
	}
	release_lock();
	return block;
}

static void *allocate(size_t bytes, bool secret)
{
	unsigned int size_class = USE_MALLOC ? CLASSES : class_of(bytes);
	struct secret_header *block;

	if (bytes > SIZE_MAX / 2)
		return NULL;
	if (!secret)
		block = malloc(sizeof *block + bytes);
	else
		block = size_class < CLASSES ? take_block(size_class) : map(bytes);
	if (!block)
		return NULL;
	*block = (struct secret_header){.bytes = bytes, .next = secret ? NULL : block};
	return block + 1;
}

void *weft__secret_alloc(size_t bytes)
{
	void *secret = allocate(bytes, true);

	if (!secret)
		weft_set_error(WEFT_ENOMEM, "no memory for %zu bytes of keys", bytes);
	return secret;
}

void weft__secret_free(void *secret)
{
	struct secret_header *block;
	unsigned int size_class;

	if (!secret)
		return;
	block = (struct secret_header *)secret - 1;
	if (block->next == block) {
		free(block);
		return;
	}
	explicit_bzero(secret, block->bytes);
	size_class = class_of(block->bytes);
	if (USE_MALLOC) {
		free((char *)block - PADDING);
	} else if (size_class == CLASSES) {
		munmap((char *)block - PADDING, ALIGNMENT + block->bytes);
	} else {
		take_lock();
		block->next = free_lists[size_class];
		free_lists[size_class] = block;
		release_lock();
	}
}

/* ---- OpenSSL's allocations: the program's own use of OpenSSL stays with malloc ---- */

static void *hook_malloc(size_t bytes, const char *file, int line)
{
	(void)file, (void)line;
	return bytes ? allocate(bytes, depth > 0) : NULL;
}

static void hook_free(void *memory, const char *file, int line)
{
	(void)file, (void)line;
	weft__secret_free(memory);
}

static void *hook_realloc(void *memory, size_t bytes, const char *file, int line)
{
	void *moved = hook_malloc(bytes, file, line);

	if (memory && moved) {
		size_t old_bytes = ((struct secret_header *)memory - 1)->bytes;

		memcpy(moved, memory, old_bytes < bytes ? old_bytes : bytes);
	}
	if (moved || !bytes)
		weft__secret_free(memory);
	return moved;
}

bool weft__secret_hook_openssl(void)
{
	void *(*current)(size_t, const char *, int);

	pthread_atfork(take_lock, release_lock, release_lock);
	CRYPTO_get_mem_functions(&current, NULL, NULL);
	return USE_MALLOC ||
	       (current == CRYPTO_malloc && CRYPTO_set_mem_functions(hook_malloc, hook_realloc, hook_free));
}

/* ---- what calls leave behind ---- */

__attribute__((noinline)) static void wipe_stack(void)
{
	char below[STACK_WIPE_BYTES];

	explicit_bzero(below, sizeof below);
}

/* A core dump has every thread's registers, and memcpy leaves data in those that little else uses. */
__attribute__((noinline)) static void wipe_registers(void)
{
#if defined(__x86_64__)
	if (__builtin_cpu_supports("avx512vl"))
		__asm__ volatile(".irp n,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31\n"
				 "vpxord %xmm\\n, %xmm\\n, %xmm\\n\n.endr");
	if (__builtin_cpu_supports("avx"))
		__asm__ volatile("vzeroall" ::
					 : "xmm0", "xmm1", "xmm2", "xmm3", "xmm4", "xmm5", "xmm6", "xmm7", "xmm8",
					   "xmm9", "xmm10", "xmm11", "xmm12", "xmm13", "xmm14", "xmm15");
#endif
}

void weft__secret_begin(void)
{
	depth++;
}

int weft__secret_end(int result)
{
	if (--depth == 0) {
		wipe_registers();
		wipe_stack();
	}
	return result;
}
