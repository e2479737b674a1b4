/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Writes a cached directory to the file system: directories first, then files on several threads, and links last. Each entry is
 * created exclusively, and a checked manifest has no path through a link, so nothing can be written outside.
 */
#include "cache/tree.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft_internal/parallel.h>

#define WRITE_BYTES ((uint64_t)4 << 20)
#define BATCH_ENTRIES 128 /* in a row for one thread, so that threads rarely share a directory's lock */

struct extraction {
	struct invocation *in;
	const struct tree_source *source;
	int root;
	const char *shown_root;
	size_t count;
	atomic_uint_fast64_t done_bytes;
	pthread_mutex_t progress_lock;
};

void tree_remove(int parent, const char *name) /* NOLINT(misc-no-recursion): as deep as the tree */
{
	struct dirent *child;
	DIR *directory;
	int fd;

	if (unlinkat(parent, name, 0) == 0 || errno == ENOENT)
		return;
	fd = openat(parent, name, OPEN_DIRECTORY);
	if (fd < 0 && errno == EACCES && fchmodat(parent, name, S_IRWXU, AT_SYMLINK_NOFOLLOW) == 0)
		fd = openat(parent, name, OPEN_DIRECTORY);
	if (fd < 0)
		return;
	(void)fchmod(fd, S_IRWXU);
	directory = fdopendir(fd);
	if (!directory) {
		close(fd);
		return;
	}
	while ((child = readdir(directory))) /* NOLINT(concurrency-mt-unsafe): the stream is this call's */
		if (strcmp(child->d_name, ".") != 0 && strcmp(child->d_name, "..") != 0)
			tree_remove(fd, child->d_name);
	closedir(directory);
	(void)unlinkat(parent, name, AT_REMOVEDIR);
}

void tree_cursor_close(struct tree_cursor *cursor)
{
	if (cursor->fd >= 0)
		close(cursor->fd);
	cursor->fd = -1;
}

const char *tree_cursor_seek(struct tree_cursor *cursor, const char *path)
{
	const char *slash = strrchr(path, '/');
	size_t len = slash ? (size_t)(slash + 1 - path) : 0;
	char parent[PATH_MAX + 1];

	if (cursor->fd >= 0 && cursor->parent_len == len && memcmp(cursor->path, path, len) == 0)
		return path + len;
	tree_cursor_close(cursor);
	snprintf(parent, sizeof parent, "%.*s.", (int)len, path);
	*cursor = (struct tree_cursor){cursor->root, openat(cursor->root, parent, O_PATH | O_DIRECTORY | O_CLOEXEC),
				       path, len};
	return cursor->fd < 0 ? NULL : path + len;
}

void tree_set_owner_mode(int parent, const char *path, mode_t mode)
{
	struct stat info;

	if (fstatat(parent, path, &info, AT_SYMLINK_NOFOLLOW) == 0) /* some file systems have no modes */
		(void)fchmodat(parent, path, (info.st_mode & ALLPERMS & ~(mode_t)S_IRWXU) | (mode & S_IRWXU), 0);
}

uint64_t tree_bytes(const struct weft_cache_directory *directory)
{
	struct weft_cache_entry entry;
	uint64_t total_bytes = 0;

	for (size_t i = 0; weft_cache_directory_entry(directory, i, &entry, sizeof entry) == 0; i++)
		total_bytes += entry.size_bytes;
	return total_bytes;
}

void tree_block_signals(struct tree_source *source, sigset_t *before)
{
	static const int fatal[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGXFSZ};
	struct sigaction action;

	sigemptyset(&source->signals);
	for (size_t i = 0; i < sizeof fatal / sizeof *fatal; i++)
		if (sigaction(fatal[i], NULL, &action) == 0 && action.sa_handler != SIG_IGN) /* as under nohup */
			sigaddset(&source->signals, fatal[i]);
	pthread_sigmask(SIG_BLOCK, &source->signals, before);
}

size_t tree_count(const struct tree_source *source)
{
	return source->directory ? weft_cache_directory_count(source->directory) : 1;
}

struct weft_cache_entry tree_entry(const struct tree_source *source, size_t index)
{
	struct weft_cache_entry entry = source->file;

	if (source->directory)
		(void)weft_cache_directory_entry(source->directory, index, &entry, sizeof entry);
	return entry;
}

static bool stays_in_memory(const struct tree_source *source, const struct weft_cache_entry *entry)
{
	return source->large_files != LARGE_COPIED && entry->fd >= 0;
}

/* ---- entries; these fail with errno ---- */

static bool is_interrupted(const struct extraction *extraction)
{
	sigset_t pending;

	sigpending(&pending);
	sigandset(&pending, &pending, &extraction->source->signals);
	errno = EINTR;
	return !sigisemptyset(&pending);
}

static void add_progress(struct extraction *extraction, uint64_t len_bytes)
{
	uint64_t done_bytes = atomic_fetch_add_explicit(&extraction->done_bytes, len_bytes, memory_order_relaxed);
	struct invocation *in = extraction->in;

	if (in->progress.terminal && pthread_mutex_trylock(&extraction->progress_lock) == 0) {
		progress_show(&in->progress, done_bytes + len_bytes);
		pthread_mutex_unlock(&extraction->progress_lock);
	}
}

static bool write_extent(struct extraction *extraction, int fd, const char *data, struct weft_cache_extent extent)
{
	for (uint64_t at = extent.offset, end = at + extent.len_bytes; at < end;) {
		ssize_t written = at && is_interrupted(extraction)
					  ? -1
					  : pwrite(fd, data + at, MIN(end - at, WRITE_BYTES), (off_t)at);

		if (written < 0)
			return false;
		at += (uint64_t)written;
		add_progress(extraction, (uint64_t)written);
	}
	return true;
}

static bool write_file(struct extraction *extraction, int parent, const char *name,
		       const struct weft_cache_entry *entry)
{
	int fd = openat(parent, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
			entry->mode & extraction->source->mode_mask);
	bool is_written;
	int error;

	if (fd < 0)
		return false;
	is_written = entry->extents ? ftruncate(fd, (off_t)entry->size_bytes) == 0
				    : write_extent(extraction, fd, entry->data,
						   (struct weft_cache_extent){0, entry->size_bytes});
	for (size_t i = 0; is_written && entry->extents && i < entry->extent_count; i++)
		is_written = write_extent(extraction, fd, entry->data, entry->extents[i]);
	error = errno;
	if (close(fd) < 0 && is_written)
		return false;
	errno = error;
	return is_written;
}

static bool write_link(struct extraction *extraction, const struct weft_cache_entry *entry)
{
	char target[PATH_MAX];

	if (entry->target)
		return symlinkat(entry->target, extraction->root, entry->path) == 0;
	if (stays_in_memory(extraction->source, entry) && extraction->source->large_files == LARGE_EMPTY)
		return mknodat(extraction->root, entry->path, S_IFREG, 0) == 0;
	if (stays_in_memory(extraction->source, entry)) {
		snprintf(target, sizeof target, "%s/%d", extraction->source->link_directory, entry->fd);
		return symlinkat(target, extraction->root, entry->path) == 0;
	}
	/* Some file systems have no hard links, and the others limit their number. */
	return !entry->hard_link || linkat(extraction->root, entry->hard_link, extraction->root, entry->path, 0) == 0 ||
	       write_file(extraction, extraction->root, entry->path, entry);
}

/* ---- the tree ---- */

static int failed(const struct extraction *extraction, const char *path)
{
	return weft_set_error(WEFT_EIO, "%.200s/%.200s: %m", extraction->shown_root, path);
}

static int write_batch(size_t batch, bool is_caller, void *user)
{
	struct extraction *extraction = user;
	struct tree_cursor cursor = {.root = extraction->root, .fd = -1};
	int rc = is_interrupted(extraction) ? failed(extraction, "") : 0;

	(void)is_caller;
	for (size_t i = batch * BATCH_ENTRIES; rc == 0 && i < MIN((batch + 1) * BATCH_ENTRIES, extraction->count);
	     i++) {
		struct weft_cache_entry entry = tree_entry(extraction->source, i);
		const char *name;

		if (!S_ISREG(entry.mode) || entry.hard_link || stays_in_memory(extraction->source, &entry))
			continue;
		name = tree_cursor_seek(&cursor, entry.path);
		if (!name || !write_file(extraction, cursor.fd, name, &entry))
			rc = failed(extraction, entry.path);
	}
	tree_cursor_close(&cursor);
	return rc;
}

static uint64_t copied_bytes(const struct tree_source *source, const struct weft_cache_entry *entry)
{
	uint64_t total_bytes = entry->extents ? 0 : entry->size_bytes;

	for (size_t i = 0; entry->extents && i < entry->extent_count; i++)
		total_bytes += entry->extents[i].len_bytes;
	return entry->hard_link || stays_in_memory(source, entry) ? 0 : total_bytes;
}

static int write_entries(struct extraction *extraction)
{
	const struct tree_source *source = extraction->source;
	struct weft_cache_entry entry;
	int rc;

	for (size_t i = 0; i < extraction->count; i++) {
		entry = tree_entry(source, i);
		extraction->in->progress.total_bytes += copied_bytes(source, &entry);
		if (S_ISDIR(entry.mode) &&
		    mkdirat(extraction->root, entry.path, (entry.mode & source->mode_mask) | S_IRWXU) < 0)
			return failed(extraction, entry.path);
	}
	rc = parallel_for(howmany(extraction->count, BATCH_ENTRIES), write_batch, extraction);
	for (size_t i = 0; rc == 0 && i < extraction->count; i++) {
		entry = tree_entry(source, i);
		if (!write_link(extraction, &entry))
			return failed(extraction, entry.path);
	}
	/* Last and backwards, because a mode may forbid writing. */
	for (size_t i = extraction->count; rc == 0 && i-- > 0;) {
		entry = tree_entry(source, i);
		if (S_ISDIR(entry.mode) && (entry.mode & source->mode_mask & S_IRWXU) != S_IRWXU)
			tree_set_owner_mode(extraction->root, entry.path, entry.mode & source->mode_mask);
	}
	return rc;
}

int tree_write(struct invocation *in, const struct tree_source *source, int root, const char *shown_root)
{
	struct extraction extraction = {.in = in,
					.source = source,
					.root = root,
					.shown_root = shown_root,
					.count = tree_count(source),
					.progress_lock = PTHREAD_MUTEX_INITIALIZER};
	int rc;

	progress_start(&in->progress, "writing", 0, -1);
	rc = write_entries(&extraction);
	in->progress_bytes = atomic_load_explicit(&extraction.done_bytes, memory_order_relaxed);
	cache_end_progress(in);
	return rc;
}
