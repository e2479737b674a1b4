/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The reader. Each offset and length is loaded once and checked, and each loop must advance, so any content is safe. Whether
 * it was true is asked at the end, as with a seqlock; but no state of the writer makes a reader wait.
 */
#include "view/view.h"

#include "view/region.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include <weft/errors.h>

#define LOAD_ONCE(field) __atomic_load_n(&(field), __ATOMIC_RELAXED)
#define SPAN_STEP_BYTES (UINT64_C(2) << 20)
#define LIMIT_SHARE 8

struct view {
	const struct view_head *head;
	_Atomic uint64_t file_bytes; /* that it has at least */
	size_t span_bytes;           /* that are mapped */
	atomic_bool outgrown;        /* a read went past the mapping, and was inside the file */
	int fd;
};

static __attribute__((cold, noinline)) bool has_grown_to(struct view *view, uint64_t len_bytes)
{
	struct stat file;
	uint64_t file_bytes;

	if (fstat(view->fd, &file))
		return false;
	file_bytes = (uint64_t)file.st_size < VIEW_SPAN_BYTES ? (uint64_t)file.st_size : VIEW_SPAN_BYTES;
	if (len_bytes > view->span_bytes && len_bytes <= file_bytes)
		atomic_store_explicit(&view->outgrown, true, memory_order_relaxed);
	file_bytes = file_bytes < view->span_bytes ? file_bytes : view->span_bytes;
	atomic_store_explicit(&view->file_bytes, file_bytes, memory_order_relaxed);
	return len_bytes <= file_bytes;
}

/* Batch systems limit the address space. A reader then takes a share of the limit, or the store's present size if that is more. */
static size_t choose_span(int fd)
{
	struct rlimit limit;
	struct stat file;
	uint64_t span_bytes;

	if (getrlimit(RLIMIT_AS, &limit) || fstat(fd, &file))
		return VIEW_SPAN_BYTES;
	span_bytes = limit.rlim_cur / LIMIT_SHARE > (uint64_t)file.st_size ? limit.rlim_cur / LIMIT_SHARE
									   : (uint64_t)file.st_size;
	return span_bytes < VIEW_SPAN_BYTES ? (span_bytes + SPAN_STEP_BYTES - 1) & ~(SPAN_STEP_BYTES - 1)
					    : VIEW_SPAN_BYTES;
}

/* Any other file could end a reader with SIGBUS. */
static bool is_sealed_memory(int fd)
{
	int seals = fcntl(fd, F_GET_SEALS);
	struct statfs system;

	return seals >= 0 && seals & F_SEAL_SHRINK && !fstatfs(fd, &system) && system.f_type == TMPFS_MAGIC;
}

static int check_head(struct view *view)
{
	uint32_t layout;

	if (!has_grown_to(view, sizeof *view->head) || LOAD_ONCE(view->head->magic) != VIEW_MAGIC)
		return weft_set_error(WEFT_EPROTO, "the member sent a malformed view");
	layout = LOAD_ONCE(view->head->layout);
	if (layout != VIEW_LAYOUT)
		return weft_set_error(WEFT_EVERSION, "the member's view has layout %u, not %u: use its version of weft",
				      layout, VIEW_LAYOUT);
	return 0;
}

int weft__view_open(int fd, struct view **out)
{
	struct view *view;
	void *base;
	int rc;

	if (!is_sealed_memory(fd))
		return weft_set_error(WEFT_EPROTO, "the member's view is not a sealed memfd");
	view = calloc(1, sizeof *view);
	if (!view)
		return weft_set_error(WEFT_ENOMEM, "no memory for the member's view");
	view->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0);
	if (view->fd < 0) {
		rc = weft_set_error(weft_error_from_errno(errno), "cannot keep the member's view: %m");
		goto free_view;
	}
	view->span_bytes = choose_span(fd);
	base = weft__region_map(fd, PROT_READ, view->span_bytes);
	if (!base) {
		rc = -WEFT_ENOMEM;
		goto close_file;
	}
	view->head = base;
	rc = check_head(view);
	if (rc)
		goto unmap;
	*out = view;
	return 0;

unmap:
	munmap(base, view->span_bytes);
close_file:
	close(view->fd);
free_view:
	free(view);
	return rc;
}

void weft__view_close(struct view **view)
{
	if (!*view)
		return;
	munmap((void *)(*view)->head, (*view)->span_bytes);
	close((*view)->fd);
	free(*view);
	*view = NULL;
}

uint64_t weft__view_revision(const struct view *view)
{
	/* Pairs with weft__store_publish: all of that revision is in the trie. */
	return atomic_load_explicit(&view->head->revision, memory_order_acquire);
}

uint64_t weft__view_valid_until_ns(const struct view *view)
{
	/* Pairs with weft__state_vouch: a read after this sees what was vouched for. */
	return atomic_load_explicit(&view->head->valid_until_ns, memory_order_acquire);
}

void weft__view_begin(struct view *view, struct view_read *read)
{
	/* Pairs with count() in heap.c. */
	uint64_t epoch = atomic_load_explicit(&view->head->unlinked, memory_order_acquire);

	*read = (struct view_read){.revision = weft__view_revision(view), .view = view, .epoch = epoch};
}

static uint64_t follow(const _Atomic uint64_t *slot)
{
	/* Pairs with set() in trie.c, replace() in index.c, and the sweep in history.c. */
	return atomic_load_explicit(slot, memory_order_acquire);
}

static const void *damaged(struct view_read *read)
{
	read->damaged = true;
	return NULL;
}

static inline const void *reach(struct view_read *read, uint64_t edge, size_t len_bytes)
{
	struct view *view = read->view;
	uint64_t end = edge_offset(edge) + len_bytes;

	if (end > atomic_load_explicit(&view->file_bytes, memory_order_relaxed) && !has_grown_to(view, end))
		return damaged(read);
	return (const char *)view->head + edge_offset(edge);
}

/* A leaf that is likely to have the key, or 0. */
static uint64_t consult_index(struct view_read *read, struct key key)
{
	/* Pairs with change_to() in index.c. */
	uint32_t index = atomic_load_explicit(&read->view->head->index, memory_order_acquire), hash = key_hash(key);
	uint64_t line = index / INDEX_ORDERS + bucket_of(hash, index % INDEX_ORDERS), found = 0;
	const struct bucket *bucket = index ? reach(read, line * sizeof *bucket, sizeof *bucket) : NULL;

	if (!bucket)
		return 0;
#pragma GCC unroll 8
	for (unsigned int i = 0; i < BUCKET_ENTRIES; i++) {
		uint64_t entry = follow(&bucket->entries[i]);

		/* All of them, since nobody could predict where the loop ends. */
		found = __builtin_expect_with_probability(entry_hash(entry) == hash, 1, 0.5) ? entry : found;
	}
	return entry_offset(found);
}

/* The only leaf that may have the key, or 0. */
static uint64_t descend(struct view_read *read, struct key key)
{
	uint64_t edge = follow(&read->view->head->root);

	for (uint32_t least = 0, position; (position = edge_position(edge)) != EDGE_LEAF; least = position + 1) {
		const struct branch *branch = position < least ? damaged(read) : reach(read, edge, sizeof *branch);

		if (!branch)
			return 0;
		edge = follow(&branch->edges[key_nibble(key, position)]);
	}
	return edge;
}

/* From a leaf back to the version that the read sees; *edge becomes the way to it. */
static const struct version *go_back(struct view_read *read, uint64_t *edge, uint64_t *revision)
{
	for (uint64_t newer = UINT64_MAX; *edge; newer = *revision) {
		const struct version *version = reach(read, *edge, sizeof *version);

		if (!version)
			break;
		/* Key and value, so that memory is waited for once. */
		__builtin_prefetch((const char *)version + 64);
		__builtin_prefetch((const char *)version + 128);
		*revision = LOAD_ONCE(version->revision);
		if (*revision <= read->revision)
			return version;
		if (*revision >= newer)
			return damaged(read);
		*edge = follow(&version->older);
	}
	return NULL;
}

static inline bool find_at(struct view_read *read, uint64_t edge, struct key key, struct view_item *out)
{
	size_t value_offset = version_value_offset(key.len_bytes);
	struct view_item item;
	const struct version *version = go_back(read, &edge, &item.revision);

	if (!version || LOAD_ONCE(version->key_bytes) != key.len_bytes)
		return false;
	item.len_bytes = LOAD_ONCE(version->value_bytes);
	item.created = LOAD_ONCE(version->created);
	item.owner = LOAD_ONCE(version->owner);
	version = item.len_bytes > STORE_VALUE_MAX_BYTES ? damaged(read)
							 : reach(read, edge, value_offset + item.len_bytes);
	if (!version || !item.created || memcmp(version + 1, key.data, key.len_bytes) != 0)
		return false;
	item.value = (const char *)version + value_offset;
	*out = item;
	return true;
}

bool weft__view_find(struct view_read *read, struct key key, struct view_item *out)
{
	return find_at(read, consult_index(read, key), key, out) || find_at(read, descend(read, key), key, out);
}

int weft__view_end(const struct view_read *read)
{
	const struct view_head *head = read->view->head;

	/* Pairs with the fence of reclaim_first() in heap.c. */
	atomic_thread_fence(memory_order_acquire);
	if (atomic_load_explicit(&head->reclaimed, memory_order_relaxed) > read->epoch ||
	    atomic_load_explicit(&head->compacted, memory_order_relaxed) > read->revision)
		return -WEFT_EAGAIN;
	if (!read->damaged)
		return 0;
	return atomic_load_explicit(&read->view->outgrown, memory_order_relaxed) ? -WEFT_ENOMEM : -WEFT_EPROTO;
}

int weft__view_get(struct view *view, struct key key, void *buffer, size_t size_bytes, struct view_item *out,
		   uint64_t *revision)
{
	unsigned int tries = 0;
	struct view_read read;
	struct view_item item;
	bool found;
	int rc;

	do {
		weft__view_begin(view, &read);
		found = weft__view_find(&read, key, &item);
		if (found && item.len_bytes && item.len_bytes <= size_bytes)
			memcpy(buffer, item.value, item.len_bytes);
	} while ((rc = weft__view_end(&read)) == -WEFT_EAGAIN && ++tries < VIEW_TRIES);
	if (rc)
		return rc;
	*revision = read.revision;
	if (!found)
		return -WEFT_ENOENT;
	item.value = buffer;
	*out = item;
	return item.len_bytes <= size_bytes ? 0 : -WEFT_ETRUNCATED;
}
