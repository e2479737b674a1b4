/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Storing a directory. A first walk only checks the limits, so that a refusal is quick and evicts nothing. The second stores each
 * large file as a blob and concatenates the others into packs.
 */
#include "client/client.h"
#include "common/directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>
#include <weft/hash.h>
#include <weft/opts.h>
#include <weft/os.h>

#define PACK_MEAN_BYTES (UINT64_C(2) << 20)
#define PACK_MAX_BYTES (UINT64_C(8) << 20)
#define PACK_ALIGNMENT 64 /* like a blob's data */

struct full_pack {
	uint8_t *data;
	uint64_t size_bytes;
	uint32_t index;
	pthread_t thread;
	bool has_thread;
	int status;
	char error[512];
};

struct tree_writer {
	struct weft_cache *cache;
	struct weft_cache_put_opts opts, part_opts;
	uint64_t deadline_ns;
	const char *root;
	char path[PATH_MAX + NAME_MAX + 1]; /* of the current entry, relative to the root */
	bool is_storing;
	uint64_t total_bytes, done_bytes, strings_bytes;

	struct directory_entry *entries; /* own their strings */
	uint32_t entry_count, entry_capacity;
	struct directory_part parts[WEFT_CACHE_DIRECTORY_PARTS_MAX];
	const struct weft_blob *mapped[WEFT_CACHE_DIRECTORY_PARTS_MAX]; /* so that later parts do not evict them */
	uint32_t part_count;

	uint8_t *pack;
	uint64_t pack_bytes;
	uint32_t pack_index;   /* if pack_bytes is not 0 */
	struct full_pack full; /* the previous one */
};

static int cannot_read(const struct tree_writer *writer)
{
	return weft_set_error(weft_error_from_errno(errno), "cannot read %.150s/%.250s: %m", writer->root,
			      writer->path);
}

static int too_large(const struct tree_writer *writer, unsigned int limit, const char *what)
{
	return weft_set_error(WEFT_ERANGE, "%.200s exceeds the cache's limit of %u %s; put an archive of it instead",
			      writer->root, limit, what);
}

/* ---- parts ---- */

static void on_part_progress(uint64_t done_bytes, uint64_t total_bytes, void *user)
{
	const struct tree_writer *writer = user;

	(void)total_bytes;
	done_bytes += writer->done_bytes;
	if (writer->opts.on_progress)
		writer->opts.on_progress(done_bytes, done_bytes <= writer->total_bytes ? writer->total_bytes : 0,
					 writer->opts.user);
}

static int add_part(struct tree_writer *writer, uint32_t *index)
{
	if (writer->part_count == WEFT_CACHE_DIRECTORY_PARTS_MAX)
		return too_large(writer, WEFT_CACHE_DIRECTORY_PARTS_MAX, "large files and packs of small ones");
	*index = writer->part_count++;
	return 0;
}

static int hold_part(struct tree_writer *writer, uint32_t index)
{
	const struct weft_cache_get_opts opts = {.size = sizeof opts, .local_only = true};
	struct directory_part *part = &writer->parts[index];
	int rc = weft_cache_get(writer->cache, &part->id, &opts, writer->deadline_ns, &writer->mapped[index]);

	if (rc == -WEFT_ENOENT)
		return weft_set_error(WEFT_ENOSPC, "other puts have evicted a part of %.200s; try again", writer->root);
	if (rc < 0)
		return rc;
	part->size_bytes = writer->mapped[index]->size_bytes;
	return 0;
}

static void *store_pack(void *argument)
{
	struct tree_writer *writer = argument;
	struct weft_cache_put_opts opts = writer->part_opts;
	struct full_pack *pack = &writer->full;
	int rc;

	opts.on_progress = NULL; /* its files were counted as they were read */
	rc = weft__client_put(writer->cache, pack->data, pack->size_bytes, &opts, CACHE_F_PART, writer->deadline_ns,
			      &writer->parts[pack->index].id);
	pack->status = rc < 0 ? rc : hold_part(writer, pack->index);
	if (pack->status < 0)
		snprintf(pack->error, sizeof pack->error, "%s", weft_last_error());
	return NULL;
}

static void join_pack(struct full_pack *pack)
{
	if (pack->has_thread)
		pthread_join(pack->thread, NULL);
	pack->has_thread = false;
}

static int await_pack(struct full_pack *pack)
{
	join_pack(pack);
	return pack->status < 0 ? weft_set_error(-pack->status, "%s", pack->error) : 0;
}

/* A thread waits for the holder to allocate and hash this pack, while the caller reads the next. */
static int flush_pack(struct tree_writer *writer)
{
	struct full_pack *pack = &writer->full;
	uint8_t *spare = pack->data;
	int rc = await_pack(pack);

	if (rc < 0 || !writer->pack_bytes)
		return rc;
	*pack = (struct full_pack){.data = writer->pack, .size_bytes = writer->pack_bytes, .index = writer->pack_index};
	writer->pack = spare;
	writer->pack_bytes = 0;
	pack->has_thread = weft_thread_start(store_pack, writer, 0, &pack->thread) == 0;
	if (!pack->has_thread)
		store_pack(writer);
	return 0;
}

/* Depends on this file alone, so a change elsewhere in the tree leaves most packs as they are. */
static bool ends_pack(const char *path, uint64_t size_bytes)
{
	static const uint64_t key[2];

	return weft_siphash(key, path, strlen(path)) % PACK_MEAN_BYTES < size_bytes;
}

/* One system call, unless the size has changed or the file system returns less than it has. */
static ssize_t read_small(const struct tree_writer *writer, int fd, uint8_t *buffer, uint64_t expected_bytes)
{
	ssize_t got = read(fd, buffer, DIRECTORY_LARGE_BYTES), more;

	if (got == (ssize_t)expected_bytes)
		return got;
	got = MAX(got, 0);
	more = weft__client_read(fd, buffer + got, DIRECTORY_LARGE_BYTES - (size_t)got, writer->deadline_ns);
	return more < 0 ? more : got + more;
}

static int store_small(struct tree_writer *writer, int fd, uint64_t size_bytes, struct directory_entry *entry)
{
	int rc = writer->pack_bytes + DIRECTORY_LARGE_BYTES > PACK_MAX_BYTES ? flush_pack(writer) : 0;
	uint64_t padding = -writer->pack_bytes % PACK_ALIGNMENT, offset = writer->pack_bytes + padding;
	ssize_t got;

	if (rc < 0)
		return rc;
	got = read_small(writer, fd, writer->pack + offset, size_bytes);
	if (got <= 0)
		return (int)got;
	if (got == DIRECTORY_LARGE_BYTES)
		return weft_set_error(WEFT_EBUSY, "it grew while it was being read");
	rc = writer->pack_bytes ? 0 : add_part(writer, &writer->pack_index);
	if (rc < 0)
		return rc;
	memset(writer->pack + writer->pack_bytes, 0, padding);
	entry->part = writer->pack_index;
	entry->offset = (uint32_t)offset;
	entry->size_bytes = (uint64_t)got;
	writer->pack_bytes = offset + entry->size_bytes;
	return ends_pack(entry->path, entry->size_bytes) ? flush_pack(writer) : 0;
}

static int store_large(struct tree_writer *writer, int fd, struct directory_entry *entry)
{
	int rc = await_pack(&writer->full) ?: add_part(writer, &entry->part);

	if (rc == 0)
		rc = weft__client_put_fd(writer->cache, fd, &writer->part_opts, CACHE_F_PART, writer->deadline_ns,
					 &writer->parts[entry->part].id);
	if (rc == 0)
		rc = hold_part(writer, entry->part);
	entry->size_bytes = writer->parts[entry->part].size_bytes;
	if (!entry->size_bytes) /* it was truncated meanwhile */
		entry->part = 0;
	return rc;
}

static int store_file(struct tree_writer *writer, int parent, const char *name, uint64_t size_bytes,
		      struct directory_entry *entry)
{
	int fd = openat(parent, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY), rc;

	if (fd < 0)
		return cannot_read(writer);
	rc = size_bytes >= DIRECTORY_LARGE_BYTES ? store_large(writer, fd, entry)
						 : store_small(writer, fd, size_bytes, entry);
	close(fd);
	if (rc < 0)
		return weft_set_error(-rc, "cannot store %.150s: %s", writer->path, weft_last_error());
	writer->done_bytes += entry->size_bytes;
	on_part_progress(0, 0, writer);
	return 0;
}

/* ---- the walk ---- */

static int store_entry(struct tree_writer *writer, int parent, const char *name, const struct stat *info,
		       const char *target)
{
	struct directory_entry *entry;

	if (writer->entry_count == writer->entry_capacity) {
		entry = reallocarray(writer->entries, 2 * writer->entry_capacity + 64, sizeof *entry);
		if (!entry)
			return weft__client_no_memory();
		writer->entries = entry;
		writer->entry_capacity = 2 * writer->entry_capacity + 64;
	}
	entry = &writer->entries[writer->entry_count++];
	*entry = (struct directory_entry){.path = strdup(writer->path),
					  .target = *target ? strdup(target) : NULL,
					  .mode = info->st_mode & (S_IFMT | ACCESSPERMS)};
	if (!entry->path || (*target && !entry->target))
		return weft__client_no_memory();
	return S_ISREG(info->st_mode) ? store_file(writer, parent, name, (uint64_t)info->st_size, entry) : 0;
}

static int check_limits(struct tree_writer *writer, unsigned int depth, const char *target)
{
	writer->strings_bytes += strlen(writer->path) + 1 + (*target ? strlen(target) + 1 : 0);
	if (writer->entry_count == WEFT_CACHE_DIRECTORY_ENTRIES_MAX)
		return too_large(writer, WEFT_CACHE_DIRECTORY_ENTRIES_MAX, "entries");
	if (depth > WEFT_CACHE_DIRECTORY_DEPTH_MAX)
		return too_large(writer, WEFT_CACHE_DIRECTORY_DEPTH_MAX, "levels");
	if (strlen(writer->path) > WEFT_CACHE_DIRECTORY_PATH_MAX)
		return too_large(writer, WEFT_CACHE_DIRECTORY_PATH_MAX, "bytes in a path");
	if (writer->strings_bytes > DIRECTORY_STRINGS_MAX_BYTES)
		return too_large(writer, DIRECTORY_STRINGS_MAX_BYTES >> 20, "MiB of paths");
	if (!weft__client_wait_ms(writer->deadline_ns, 1))
		return weft_set_error(WEFT_ETIMEDOUT, "timed out reading %.200s", writer->root);
	return 0;
}

/* Not inlined, so that the recursion does not keep a target for each level. */
static __attribute__((noinline)) int visit(struct tree_writer *writer, int parent, const char *name, unsigned int depth,
					   bool *is_directory)
{
	char target[WEFT_CACHE_DIRECTORY_PATH_MAX + 1];
	ssize_t target_len = 0;
	struct stat info;
	uint32_t unused;
	int rc;

	if (fstatat(parent, name, &info, AT_SYMLINK_NOFOLLOW) < 0 ||
	    (S_ISLNK(info.st_mode) && (target_len = readlinkat(parent, name, target, sizeof target - 1)) <= 0))
		return cannot_read(writer);
	target[target_len] = '\0';
	*is_directory = S_ISDIR(info.st_mode);
	if (!*is_directory && !S_ISREG(info.st_mode) && !S_ISLNK(info.st_mode))
		return weft_set_error(WEFT_EINVAL, "cannot store %.150s/%.250s: it is a device, pipe or socket",
				      writer->root, writer->path);
	rc = check_limits(writer, depth, target);
	if (rc < 0 || writer->is_storing)
		return rc ?: store_entry(writer, parent, name, &info, target);
	writer->entry_count++;
	if (!S_ISREG(info.st_mode))
		return 0;
	writer->total_bytes += (uint64_t)info.st_size;
	return (uint64_t)info.st_size >= DIRECTORY_LARGE_BYTES ? add_part(writer, &unused) : 0;
}

static int is_child(const struct dirent *entry)
{
	return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int compare_names(const struct dirent **left, const struct dirent **right)
{
	return strcmp((*left)->d_name, (*right)->d_name);
}

/* Takes fd, which is -1 with errno set if the directory could not be opened. */
static int walk(struct tree_writer *writer, int fd, unsigned int depth) /* NOLINT(misc-no-recursion): 64 levels */
{
	size_t len = strlen(writer->path);
	struct dirent **children = NULL;
	int count = fd < 0 ? -1 : scandirat(fd, ".", &children, is_child, compare_names);
	int rc = count < 0 ? cannot_read(writer) : 0;

	for (int i = 0; i < count && rc == 0; i++) {
		const char *name = children[i]->d_name;
		bool is_directory = false;

		snprintf(writer->path + len, sizeof writer->path - len, "%s%s", len ? "/" : "", name);
		rc = visit(writer, fd, name, depth, &is_directory);
		if (rc == 0 && is_directory)
			rc = walk(writer, openat(fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), depth + 1);
	}
	writer->path[len] = '\0';
	for (int i = 0; i < count; i++)
		free(children[i]);
	free(children);
	if (fd >= 0)
		close(fd);
	return rc;
}

static int walk_root(struct tree_writer *writer)
{
	return walk(writer, open(writer->root, O_RDONLY | O_DIRECTORY | O_CLOEXEC), 1);
}

static int store_manifest(struct tree_writer *writer, struct weft_blob_id *out)
{
	const struct weft_cache_get_opts local = {.size = sizeof local, .local_only = true};
	struct weft_cache_put_opts opts = writer->opts;
	struct directory_manifest manifest;
	struct weft_blob_id id;
	size_t size_bytes;
	uint8_t *bytes = weft__directory_encode(writer->parts, writer->part_count, writer->entries, writer->entry_count,
						&size_bytes);
	int rc = bytes ? weft__directory_parse(bytes, size_bytes, &manifest) : weft__client_no_memory();

	opts.on_progress = NULL;
	if (rc == 0) /* some file systems allow longer names, or list one twice while it is renamed */
		rc = weft__directory_check(&manifest);
	if (rc == 0)
		rc = weft_cache_put(writer->cache, bytes, size_bytes, &opts, writer->deadline_ns, &id);
	free(bytes);
	if (rc == 0) /* an older holder has pinned only the manifest */
		rc = weft__client_fetch_parts(writer->cache, &id, &local, writer->deadline_ns);
	if (rc == 0)
		*out = id;
	return rc;
}

static int store_tree(struct tree_writer *writer, struct weft_blob_id *out)
{
	int rc;

	writer->pack = malloc(PACK_MAX_BYTES);
	writer->full.data = malloc(PACK_MAX_BYTES);
	rc = writer->pack && writer->full.data ? walk_root(writer) : weft__client_no_memory();
	if (rc == 0)
		rc = flush_pack(writer) ?: await_pack(&writer->full);
	join_pack(&writer->full); /* after an error */
	if (rc == 0)
		rc = store_manifest(writer, out);
	for (uint32_t i = 0; i < writer->part_count; i++)
		if (writer->mapped[i])
			weft_blob_release(writer->mapped[i]);
	for (uint32_t i = 0; i < writer->entry_count; i++) {
		free((char *)writer->entries[i].path);
		free((char *)writer->entries[i].target);
	}
	free(writer->entries);
	free(writer->pack);
	free(writer->full.data);
	return rc;
}

int weft_cache_put_directory(struct weft_cache *cache, const char *path, const struct weft_cache_put_opts *opts,
			     uint64_t deadline_ns, struct weft_blob_id *out)
{
	struct tree_writer *writer = calloc(1, sizeof *writer);
	int rc;

	if (!writer)
		return weft__client_no_memory();
	writer->cache = cache;
	writer->root = path;
	writer->deadline_ns = deadline_ns;
	rc = WEFT_OPTS_TAKE(weft_cache_put_opts, &writer->opts, opts);
	if (rc == 0)
		rc = walk_root(writer);
	if (rc == 0) {
		writer->part_opts = writer->opts;
		writer->part_opts.pin = false; /* the manifest's pin covers them */
		writer->part_opts.on_progress = on_part_progress;
		writer->part_opts.user = writer;
		writer->is_storing = true;
		writer->strings_bytes = writer->entry_count = writer->part_count = 0;
		rc = store_tree(writer, out);
	}
	free(writer);
	return rc;
}
