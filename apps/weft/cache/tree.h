/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cached content as files: for `get -o`, and for the trees that `run` shares between a user's processes.
 */
#ifndef CACHE_TREE_H
#define CACHE_TREE_H

#include "cache/cache.h"

#include <fcntl.h>
#include <signal.h>

#define OPEN_DIRECTORY (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

/* ---- tree.c ---- */

struct tree_source {
	const struct weft_cache_directory *directory;                 /* NULL: the tree has only one file, */
	struct weft_cache_entry file;                                 /* which is this one */
	enum { LARGE_COPIED, LARGE_LINKED, LARGE_EMPTY } large_files; /* those with a descriptor */
	const char *link_directory;                                   /* that has the descriptors */
	mode_t mode_mask;                                             /* the umask applies too */
	sigset_t signals;                                             /* see tree_block_signals */
};

/* Keeps the directory of the last entry open, which shortens lookups. Set root, and fd to -1. */
struct tree_cursor {
	int root, fd;
	const char *path; /* of that entry; kept */
	size_t parent_len;
};

/* Opens the entry's directory as cursor->fd, and returns its last component. NULL with errno. */
const char *tree_cursor_seek(struct tree_cursor *cursor, const char *path);
void tree_cursor_close(struct tree_cursor *cursor);

size_t tree_count(const struct tree_source *source);
struct weft_cache_entry tree_entry(const struct tree_source *source, size_t index);
/* The size of its files. */
uint64_t tree_bytes(const struct weft_cache_directory *directory);
/* Blocks the signals that end the process, so that a partial tree can be removed first. They interrupt tree_write. */
void tree_block_signals(struct tree_source *source, sigset_t *before);
/* Fills root, a new and private directory. Errors name shown_root. in->progress_bytes is then what was copied. */
int tree_write(struct invocation *in, const struct tree_source *source, int root, const char *shown_root);
/* Changes the owner's permissions and leaves the rest of the mode, such as an inherited setgid bit. */
void tree_set_owner_mode(int parent, const char *path, mode_t mode);
/* Also removes read-only directories, and follows no link. */
void tree_remove(int parent, const char *name);

/* ---- output_tree.c ---- */

/* Writes it to a new or existing directory, completely or not at all. Returns an exit status. */
int tree_copy(struct invocation *in, const struct weft_cache_directory *directory, const char *path);

/* ---- tree_check.c ---- */

/* Records, in parent, the state of a tree that has just been written to root. Fails with errno. */
bool tree_check_record(int parent, int root, const struct tree_source *source);
/* Whether the tree is still in that state. It may keep a descriptor open, which speeds up other processes' checks. */
bool tree_check_passes(int parent, int root);

/* ---- shared_tree.c ---- */

#define SHARED_TREE_CONTENT "tree" /* the last component of its path */

struct shared_tree {
	char path[PATH_MAX]; /* of the content */
	char name[NAME_MAX + 1];
	int parent, fd;
	pid_t watchdog;
	int watchdog_fd; /* once all copies of it are closed, the tree is released */
};

/* Takes a share of this user's tree with that key, which is removed when no process has one. */
int shared_tree_open(const char *key, struct shared_tree *tree);
bool shared_tree_is_complete(const struct shared_tree *tree);
bool shared_tree_can_execute(const struct shared_tree *tree);
/* Writes the content, unless another process does so first. */
int shared_tree_fill(struct invocation *in, struct shared_tree *tree, struct tree_source *source);
void shared_tree_close(struct shared_tree *tree);
/* For a forked process that outlives the command. It leaves the session, blocks signals and closes all other descriptors. */
void shared_tree_detach(const int *kept_fds, size_t count);

/* ---- mounted_tree.c ---- */

struct mounted_tree {
	char directory[PATH_MAX]; /* of the shared tree, if a mount covers it; else empty */
	char path[PATH_MAX + 16], memory_path[PATH_MAX + 16];
	int covered_fd;
	struct passthrough *files; /* NULL if none are mounted */
};

/* The files that need not be copied. */
uint32_t mounted_tree_file_count(const struct tree_source *source);
/*
 * Moves the calling thread to a new mount namespace. source is NULL for a tree that has all its files. False if the host does not
 * allow it all. Close it in any case.
 */
bool mounted_tree_open(const struct shared_tree *tree, const struct tree_source *source, struct mounted_tree *mounted);
/* Shows the complete tree, with the source's large files, read-only at mounted->path. */
bool mounted_tree_attach(const struct tree_source *source, struct mounted_tree *mounted);
void mounted_tree_close(struct mounted_tree *mounted);

#endif
