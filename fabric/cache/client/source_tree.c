/* SPDX-License-Identifier: Apache-2.0 */
#include "client/source_tree.h"

#include "client/client.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>
#include <weft/log.h>
#include <weft_internal/parallel.h>

#define BATCH_ENTRIES 512 /* that one thread examines in a row */

struct tree_scan {
	struct source_tree *tree;
	char path[PATH_MAX + NAME_MAX + 1]; /* of the current entry, relative to the root */
	char target[WEFT_CACHE_DIRECTORY_PATH_MAX + 1];
	uint64_t strings_bytes;
	struct file_version ancestors[WEFT_CACHE_DIRECTORY_DEPTH_MAX + 1];
};

/* Where links may lead: the root, or the target of a followed link. */
struct link_scope {
	int fd;
	unsigned int depth;
};

int weft__source_blame(const struct source_tree *tree, const char *path, int status)
{
	return weft_set_error(-status, "cannot store %.150s%s%.200s: %s", tree->root, tree->is_file ? "" : "/",
			      tree->is_file ? "" : path, weft_last_error());
}

int weft__source_too_large(const struct source_tree *tree, unsigned int limit, const char *what)
{
	return weft_set_error(WEFT_ERANGE, "%.200s exceeds the cache's limit of %u %s; put an archive of it instead",
			      tree->root, limit, what);
}

/* For an entry that was listed, so one that is missing has changed. */
static int access_failed(void)
{
	return errno == ENOENT || errno == ENOTDIR ? weft__file_changed()
						   : weft_set_error(weft_error_from_errno(errno), "%m");
}

/* ---- reaching entries ---- */

void weft__source_cursor_close(struct source_cursor *cursor)
{
	if (cursor->path)
		close(cursor->fd);
	cursor->path = NULL;
}

/* Opens the entry's directory, and returns its last component. NULL with errno. */
static const char *seek_entry(const struct source_tree *tree, struct source_cursor *cursor, const char *path)
{
	const char *slash = strrchr(path, '/');
	size_t len = slash ? (size_t)(slash + 1 - path) : 0;
	char parent[PATH_MAX + 1];

	if (tree->is_file) {
		cursor->fd = AT_FDCWD;
		return tree->root;
	}
	if (cursor->path && cursor->parent_len == len && memcmp(cursor->path, path, len) == 0)
		return path + len;
	weft__source_cursor_close(cursor);
	snprintf(parent, sizeof parent, "%.*s.", (int)len, path);
	*cursor = (struct source_cursor){path, len, openat(tree->fd, parent, O_PATH | O_DIRECTORY | O_CLOEXEC)};
	if (cursor->fd < 0)
		cursor->path = NULL;
	return cursor->path ? path + len : NULL;
}

int weft__source_open(const struct source_tree *tree, struct source_cursor *cursor, uint32_t index)
{
	const char *name = seek_entry(tree, cursor, tree->entries[index].path);
	int flags = O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY | (tree->files[index].is_followed ? 0 : O_NOFOLLOW);
	int fd = name ? openat(cursor->fd, name, flags) : -1;

	return fd < 0 ? access_failed() : fd;
}

static void record(struct source_tree *tree, uint32_t index, const struct stat *info)
{
	struct source_file *file = &tree->files[index];

	tree->entries[index].mode = info->st_mode & (S_IFMT | ACCESSPERMS);
	tree->entries[index].size_bytes = S_ISREG(info->st_mode) ? (uint64_t)info->st_size : 0;
	file->version = weft__file_version(info);
	file->has_links = info->st_nlink > 1 || file->is_followed;
	file->has_holes = info->st_blocks * 512 <= info->st_size / 2;
}

/* Records the versions that the walk has left out, or compares all. */
static int examine_batch(struct source_tree *tree, size_t batch, bool is_verifying)
{
	uint32_t first = (uint32_t)batch * BATCH_ENTRIES, end = MIN(first + BATCH_ENTRIES, tree->count);
	struct source_cursor cursor = {0};
	struct stat info;
	int rc = 0;

	for (uint32_t i = first; rc == 0 && i < end; i++) {
		const char *name;

		if (!is_verifying && tree->entries[i].mode)
			continue;
		name = seek_entry(tree, &cursor, tree->entries[i].path);
		if (!name || fstatat(cursor.fd, name, &info, tree->files[i].is_followed ? 0 : AT_SYMLINK_NOFOLLOW) < 0)
			rc = access_failed();
		else if (is_verifying ? !weft__file_has_version(&info, &tree->files[i].version)
				      : !S_ISREG(info.st_mode))
			rc = weft__file_changed();
		else if (!is_verifying)
			record(tree, i, &info);
		if (rc < 0)
			weft__source_blame(tree, tree->entries[i].path, rc);
	}
	weft__source_cursor_close(&cursor);
	return rc;
}

static int record_batch(size_t batch, bool is_caller, void *tree)
{
	(void)is_caller;
	return examine_batch(tree, batch, false);
}

static int verify_batch(size_t batch, bool is_caller, void *tree)
{
	(void)is_caller;
	return examine_batch(tree, batch, true);
}

int weft__source_verify(struct source_tree *tree)
{
	int rc = parallel_for(howmany(tree->count, BATCH_ENTRIES), verify_batch, tree);
	struct stat info;

	if (rc == 0 && (fstat(tree->fd, &info) < 0 || !weft__file_has_version(&info, &tree->root_version)))
		return weft__source_blame(tree, "", weft__file_changed());
	return rc;
}

/* ---- symbolic links ---- */

static bool real_path_of(int fd, const char *name, char out[PATH_MAX])
{
	char path[32 + NAME_MAX];

	snprintf(path, sizeof path, "/proc/self/fd/%d/%s", fd, name);
	return realpath(path, out);
}

/* An absolute link counts even if it points into the tree, because the tree will be elsewhere. */
static bool leaves_scope(const char *target, int parent, const char *name, unsigned int depth, struct link_scope scope)
{
	char scope_path[PATH_MAX], resolved[PATH_MAX];
	bool has_descended = false, needs_resolving = false;
	size_t len;

	if (*target == '/')
		return true;
	for (depth--; *target; target += len + (target[len] == '/')) {
		len = strcspn(target, "/");
		if (len > 2 || strspn(target, ".") < len) {
			has_descended = true;
			depth++;
		} else if (len == 2) {
			needs_resolving |= has_descended; /* ".." after another link goes to its target's parent */
			if (depth-- == scope.depth)
				return true;
		}
	}
	if (!needs_resolving || !real_path_of(scope.fd, ".", scope_path) || !real_path_of(parent, name, resolved))
		return false;
	len = strlen(scope_path);
	return strncmp(resolved, scope_path, len) != 0 || (resolved[len] && resolved[len] != '/');
}

/* Sets scan->target, or replaces info with that of the link's target. */
static int read_link(struct tree_scan *scan, int parent, const char *name, unsigned int depth, struct link_scope scope,
		     struct stat *info)
{
	const struct weft_cache_put_opts *opts = scan->tree->opts;
	ssize_t len = readlinkat(parent, name, scan->target, sizeof scan->target - 1);
	struct stat target;

	if (len <= 0)
		return access_failed();
	scan->target[len] = '\0';
	if (!leaves_scope(scan->target, parent, name, depth, scope))
		return 0;
	if (opts->follow_links && fstatat(parent, name, &target, 0) == 0) {
		*info = target;
		scan->target[0] = '\0';
		scan->tree->files[scan->tree->count - 1].is_followed = true;
	} else if (opts->follow_links && errno != ENOENT && errno != ENOTDIR) {
		return weft_set_error(WEFT_EINVAL, "cannot follow the link to %.100s: %m", scan->target);
	} else if (opts->on_outside_link) {
		opts->on_outside_link(scan->path, scan->target, opts->user);
	} else {
		weft_log(WEFT_LOG_WARN, "cache", "a link leads out of the stored directory: %s/%s", scan->tree->root,
			 scan->path);
	}
	return 0;
}

/* ---- the walk ---- */

static int check_limits(const struct tree_scan *scan, unsigned int depth)
{
	const struct source_tree *tree = scan->tree;

	if (tree->count == WEFT_CACHE_DIRECTORY_ENTRIES_MAX)
		return weft__source_too_large(tree, WEFT_CACHE_DIRECTORY_ENTRIES_MAX, "entries");
	if (depth > WEFT_CACHE_DIRECTORY_DEPTH_MAX)
		return weft__source_too_large(tree, WEFT_CACHE_DIRECTORY_DEPTH_MAX, "levels");
	if (strlen(scan->path) > WEFT_CACHE_DIRECTORY_PATH_MAX)
		return weft__source_too_large(tree, WEFT_CACHE_DIRECTORY_PATH_MAX, "bytes in a path");
	if (scan->strings_bytes > DIRECTORY_STRINGS_MAX_BYTES)
		return weft__source_too_large(tree, DIRECTORY_STRINGS_MAX_BYTES >> 20, "MiB of paths");
	if (!weft__client_wait_ms(tree->deadline_ns, 1))
		return weft_set_error(WEFT_ETIMEDOUT, "timed out reading %.200s", tree->root);
	return 0;
}

static int add_entry(struct source_tree *tree, const char *path)
{
	if (tree->count == tree->capacity) {
		uint32_t capacity = 2 * tree->capacity + 64;
		struct directory_entry *entries = reallocarray(tree->entries, capacity, sizeof *entries);
		struct source_file *files = entries ? reallocarray(tree->files, capacity, sizeof *files) : NULL;

		tree->entries = entries ?: tree->entries;
		if (!files)
			return weft__client_no_memory();
		tree->files = files;
		tree->capacity = capacity;
	}
	tree->files[tree->count] = (struct source_file){.first_link = tree->count, .first_copy = tree->count};
	tree->entries[tree->count] = (struct directory_entry){.path = strdup(path)};
	return tree->entries[tree->count++].path ? 0 : weft__client_no_memory();
}

/* Completes the last entry. Its errors lack the path. */
static int examine(struct tree_scan *scan, int parent, const char *name, unsigned int depth, struct link_scope scope)
{
	struct source_tree *tree = scan->tree;
	uint32_t index = tree->count - 1;
	struct stat info;
	int rc = 0;

	scan->target[0] = '\0';
	if (fstatat(parent, name, &info, AT_SYMLINK_NOFOLLOW) < 0)
		return access_failed();
	if (S_ISLNK(info.st_mode))
		rc = read_link(scan, parent, name, depth, scope, &info);
	if (rc < 0)
		return rc;
	if (!S_ISDIR(info.st_mode) && !S_ISREG(info.st_mode) && !S_ISLNK(info.st_mode))
		return weft_set_error_static(WEFT_EINVAL, "it is a device, pipe or socket");
	for (unsigned int i = 0; S_ISDIR(info.st_mode) && i < depth; i++)
		if (scan->ancestors[i].device == info.st_dev && scan->ancestors[i].inode == info.st_ino)
			return weft_set_error_static(WEFT_EINVAL, "it leads to a directory that contains it");
	record(tree, index, &info);
	scan->ancestors[depth] = tree->files[index].version;
	if (!*scan->target)
		return 0;
	scan->strings_bytes += strlen(scan->target) + 1;
	tree->entries[index].target = strdup(scan->target);
	return tree->entries[index].target ? 0 : weft__client_no_memory();
}

static int is_child(const struct dirent *entry)
{
	return strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0;
}

static int compare_names(const struct dirent **left, const struct dirent **right)
{
	return strcmp((*left)->d_name, (*right)->d_name);
}

/* Leaves the versions of regular files to record_batch, which runs in parallel. */
/* NOLINTNEXTLINE(misc-no-recursion): 64 levels */
static int walk(struct tree_scan *scan, int fd, unsigned int depth, struct link_scope scope)
{
	struct source_tree *tree = scan->tree;
	size_t len = strlen(scan->path);
	struct dirent **children = NULL;
	int count = fd < 0 ? -1 : scandirat(fd, ".", &children, is_child, compare_names);
	int rc = count < 0 ? weft__source_blame(tree, scan->path, access_failed()) : 0;

	for (int i = 0; i < count && rc == 0; i++) {
		const char *name = children[i]->d_name;
		bool is_followed;
		int child;

		snprintf(scan->path + len, sizeof scan->path - len, "%s%s", len ? "/" : "", name);
		scan->strings_bytes += strlen(scan->path) + 1;
		rc = check_limits(scan, depth) ?: add_entry(tree, scan->path);
		if (rc == 0 && children[i]->d_type != DT_REG && (rc = examine(scan, fd, name, depth, scope)) < 0)
			weft__source_blame(tree, scan->path, rc);
		if (rc < 0 || !S_ISDIR(tree->entries[tree->count - 1].mode))
			continue;
		is_followed = tree->files[tree->count - 1].is_followed;
		child = openat(fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | (is_followed ? 0 : O_NOFOLLOW));
		rc = walk(scan, child, depth + 1, is_followed ? (struct link_scope){child, depth} : scope);
		if (child >= 0)
			close(child);
	}
	scan->path[len] = '\0';
	for (int i = 0; i < count; i++)
		free(children[i]);
	free(children);
	return rc;
}

static int compare_inodes(const void *a, const void *b)
{
	const struct source_file *left = *(struct source_file *const *)a, *right = *(struct source_file *const *)b;

	return memcmp(&left->version, &right->version, sizeof left->version) ?: (left > right) - (left < right);
}

static int find_hard_links(struct source_tree *tree)
{
	struct source_file **linked = calloc(tree->count + 1, sizeof(struct source_file *));
	size_t count = 0;

	if (!linked)
		return weft__client_no_memory();
	for (uint32_t i = 0; i < tree->count; i++)
		if (tree->files[i].has_links && tree->entries[i].size_bytes)
			linked[count++] = &tree->files[i];
	qsort(linked, count, sizeof(struct source_file *), compare_inodes);
	for (size_t i = 1; i < count; i++)
		if (memcmp(&linked[i]->version, &linked[i - 1]->version, sizeof linked[i]->version) == 0)
			linked[i]->first_copy = linked[i - 1]->first_copy;
	free(linked);
	return 0;
}

static int list_file(struct source_tree *tree, struct stat *info)
{
	int rc = add_entry(tree, WEFT_CACHE_SINGLE_FILE);

	if (rc < 0)
		return rc;
	info->st_mode = S_IFREG | ACCESSPERMS; /* a blob has no mode either */
	tree->files[0].is_followed = true;
	record(tree, 0, info);
	return 0;
}

static int list_directory(struct source_tree *tree)
{
	struct tree_scan *scan = calloc(1, sizeof *scan);
	int rc;

	if (!scan)
		return weft__client_no_memory();
	scan->tree = tree;
	scan->ancestors[0] = tree->root_version;
	rc = walk(scan, tree->fd, 1, (struct link_scope){tree->fd, 0});
	free(scan);
	return rc;
}

int weft__source_scan(struct source_tree *tree)
{
	int64_t latest_ns = 0;
	struct stat info;
	int rc;

	tree->is_file = tree->opts->compact && stat(tree->root, &info) == 0 && S_ISREG(info.st_mode);
	tree->fd = open(tree->root, (tree->is_file ? O_PATH : O_RDONLY | O_DIRECTORY) | O_CLOEXEC);
	if (tree->fd < 0 || fstat(tree->fd, &info) < 0)
		return weft_set_error(weft_error_from_errno(errno), "cannot read %.300s: %m", tree->root);
	tree->root_version = weft__file_version(&info);
	rc = tree->is_file ? list_file(tree, &info) : list_directory(tree);
	if (rc == 0)
		rc = parallel_for(howmany(tree->count, BATCH_ENTRIES), record_batch, tree) ?: find_hard_links(tree);
	for (uint32_t i = 0; rc == 0 && i < tree->count; i++)
		latest_ns = MAX(latest_ns, tree->files[i].version.changed_ns);
	weft__file_await_tick(latest_ns);
	return rc;
}

void weft__source_close(struct source_tree *tree)
{
	for (uint32_t i = 0; i < tree->count; i++) {
		free((char *)tree->entries[i].path);
		free((char *)tree->entries[i].target);
	}
	free(tree->entries);
	free(tree->files);
	if (tree->fd >= 0)
		close(tree->fd);
}
