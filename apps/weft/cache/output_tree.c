/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The output directory of `weft cache get`. The tree is written under a temporary name and then renamed. If the directory
 * exists, that name is inside it, since it may be a mount point or have a read-only parent.
 */
#include "cache/tree.h"

#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define TEMPLATE ".weft-XXXXXX"
#define ROOT "tree"

/* Advances *index to the next entry that is directly in the root. */
static bool next_top_entry(const struct weft_cache_directory *directory, size_t *index, struct weft_cache_entry *entry)
{
	while (*index < weft_cache_directory_count(directory))
		if (weft_cache_directory_entry(directory, (*index)++, entry, sizeof *entry) == 0 &&
		    !strchr(entry->path, '/'))
			return true;
	return false;
}

/* Merging two versions would give a tree that is neither. */
static int check_conflicts(const struct weft_cache_directory *directory, int output, const char *path)
{
	struct weft_cache_entry entry;
	struct stat info;

	for (size_t i = 0; next_top_entry(directory, &i, &entry);)
		if (fstatat(output, entry.path, &info, AT_SYMLINK_NOFOLLOW) == 0)
			return weft_set_error(WEFT_EIO,
					      "%.200s/%.200s exists; remove it, or use a new or empty directory", path,
					      entry.path);
	return 0;
}

/* Moving a directory updates its "..", which needs write permission. */
static bool move_entry(int from, int to, const struct weft_cache_entry *entry)
{
	bool is_read_only = S_ISDIR(entry->mode) && !(entry->mode & S_IWUSR);

	if (is_read_only)
		tree_set_owner_mode(from, entry->path, S_IRWXU);
	if (renameat2(from, entry->path, to, entry->path, RENAME_NOREPLACE) < 0 &&
	    (errno != EINVAL || renameat(from, entry->path, to, entry->path) < 0)) /* NFS lacks the flag */
		return false;
	if (is_read_only)
		tree_set_owner_mode(to, entry->path, entry->mode);
	return true;
}

static int move_entries(const struct weft_cache_directory *directory, int root, int output, const char *path)
{
	struct weft_cache_entry entry;
	size_t end = 0;
	int rc = 0;

	while (rc == 0 && next_top_entry(directory, &end, &entry))
		if (!move_entry(root, output, &entry))
			rc = weft_set_error(WEFT_EIO, "%.200s/%.200s: %m", path, entry.path);
	for (size_t i = 0; rc < 0 && next_top_entry(directory, &i, &entry) && i < end;)
		tree_remove(output, entry.path);
	return rc;
}

/* A truncated template makes mkdtemp fail. */
static void name_sibling(char sibling[PATH_MAX], const char *path, const char *name)
{
	size_t len = strlen(path);

	while (len > 1 && path[len - 1] == '/')
		len--;
	while (len > 0 && path[len - 1] != '/')
		len--;
	snprintf(sibling, PATH_MAX, "%.*s%s", (int)len, path, name);
}

/* Replaces an empty directory in one step, if that changes neither its owner nor this process's working directory. */
static bool replace_empty(char temporary[PATH_MAX], int root, const char *path)
{
	struct stat old, new, working;
	char sibling[PATH_MAX];
	int count;
	struct dirent **names;

	if (lstat(path, &old) < 0 || !S_ISDIR(old.st_mode) || fstat(root, &new) < 0 || stat(".", &working) < 0 ||
	    old.st_uid != new.st_uid || old.st_gid != new.st_gid ||
	    (old.st_dev == working.st_dev && old.st_ino == working.st_ino))
		return false;
	count = scandir(path, &names, NULL, NULL);
	for (int i = 0; i < count; i++)
		free(names[i]);
	if (count >= 0)
		free(names);
	name_sibling(sibling, path, strrchr(temporary, '/') + 1);
	if (count != 3 || rename(temporary, sibling) < 0) /* ".", ".." and the tree */
		return false;
	stpcpy(temporary, sibling);
	(void)fchmod(root, old.st_mode & ALLPERMS);
	return fstat(root, &new) == 0 && new.st_mode == old.st_mode &&rename(temporary, path) == 0;
}

/* The root lies in a private directory, so that it can be created as mkdir(1) would: with the umask, default ACL and setgid bit. */
static int write_new(struct invocation *in, const struct tree_source *source, int temporary, const char *path)
{
	int root = mkdirat(temporary, ROOT, ACCESSPERMS) == 0 ? openat(temporary, ROOT, OPEN_DIRECTORY) : -1;
	int rc = root < 0 ? weft_set_error(WEFT_EIO, "%.400s: %m", path) : tree_write(in, source, root, path);

	if (rc == 0 && renameat(temporary, ROOT, AT_FDCWD, path) < 0)
		rc = weft_set_error(WEFT_EIO, "%.400s: %m", path);
	if (root >= 0)
		close(root);
	return rc;
}

/* output is -1 if the path does not exist. */
static int write_and_rename(struct invocation *in, const struct tree_source *source, int output, const char *path)
{
	char temporary[PATH_MAX];
	bool is_renamed = false;
	int root, rc;

	if (output < 0)
		name_sibling(temporary, path, TEMPLATE);
	else
		snprintf(temporary, sizeof temporary, "%s/" TEMPLATE, path);
	if (!mkdtemp(temporary))
		return weft_set_error(WEFT_EIO, "%.400s: %m", path);
	root = open(temporary, OPEN_DIRECTORY);
	if (root < 0)
		rc = weft_set_error(WEFT_EIO, "%.400s: %m", path);
	else
		rc = output < 0 ? write_new(in, source, root, path) : tree_write(in, source, root, path);
	if (rc == 0 && output >= 0) {
		is_renamed = replace_empty(temporary, root, path);
		rc = is_renamed ? 0 : move_entries(source->directory, root, output, path);
	}
	if (!is_renamed)
		tree_remove(AT_FDCWD, temporary);
	if (root >= 0)
		close(root);
	return rc;
}

int tree_copy(struct invocation *in, const struct weft_cache_directory *directory, const char *path)
{
	struct tree_source source = {.directory = directory, .mode_mask = ACCESSPERMS};
	int output = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC), status;
	sigset_t before;

	if (output < 0 && errno != ENOENT)
		return command_error("%s: %m; a directory needs a new or empty directory as its output", path);
	tree_block_signals(&source, &before);
	status = cluster_status((output < 0 ? 0 : check_conflicts(directory, output, path))
					?: write_and_rename(in, &source, output, path));
	pthread_sigmask(SIG_SETMASK, &before, NULL);
	if (output >= 0)
		close(output);
	return status;
}
